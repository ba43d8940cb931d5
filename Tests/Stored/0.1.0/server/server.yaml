proxy:
  bind_addr: 127.0.0.1:14020
  tls:
    cert: tls.crt
    key: tls.key
upstream:
  bind_addr: 127.0.0.1:14021
  tls:
    cert: tls.crt
    key: tls.key
  tenants_dir: tenants
admin:
  bind_addr: 127.0.0.1:14022
cluster:
  gossip:
    bind_addr: 127.0.0.1:14023
server:
  workers: 2
  io_backend: epoll
  state_dir: state
  revoked_tokens_file: revoked.yaml
grace_period: 1s
