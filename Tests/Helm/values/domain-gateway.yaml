# A public server behind a Gateway that terminates TLS.
domain: tunnels.example.org
gateway:
  grpc: true
  proxy: {enabled: true, parentRefs: [{name: public, namespace: gateways}]}
service:
  proxy: {type: LoadBalancer}
server:
  ports: [{name: tls, port: 8443, route: sni}]
  config: {trusted_proxies: [10.244.0.0/16]}
