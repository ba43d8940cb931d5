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
state: {persistent: true}
