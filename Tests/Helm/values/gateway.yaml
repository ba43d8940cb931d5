# Clients and agents through a Gateway; agents by TCP.
gateway:
  proxy: {enabled: true, parentRefs: [{name: public, namespace: gateways, sectionName: https}]}
  upstream: {enabled: true, parentRefs: [{name: public, namespace: gateways, sectionName: agents}]}
auth:
  upstream: {jwksEndpoint: "https://id.example.com/keys.json"}
