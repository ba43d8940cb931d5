proxy:
  bind_addr: 127.0.0.1:14140
  tls:
    cert: tls.crt
    key: tls.key
upstream: {}
admin:
  bind_addr: 127.0.0.1:14142
cluster:
  gossip:
    bind_addr: 127.0.0.1:14143
server:
  workers: 2
  io_backend: epoll
  domain: localhost
  state_dir: state
grace_period: 1s
