# Each node behind a gateway that ends TLS.
server:
  domain: piko.example.com
trusted_proxies: [10.0.0.100]    # the gateway
shutdown_delay: 10s              # time for the gateway to notice that this node stops
proxy:
  bind_addr: ":8000"
  public_url: https://*.piko.example.com
upstream:
  bind_addr: ":8001"
admin:
  bind_addr: ":8002"             # for health checks; keep all three ports private
