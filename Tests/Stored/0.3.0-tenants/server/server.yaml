proxy:
  bind_addr: 127.0.0.1:14120
  tls:
    cert: tls.crt
    key: tls.key
  ports:
  - bind_addr: 127.0.0.1:14125-14126
    route: agents
  - bind_addr: 127.0.0.1:14124
    route: sni
upstream:
  bind_addr: 127.0.0.1:14121
  tls:
    cert: tls.crt
    key: tls.key
  tenants_dir: tenants
admin:
  bind_addr: 127.0.0.1:14122
cluster:
  gossip:
    bind_addr: 127.0.0.1:14123
server:
  workers: 2
  io_backend: epoll
  state_dir: state
  revoked_tokens_file: revoked.yaml
grace_period: 1s
fleet:
  key_file:
  - fleet.key
