proxy:
  bind_addr: 127.0.0.1:14380
  tls:
    cert: tls.crt
    key: tls.key
upstream: {}
admin:
  bind_addr: 127.0.0.1:14382
  auth:
    hmac_secret_key_file: admin.key
cluster:
  gossip:
    bind_addr: 127.0.0.1:14383
server:
  workers: 2
  io_backend: epoll
  domain: localhost
  state_dir: state
grace_period: 1s
acme:
  accept_terms: true
  directory: http://127.0.0.1:14391/directory
login:
  host: login.localhost
  key_files:
  - login.key
  providers:
  - id: work
    issuer: http://127.0.0.1:14392
    client_id: piko
    client_secret: the secret
fleet:
  key_file:
  - fleet.key
