# Envoy in front of two Piko nodes. Its routes are those of the Helm chart with gateway.grpc.
# Each tunnel and stream takes two open files, so set LimitNOFILE=524288 in Envoy's unit.

static_resources:
  listeners:
    - address: {socket_address: {address: 0.0.0.0, port_value: 443}}
      filter_chains:
        - transport_socket:
            name: envoy.transport_sockets.tls
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
              common_tls_context:
                alpn_protocols: [h2, http/1.1]
                tls_certificates:
                  - certificate_chain: {filename: /etc/ssl/private/piko.pem}
                    private_key: {filename: /etc/ssl/private/piko.pem}
          filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: piko
                use_remote_address: true
                strip_any_host_port: true
                stream_idle_timeout: 3600s
                upgrade_configs: [{upgrade_type: websocket}]
                route_config:
                  request_headers_to_remove: [x-forwarded-host, x-forwarded-prefix, x-forwarded-port, x-forwarded-ssl, x-real-ip, forwarded]
                  virtual_hosts:
                    - name: agents
                      domains: [piko.example.com]
                      routes:
                        - match: {prefix: /}
                          route: {cluster: agents, timeout: 0s}
                    - name: clients
                      domains: ["*.piko.example.com"]
                      routes:
                        - match: {prefix: /, grpc: {}}
                          route: {cluster: grpc, timeout: 0s}
                        - match: {prefix: /}
                          route: {cluster: clients, timeout: 0s}
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}

  clusters:
    - name: agents
      # By default, all users together get 1,024 of each.
      circuit_breakers: &limits
        thresholds: [{max_connections: 65536, max_requests: 65536, max_pending_requests: 65536}]
      health_checks: &ready
        - http_health_check: {path: /ready}
          interval: 2s
          no_traffic_interval: 2s    # the default of 60 s would outlast the nodes' shutdown_delay
          timeout: 5s
          healthy_threshold: 1
          unhealthy_threshold: 2
      load_assignment:
        cluster_name: agents
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address: {socket_address: {address: 10.0.0.1, port_value: 8001}}
                  health_check_config: {port_value: 8002}
              - endpoint:
                  address: {socket_address: {address: 10.0.0.2, port_value: 8001}}
                  health_check_config: {port_value: 8002}
    - name: clients
      circuit_breakers: *limits
      health_checks: *ready
      load_assignment:
        cluster_name: clients
        endpoints: &proxy_ports
          - lb_endpoints:
              - endpoint:
                  address: {socket_address: {address: 10.0.0.1, port_value: 8000}}
                  health_check_config: {port_value: 8002}
              - endpoint:
                  address: {socket_address: {address: 10.0.0.2, port_value: 8000}}
                  health_check_config: {port_value: 8002}
    - name: grpc
      circuit_breakers: *limits
      health_checks: *ready
      load_assignment: {cluster_name: grpc, endpoints: *proxy_ports}
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          # Users share these connections, so a bad response must end only its own stream.
          explicit_http_config: {http2_protocol_options: {override_stream_error_on_invalid_http_message: true}}
