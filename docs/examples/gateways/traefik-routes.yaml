# Traefik 3 in front of two Piko nodes. By default, it ends every upload and gRPC stream after 60 s, so start it with these flags:
#
#   --providers.file.filename=traefik-routes.yaml
#   --entrypoints.websecure.address=:443
#   --entrypoints.websecure.transport.respondingtimeouts.readtimeout=24h
#
# If Traefik has a main file, those settings belong there instead. Each tunnel and stream takes two open files, so keep its limit high.

tls:
  certificates:
    - {certFile: /etc/ssl/private/piko.pem, keyFile: /etc/ssl/private/piko.pem}

http:
  routers:
    piko-agents:
      rule: Host(`piko.example.com`)
      service: piko-agents
      tls: {}
    piko-grpc:
      rule: HostRegexp(`[.]piko[.]example[.]com$`) && HeaderRegexp(`Content-Type`, `^application/grpc`)
      service: piko-grpc
      middlewares: [piko-headers]
      tls: {}
    piko-clients:
      rule: HostRegexp(`[.]piko[.]example[.]com$`)
      service: piko-clients
      middlewares: [piko-headers]
      tls: {}

  middlewares:
    piko-headers:
      headers:
        customRequestHeaders: {Forwarded: ""}

  services:
    piko-agents:
      loadBalancer:
        servers: [{url: "http://10.0.0.1:8001"}, {url: "http://10.0.0.2:8001"}]
        healthCheck: &ready {scheme: http, port: 8002, path: /ready, interval: 2s}
    piko-grpc:
      loadBalancer:
        servers: [{url: "h2c://10.0.0.1:8000"}, {url: "h2c://10.0.0.2:8000"}]
        healthCheck: *ready
    piko-clients:
      loadBalancer:
        servers: [{url: "http://10.0.0.1:8000"}, {url: "http://10.0.0.2:8000"}]
        healthCheck: *ready
