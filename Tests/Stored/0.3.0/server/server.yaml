proxy:
  bind_addr: 127.0.0.1:14040
  tls:
    cert: tls.crt
    key: tls.key
  routes:
  - host: routed.localhost
    endpoint_id: ada-web
  ports:
  - bind_addr: 127.0.0.1:14045-14046
    route: agents
  - bind_addr: 127.0.0.1:14044
    route: sni
upstream: {}
admin:
  bind_addr: 127.0.0.1:14042
  auth:
    hmac_secret_key_file: admin.key
cluster:
  gossip:
    bind_addr: 127.0.0.1:14043
server:
  workers: 2
  io_backend: epoll
  domain: localhost
  state_dir: state
grace_period: 1s
acme:
  accept_terms: true
  directory: http://127.0.0.1:14051/directory
login:
  host: login.localhost
  key_files:
  - login.key
  providers:
  - id: work
    issuer: http://127.0.0.1:14052
    client_id: piko
    client_secret: the secret
fleet:
  key_file:
  - fleet.key
endpoints:
- match: ada-wiki
  login:
    provider: work
    email_domains:
    - example.com
- match: ada-office-model
  timeout: 10m
- match: ada-office*
  access:
    allow:
    - 127.0.0.2/32
