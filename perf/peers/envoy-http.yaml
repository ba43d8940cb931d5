# One hop of Envoy as an HTTP reverse proxy, with kept connections on both sides. Logs, statistics and request IDs are off.
stats_config:
  stats_matcher:
    reject_all: true
static_resources:
  listeners:
    - address:
        socket_address:
          address: 127.0.0.1
          port_value: {port}
      tcp_backlog_size: 4096
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: clients
                generate_request_id: false
                use_remote_address: true
                route_config:
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match:
                            prefix: /
                          route:
                            cluster: next
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                      dynamic_stats: false
          transport_socket: {accept_tls}
  clusters:
    - name: next
      transport_socket: {connect_tls}
      load_assignment:
        cluster_name: next
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address:
                      address: 127.0.0.1
                      port_value: {target}
