proxy:
  bind_addr: 127.0.0.1:14227
  tls:
    cert: tls.crt
    key: tls.key
    client:
      root_cas: tls.crt
upstream: {}
admin:
  bind_addr: 127.0.0.1:14228
cluster:
  gossip:
    bind_addr: 127.0.0.1:14229
    secret_key_files:
    - cluster.key
server:
  workers: 2
  io_backend: epoll
  domain: localhost
  state_dir: state
grace_period: 1s
