# The Piko agent of this machine (service piko-agent). piko-agent.yaml(5) has every key; those below that begin with "#" and no space
# show their defaults, or an example. Name a server and at least one listener, then:
#
#   piko-agent agent diagnose --config.path /etc/piko/agent.yaml
#   systemctl enable --now piko-agent
#
# and after a later change: systemctl reload piko-agent. Files with tokens or keys belong to root and the group piko-agent, with mode 0640.
#
# On a device that nobody can walk to, the agent can start from a copy of the last file that worked when this one can't be used:
# edge.md in /usr/share/doc/piko-agent/docs, under "Configuration rollback".

connect:
  # The server's upstream port.
  url: http://localhost:8001
  # The token, if the server asks for one. The file is read anew for each connection.
  #token_file: /etc/piko/agent.token
  # Where only an HTTP proxy leads outside; by default the environment's HTTPS_PROXY or HTTP_PROXY.
  #proxy_url: http://proxy.example.com:3128
  # For an https URL whose certificate is signed by an authority of your own.
  #tls:
    #root_cas: /etc/piko/authority.pem

# The services, and the endpoints by which clients reach them.
#listeners:
  # HTTP requests for the endpoint "web" go to port 3000 of this machine.
  #- endpoint_id: web
    #addr: 3000
    #timeout: auto
  # TCP connections to the endpoint "database" go to another machine; clients use piko forward.
  #- endpoint_id: database
    #addr: 10.0.0.7:5432
    #protocol: tcp

# The agent's own metrics, at http://127.0.0.1:5000/metrics.
#server:
  #enabled: true
  #bind_addr: 127.0.0.1:5000

log:
  # debug, info, warn or error.
  level: info

# How long requests may go on when the service is stopped. TimeoutStopSec of the unit must be longer.
#grace_period: 1m
