# A server for: piko server --config.path server.yaml
# Check it with: piko server check --config.path server.yaml
# Every key may be left out; these are mostly the defaults.

proxy:
  # Where clients' requests arrive. Without a host: all addresses, IPv6 and IPv4.
  bind_addr: :8000
  # How long a service may take to the head of its response; bodies may take any time.
  timeout: 2m
  access_log:
    level: info
    # json, or combined: Apache's format.
    format: json
    # The share of requests that is logged. What fails or is cut always is.
    sample: 1
    request_headers:
      # Leave these out of the default headers.
      block_list: [Referer, Origin]
    response_headers:
      block_list:
        - Location
  http:
    # The time without progress of a body, in either direction.
    read_timeout: 1m
    write_timeout: 1m
    idle_timeout: 5m

upstream:
  # Where agents connect.
  bind_addr: :8001
  # One TCP connection for each stream, with agents that know how; the kernel carries its bytes.
  direct:
    enabled: true

admin:
  # Health, metrics and status: for this machine only.
  bind_addr: 127.0.0.1:8002

cluster:
  # Nodes to join: addresses, or a name that stands for all of them. None: this is the first one.
  join: []
  gossip:
    # By UDP and TCP. With nodes on other machines, set secret_key_files, and listen where they reach it.
    bind_addr: 127.0.0.1:8003

log:
  level: info

# How long requests may go on after SIGTERM.
grace_period: 1m

server:
  # One worker for each processor.
  workers: 0
