# Made from operations/helm/piko by script/check-helm --write; docs/kubernetes.md says how it is used.
apiVersion: v1
kind: Service
metadata:
  name: piko-headless
  namespace: piko
  labels:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "0.13.0"
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
  ports:
    - name: proxy
      port: 8000
      targetPort: proxy
    - name: upstream
      port: 8001
      targetPort: upstream
    - name: admin
      port: 8002
      targetPort: admin
    - name: gossip
      port: 8003
      targetPort: gossip
    - name: gossip-udp
      port: 8003
      protocol: UDP
      targetPort: gossip-udp
---
apiVersion: v1
kind: Service
metadata:
  name: piko-proxy
  namespace: piko
  labels:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "0.13.0"
    app.kubernetes.io/component: proxy
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
  ports:
    - name: proxy
      port: 8000
      targetPort: proxy
---
apiVersion: v1
kind: Service
metadata:
  name: piko-upstream
  namespace: piko
  labels:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "0.13.0"
    app.kubernetes.io/component: upstream
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
  ports:
    - name: upstream
      port: 8001
      targetPort: upstream
---
apiVersion: v1
kind: Service
metadata:
  name: piko-admin
  namespace: piko
  labels:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "0.13.0"
    app.kubernetes.io/component: admin
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
  ports:
    - name: admin
      port: 8002
      targetPort: admin
