# Made from operations/helm/piko by script/check-helm --write; docs/kubernetes.md says how it is used.
apiVersion: v1
kind: ConfigMap
metadata:
  name: piko
  namespace: piko
  labels:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "0.13.0"
data:
  server.yaml: |
    admin:
      bind_addr: ":8002"
    cluster:
      gossip:
        bind_addr: ":8003"
        secret_key_files: ["/etc/piko-secrets/gossip/gossip-key"]
      id: "piko/piko"
      join: ["piko-headless"]
      node_id: "${POD_NAME}"
    grace_period: "45s"
    log:
      level: "info"
    proxy:
      bind_addr: ":8000"
    server:
      control_socket: "/run/piko/server.sock"
      io_backend: "auto"
      state_dir: "/var/lib/piko"
      workers: 2
    shutdown_delay: "10s"
    upstream:
      bind_addr: ":8001"
