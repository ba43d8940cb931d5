proxy:
  bind_addr: 127.0.0.1:14000
  tls:
    cert: tls.crt
    key: tls.key
upstream:
  bind_addr: 127.0.0.1:14001
  tls:
    cert: tls.crt
    key: tls.key
  tenants:
  - id: beta
    auth:
      hmac_secret_key_file: beta-agents.key
    proxy_auth:
      hmac_secret_key_file: beta-clients.key
    domains:
    - beta.localhost
admin:
  bind_addr: 127.0.0.1:14002
cluster:
  gossip:
    bind_addr: 127.0.0.1:14003
server:
  workers: 2
  io_backend: epoll
grace_period: 1s
