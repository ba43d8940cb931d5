# One port for clients and agents, and TCP ports beside it.
server:
  publicUrl: https://*.piko.example.com
  agentHost: piko.example.com
  ports:
    - {name: database, port: 5432, endpointId: database}
    - {name: sni, port: 8443, servicePort: 443, route: sni}
    - {name: agents, port: 20000, lastPort: 20002, route: agents}
    - {name: dns, port: 5353, servicePort: 53, protocol: UDP, endpointId: dns}
    - {name: games, port: 20000, lastPort: 20001, protocol: UDP, route: agents}
service:
  proxy: {type: LoadBalancer, loadBalancerSourceRanges: [203.0.113.0/24], annotations: {example.com/address: tcp}}
  udp: {annotations: {example.com/pool: udp}}
state: {persistent: true}
