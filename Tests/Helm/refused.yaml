# Values that the chart must refuse, and a part of what it says.
- values: {replicas: 3}
  says: replicas
- values: {image: {repository: ""}}
  says: "image.repository is needed: build an image"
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
- values: {domain: piko.example.com, acme: {acceptTerms: true}, auth: {proxy: {jwksEndpoint: "https://id.example.com/keys"}}}
  says: auth.proxy.requireEndpoints is missing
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
- values: {domain: "https://a.test", acme: {acceptTerms: true}}
  says: domain
- values: {domain: a.test}
  says: set acme.acceptTerms=true
- values: {acme: {acceptTerms: true}}
  says: acme.acceptTerms needs domain
- values: {acme: {email: a@a.test}}
  says: acme.email has no effect
- values: {restore: true}
  says: restore needs domain
- values: {domain: a.test, acme: {acceptTerms: true}, state: {persistent: false}}
  says: state.persistent
- values: {domain: a.test, acme: {acceptTerms: true}, gossip: {auth: false}}
  says: gossip.auth
- values: {domain: a.test, acme: {acceptTerms: true}, gossip: {existingSecret: a}}
  says: gossip.recordsKey
- values: {domain: a.test, acme: {acceptTerms: true}, server: {agentHost: b.test}}
  says: server.agentHost differs
- values: {domain: a.test, acme: {acceptTerms: true}, server: {publicUrl: "https://*.b.test"}}
  says: server.publicUrl
- values: {domain: a.test, acme: {acceptTerms: true}, server: {config: {server: {domain: b.test}}}}
  says: server.config.server.domain
- values: {domain: a.test, acme: {acceptTerms: true}, server: {config: {proxy: {ports: []}}}}
  says: use server.ports
- values: {domain: a.test, acme: {acceptTerms: true}, ingress: {upstream: {enabled: true}}}
  says: ingress.upstream.enabled
- values: {domain: a.test, ingress: {proxy: {enabled: true}}}
  says: server.config.trusted_proxies
- values: {domain: a.test, ingress: {proxy: {enabled: true}}, acme: {acceptTerms: true}}
  says: acme.acceptTerms does not work
- values: {domain: a.test, ingress: {proxy: {enabled: true}}, tls: {proxy: {secretName: a}}}
  says: tls.proxy.secretName does not work
- values: {domain: a.test, ingress: {proxy: {enabled: true}}, server: {config: {trusted_proxies: [10.0.0.0/8]}}, service: {upstream: {type: NodePort}}}
  says: service.upstream.type
- values: {gateway: {grpc: true}}
  says: gateway.grpc needs
- values: {gateway: {gke: true}}
  says: gateway.gke needs
- values: {gateway: {gke: true, upstream: {enabled: true, parentRefs: [{name: a}]}}, auth: {upstream: {secretName: a, jwks: b}}}
  says: must be HTTPRoute
- values: {gateway: {requestTimeout: never}}
  says: requestTimeout
- values: {server: {config: {admin: {access: {allow: []}}}}}
  says: admin.access.allow is an empty allow list
- values: {server: {config: {proxy.access.allow: ""}}}
  says: proxy.access.allow is an empty allow list
- values: {server: {ports: [{name: db, port: 5432, endpointId: db, config: {access: {allow: []}}}]}}
  says: proxy.ports.0.access.allow is an empty allow list
- values: {server: {config: {endpoints: [{match: wiki, allow_ip: null}]}}}
  says: endpoints.0.allow_ip is an empty allow list
- values: {service: {upstream: {type: LoadBalancer}}}
  says: service.upstream.type publishes the port for agents without a key
- values: {service: {upstream: {type: NodePort}}, auth: {proxy: {secretName: a, hmacSecretKey: b}}}
  says: service.upstream.type publishes
- values: {ingress: {upstream: {enabled: true}}, service: {upstream: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/8]}}}
  says: ingress.upstream publishes
- values: {gateway: {upstream: {enabled: true, parentRefs: [{name: a}]}}, tls: {upstream: {secretName: a}}}
  says: gateway.upstream publishes
- values: {service: {upstream: {type: NodePort}}, server: {config: {upstream: {tenants: [], auth: {audience: a, hmac_secret_key: ""}}}}}
  says: service.upstream.type publishes
- values: {server: {agentHost: a.test, config: {proxy: {access: {allow: [10.0.0.0/8]}}}}, service: {proxy: {type: LoadBalancer}}}
  says: service.proxy.type publishes
- values: {server: {agentHost: a.test}, service: {upstream: {type: LoadBalancer}}}
  says: service.upstream.type publishes
- values: {server: {agentHost: a.test}, ingress: {proxy: {enabled: true}}}
  says: ingress.proxy publishes
- values: {server: {config: {upstream: {host: a.test, bind_addr: ":8000"}}}, gateway: {proxy: {enabled: true, parentRefs: [{name: a}]}}}
  says: gateway.proxy publishes
