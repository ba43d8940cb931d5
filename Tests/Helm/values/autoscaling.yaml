# A cluster that grows and shrinks, with agents that are shared out anew.
autoscaling: {enabled: true, targetMemoryUtilizationPercentage: 80}
server:
  config:
    upstream: {rebalance: {threshold: 0.2}, access: {allow: [203.0.113.0/24]}}
service:
  proxy: {type: LoadBalancer, port: 443, externalTrafficPolicy: Local, loadBalancerSourceRanges: [203.0.113.0/24], annotations: {example.com/kind: nlb}}
  upstream: {type: NodePort, nodePort: 30801}
