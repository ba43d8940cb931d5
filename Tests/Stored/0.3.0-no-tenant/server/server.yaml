proxy:
  bind_addr: 127.0.0.1:14200
  tls:
    cert: tls.crt
    key: tls.key
upstream:
  bind_addr: 127.0.0.1:14201
  tls:
    cert: tls.crt
    key: tls.key
  tenants_dir: tenants
admin:
  bind_addr: 127.0.0.1:14202
cluster:
  gossip:
    bind_addr: 127.0.0.1:14203
server:
  workers: 2
  io_backend: epoll
  state_dir: state
grace_period: 1s
