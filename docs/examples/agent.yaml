# An agent with two services, for: piko agent start --config.path agent.yaml --config.expand-env

connect:
  # The server's upstream port; from the environment, if it is set there.
  url: ${PIKO_UPSTREAM_URL:http://localhost:8001}

listeners:
  # HTTP requests for the endpoint "web" go to port 3000 of this machine.
  - endpoint_id: web
    addr: 3000
    timeout: 2m
    access_log:
      request_headers:
        allow_list: [User-Agent, Accept-Language]

  # TCP connections to the endpoint "database" go to another machine; clients use piko connect.
  - endpoint_id: database
    addr: 10.0.0.7:5432
    protocol: tcp

# Serve metrics to this machine.
server:
  enabled: true
  bind_addr: 127.0.0.1:5000
