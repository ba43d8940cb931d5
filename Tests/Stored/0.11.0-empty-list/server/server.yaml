proxy:
  bind_addr: 127.0.0.1:14180
  tls:
    cert: tls.crt
    key: tls.key
  access:
    allow: []
upstream: {}
admin:
  bind_addr: 127.0.0.1:14182
cluster:
  gossip:
    bind_addr: 127.0.0.1:14183
server:
  workers: 2
  io_backend: epoll
  domain: localhost
  state_dir: state
grace_period: 1s
