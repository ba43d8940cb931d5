# Values that the chart must refuse, and a part of what it says.
- values: {replicas: 3}
  says: replicas
- values: {image: {repository: ""}}
  says: "image.repository is needed: no image is published"
- values: {server: {proxyPort: 80}}
  says: proxyPort
- values: {server: {proxyPort: 8001}}
  says: must differ
- values: {server: {ioBackend: uring}}
  says: ioBackend
- values: {server: {shutdownDelay: 55}}
  says: terminationGracePeriodSeconds must be at least 10 more
- values: {image: {digest: "sha256:1"}}
  says: digest
- values: {seccompProfile: {type: Localhost}}
  says: localhostProfile
- values: {tls: {proxy: {secretName: a}}}
  says: tls.nodes.serverName is needed
- values: {tls: {upstream: {clientCaSecretName: a}}}
  says: tls.upstream.clientCaSecretName needs
- values: {tls: {proxy: {secretName: a, clientCaSecretName: b}, nodes: {serverName: c}}}
  says: tls.nodes.secretName is needed
- values: {auth: {proxy: {secretName: a}}}
  says: the port would be open
- values: {auth: {proxy: {hmacSecretKey: a}}}
  says: no secretName
- values: {auth: {upstream: {issuer: a}}}
  says: the port would be open
- values: {auth: {admin: {secretName: a, jwks: b, jwksEndpoint: "https://c"}}}
  says: has both
- values: {auth: {admin: {requireEndpoints: true}}}
  says: requireEndpoints
- values: {gossip: {secretKeys: [a, b]}}
  says: needs gossip.existingSecret
- values: {gateway: {proxy: {enabled: true}}}
  says: must name a Gateway
- values: {ingress: {proxy: {hosts: ["https://a"]}}}
  says: hosts
- values: {serviceMonitor: {tokenSecret: {name: a}}}
  says: tokenSecret
- values: {fullnameOverride: 1piko}
  says: must start with a letter
- values: {service: {proxy: {nodePort: 30080}}}
  says: need the type NodePort or LoadBalancer
- values: {service: {upstream: {externalTrafficPolicy: Local}}}
  says: need the type NodePort or LoadBalancer
- values: {service: {proxy: {type: NodePort, loadBalancerClass: example.com/lb}}}
  says: need the type LoadBalancer
- values: {server: {ports: [{name: a, port: 5432}]}}
  says: needs either endpointId or route
- values: {server: {ports: [{name: a, port: 5353, protocol: UDP, route: sni}]}}
  says: is a UDP port
- values: {server: {ports: [{name: a, port: 8003, protocol: UDP, endpointId: a}]}}
  says: used twice
- values: {server: {ports: [{name: a, port: 7990, lastPort: 8010, route: agents}]}}
  says: used twice
- values: {server: {ports: [{name: a, port: 5432, lastPort: 5440, endpointId: a}]}}
  says: "needs route: agents"
- values: {server: {ports: [{name: a, port: 5432, servicePort: 80, route: agents}]}}
  says: can't have a servicePort
- values: {server: {agentHost: piko.example.com}, networkPolicy: {upstreamFrom: [{podSelector: {}}]}}
  says: use networkPolicy.proxyFrom
- values: {server: {publicUrl: "*.piko.example.com"}}
  says: publicUrl
