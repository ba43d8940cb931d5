proxy:
  bind_addr: 127.0.0.1:14240
  tls:
    cert: tls.crt
    key: tls.key
upstream:
  bind_addr: 127.0.0.1:14241
  tls:
    cert: tls.crt
    key: tls.key
  tenants_dir: tenants
admin:
  bind_addr: 127.0.0.1:14242
cluster:
  gossip:
    bind_addr: 127.0.0.1:14243
server:
  workers: 2
  io_backend: epoll
  state_dir: state
  revoked_tokens_file: revoked.yaml
grace_period: 1s
