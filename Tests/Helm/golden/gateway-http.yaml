---
# Source: piko/templates/config-map.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: piko
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
data:
  server.yaml: |
    admin:
      bind_addr: ":8002"
    cluster:
      gossip:
        bind_addr: ":8003"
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
      auth:
        jwks:
          endpoint: "https://id.example.com/keys.json"
      bind_addr: ":8001"
---
# Source: piko/templates/gateway.yaml
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: piko-upstream
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: upstream
  annotations:
    example.com/a: b
spec:
  parentRefs:
    - name: public
  hostnames:
    - agents.piko.example.com
  rules:
    - backendRefs:
        - name: piko-upstream
          port: 8001
      # The server has its own limits; tunnels, downloads and event streams may take any time.
      timeouts:
        request: 0s
---
# Source: piko/templates/network-policy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: piko
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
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
---
# Source: piko/templates/pod-disruption-budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: piko
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: piko
      app.kubernetes.io/instance: piko
---
# Source: piko/templates/service-account.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: piko
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: piko/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: piko-headless
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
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
# Source: piko/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: piko-proxy
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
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
# Source: piko/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: piko-upstream
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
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
# Source: piko/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: piko-admin
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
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
---
# Source: piko/templates/stateful-set.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: piko
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
  annotations:
    # What checkov asks for and is not done here, with the reason.
    checkov.io/skip1: CKV_K8S_11=A limit of CPU stops a proxy in the middle of requests; the number of workers bounds what it takes
    checkov.io/skip2: CKV_K8S_43=The digest is for the user to set (image.digest), with the image that they built
    checkov.io/skip3: CKV_K8S_15=Tags are of versions and never change; a registry that is down must not keep a node from starting
spec:
  replicas: 1
  serviceName: piko-headless
  podManagementPolicy: Parallel
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: piko
      app.kubernetes.io/instance: piko
  template:
    metadata:
      labels:
        helm.sh/chart: piko-VERSION
        app.kubernetes.io/name: piko
        app.kubernetes.io/instance: piko
        app.kubernetes.io/version: "VERSION"
        app.kubernetes.io/managed-by: Helm
      annotations:
        # A ConfigMap's change is read on SIGHUP only, when somebody tells the server; so new pods read it instead. Secrets are not in
        # it: the server notices by itself when their files change (keys of gossip need a reload).
        checksum/config: 02ba09de42ce47cf265d5204606982263a808e8964881ca3f5859e6deb3f7cec
    spec:
      serviceAccountName: piko
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: piko
          image: registry.example.com/piko:VERSION
          imagePullPolicy: IfNotPresent
          # DNS may cache an empty answer for the headless Service. A node stays unready until it has joined.
          command: [piko, server, --config.path, /etc/piko/server.yaml, --config.expand-env, --cluster.ready-timeout, "1m"]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: PIKO_STATE_IS_TEMPORARY
              value: "1"
          ports:
            - name: proxy
              containerPort: 8000
            - name: upstream
              containerPort: 8001
            - name: admin
              containerPort: 8002
            - name: gossip
              containerPort: 8003
            - name: gossip-udp
              containerPort: 8003
              protocol: UDP
          startupProbe:
            failureThreshold: 60
            httpGet:
              path: /health
              port: admin
              scheme: HTTP
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            failureThreshold: 3
            httpGet:
              path: /health
              port: admin
              scheme: HTTP
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            failureThreshold: 1
            httpGet:
              path: /ready?through=shutdown_delay
              port: admin
              scheme: HTTP
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            privileged: false
            readOnlyRootFilesystem: true
            seccompProfile:
              type: RuntimeDefault
          # Whole folders and no subPath: only those are renewed when a ConfigMap or Secret changes. Secrets are not below /etc/piko,
          # because nothing can be mounted in what is read-only.
          volumeMounts:
            - name: config
              mountPath: /etc/piko
              readOnly: true
            - name: run
              mountPath: /run/piko
            - name: tmp
              mountPath: /tmp
            - name: state
              mountPath: /var/lib/piko
      volumes:
        - name: config
          configMap:
            name: piko
            defaultMode: 0440
        # The control socket. In memory, and small.
        - name: run
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi
        - name: tmp
          emptyDir:
            sizeLimit: 16Mi
        - name: state
          emptyDir:
            sizeLimit: 16Mi
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: piko
              app.kubernetes.io/instance: piko
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: piko
              app.kubernetes.io/instance: piko
