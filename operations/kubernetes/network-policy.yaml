# Made from operations/helm/piko by script/check-helm --write; docs/kubernetes.md says how it is used.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: piko
  namespace: piko
  labels:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "0.13.0"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: piko
      app.kubernetes.io/instance: piko
  policyTypes:
    - Ingress
    - Egress
  ingress:
    # Nodes among themselves: gossip, requests that are passed on, and questions to other nodes' admin ports.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: piko
              app.kubernetes.io/instance: piko
      ports:
        - port: 8003
          protocol: TCP
        - port: 8003
          protocol: UDP
        - port: 8000
          protocol: TCP
        - port: 8002
          protocol: TCP
    # Clients.
    - ports:
        - port: 8000
          protocol: TCP
    # Agents.
    - ports:
        - port: 8001
          protocol: TCP
    # Prometheus and people. The kubelet's probes come from the pod's own machine, which is always let in.
    - ports:
        - port: 8002
          protocol: TCP
      from:
        - podSelector: {}
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: piko
              app.kubernetes.io/instance: piko
      ports:
        - port: 8003
          protocol: TCP
        - port: 8003
          protocol: UDP
        - port: 8000
          protocol: TCP
        - port: 8002
          protocol: TCP
    # DNS.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
