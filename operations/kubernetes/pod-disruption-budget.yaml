# Made from operations/helm/piko by script/check-helm --write; docs/kubernetes.md says how it is used.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: piko
  namespace: piko
  labels:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "0.13.0"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: piko
      app.kubernetes.io/instance: piko
