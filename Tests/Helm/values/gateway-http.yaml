# As gateway.yaml, but agents by HTTP, and without a Secret of the chart's.
gateway:
  upstream: {enabled: true, kind: HTTPRoute, parentRefs: [{name: public}], annotations: {example.com/a: b}}
gossip: {auth: false}
auth:
  upstream: {jwksEndpoint: "https://id.example.com/keys.json"}
