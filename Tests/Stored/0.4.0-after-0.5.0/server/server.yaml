proxy:
  bind_addr: 127.0.0.1:14160
  tls:
    cert: tls.crt
    key: tls.key
upstream: {}
admin:
  bind_addr: 127.0.0.1:14162
cluster:
  gossip:
    bind_addr: 127.0.0.1:14163
server:
  workers: 2
  io_backend: epoll
  domain: localhost
  state_dir: state
grace_period: 1s
