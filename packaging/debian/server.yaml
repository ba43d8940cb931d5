# The Piko server of this machine (service piko-server). piko-server.yaml(5) has every key; those below that begin with "#" and no
# space show their defaults, or an example. After a change:
#
#   piko server check --config.path /etc/piko/server.yaml
#   systemctl reload piko-server
#
# As it is installed, only this machine reaches the server. Before others do, decide who may offer services (upstream.auth), and
# whether clients and agents come over TLS. Files with keys belong to root and the group piko, with mode 0640.

proxy:
  # Where clients' requests arrive. ":8000" means all addresses of this machine.
  bind_addr: 127.0.0.1:8000
  # How long to wait for a service's response headers; auto is 2m. Bodies may take any time.
  #timeout: auto
  # The log of requests goes to the journal: journalctl -u piko-server
  #access_log:
    #disable: false
    # The share of requests that is logged. What fails or is cut always is.
    #sample: 1
  # More ports for TCP and UDP clients, such as {bind_addr: ":51820", protocol: udp, endpoint_id: vpn}. See ports.md.
  #ports: []
  # With a certificate the port speaks TLS.
  #tls:
    #cert: /etc/piko/site.pem
    #key: /etc/piko/site.key

upstream:
  # Where agents connect. ":8001" means all addresses of this machine.
  bind_addr: 127.0.0.1:8001
  # Without a key anybody who reaches the port may offer any endpoint. See tokens.md in /usr/share/doc/piko-server/docs.
  #auth:
    #hmac_secret_key_file: /etc/piko/agents.key
  #tls:
    #cert: /etc/piko/site.pem
    #key: /etc/piko/site.key

admin:
  # Health, metrics, status, and the page /ui. It names clients and endpoints: not for everybody.
  bind_addr: 127.0.0.1:8002

cluster:
  # Other nodes: addresses, or a name that stands for all of them.
  #join: [piko.example.com]
  gossip:
    # By UDP and TCP. Where nodes on other machines reach it, they must have a common key.
    bind_addr: 127.0.0.1:8003
    #secret_key_files: [/etc/piko/cluster.key]

# Load balancers and proxies whose X-Forwarded-For counts.
#trusted_proxies: [10.0.0.0/8]

log:
  # debug, info, warn or error.
  level: info

# How long requests may go on when the service is stopped. TimeoutStopSec of the unit (75s) must be longer than this and
# shutdown_delay together; what is left then is killed.
#grace_period: 1m
# How long the server goes on, not ready, before it closes its ports: what a load balancer needs to notice. It comes before
# grace_period, and TimeoutStopSec of the unit must be longer than both together.
#shutdown_delay: 0s

server:
  # How many workers carry the traffic; 0: one for each processor.
  workers: 0
