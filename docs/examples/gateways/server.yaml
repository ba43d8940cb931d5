# Each node behind a reverse proxy that terminates TLS.
server:
  domain: piko.example.com
trusted_proxies: [10.0.0.100]    # the proxy
shutdown_delay: 10s              # time for the proxy to notice that this node stops
proxy:
  bind_addr: ":8000"
  public_url: https://*.piko.example.com
upstream:
  bind_addr: ":8001"
admin:
  bind_addr: ":8002"             # for health checks; keep all three ports private
