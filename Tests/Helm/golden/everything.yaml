---
# Source: piko/templates/config-map.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: a-name-that-is-so-long-that-it-has-to-be
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    team: edge
data:
  server.yaml: |
    admin:
      bind_addr: ":9002"
    cluster:
      abort_if_join_fails: false
      gossip:
        advertise_addr: "${POD_IP}"
        bind_addr: ":9003"
        interval: "200ms"
        secret_key_files: ["/etc/piko-secrets/gossip/gossip-key"]
      id: "piko/a-name-that-is-so-long-that-it-has-to-be"
      join: ["a-name-that-is-so-long-that-it-has-to-be-headless"]
      node_id: "${POD_NAME}"
    grace_period: "85s"
    log:
      level: "debug"
    proxy:
      auth:
        hmac_secret_key_file: "/etc/piko-secrets/auth/proxy/hmac"
        issuer: "a text that is longer than the eighty columns at which some writers of YAML begin to fold what they write: so it is"
      bind_addr: ":9000"
      limits:
        max_waiting_bytes: 67108864
      timeout: "1m30s"
    server:
      control_socket: "/run/piko/server.sock"
      io_backend: "auto"
      state_dir: "/var/lib/piko"
      workers: 2
    shutdown_delay: "30s"
    upstream:
      bind_addr: ":9001"
      tenants: [{"auth":{"hmac_secret_key_file":"/etc/piko-tenants/acme"},"domains":["acme.example.com"],"id":"acme"}]
---
# Source: piko/templates/extra-objects.yaml
apiVersion: v1
data:
  GREETING: hello
kind: ConfigMap
metadata:
  name: more
  namespace: 'piko'
---
# Source: piko/templates/gossip-secret.yaml
apiVersion: v1
kind: Secret
metadata:
  name: a-name-that-is-so-long-that-it-has-to-be-gossip
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    team: edge
  annotations:
    helm.sh/resource-policy: keep
    # It also stays when gossip.existingSecret names it later.
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
type: Opaque
# Without lookup, as in Argo CD, each rendering has new keys. If a sync fails here, set gossip.existingSecret to this Secret's name, and
# gossip.recordsKey to records-key.
immutable: true
data:
  gossip-key: Z2VuZXJhdGVkIGF0IHRoZSBmaXJzdCBpbnN0YWxsYXRpb24=
  records-key: Z2VuZXJhdGVkIGF0IHRoZSBmaXJzdCBpbnN0YWxsYXRpb24=
---
# Source: piko/templates/network-policy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: a-name-that-is-so-long-that-it-has-to-be
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    team: edge
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: tunnel
      app.kubernetes.io/instance: piko
  policyTypes:
    - Ingress
  ingress:
    # Nodes among themselves: gossip, requests that are passed on, and questions to other nodes' admin ports.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: tunnel
              app.kubernetes.io/instance: piko
      ports:
        - port: 9003
          protocol: TCP
        - port: 9003
          protocol: UDP
        - port: 9000
          protocol: TCP
        - port: 9002
          protocol: TCP
    # Clients.
    - ports:
        - port: 9000
          protocol: TCP
    # Agents.
    - ports:
        - port: 9001
          protocol: TCP
    # Prometheus and people. The kubelet's probes come from the pod's own machine, which is always let in.
    - ports:
        - port: 9002
          protocol: TCP
      from:
        - podSelector: {}
---
# Source: piko/templates/service-account.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tunnels
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    team: edge
  annotations:
    example.com/role: none
automountServiceAccountToken: false
---
# Source: piko/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: a-name-that-is-so-long-that-it-has-to-be-headless
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    team: edge
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
  ports:
    - name: proxy
      port: 9000
      targetPort: proxy
    - name: upstream
      port: 9001
      targetPort: upstream
    - name: admin
      port: 9002
      targetPort: admin
    - name: gossip
      port: 9003
      targetPort: gossip
    - name: gossip-udp
      port: 9003
      protocol: UDP
      targetPort: gossip-udp
---
# Source: piko/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: a-name-that-is-so-long-that-it-has-to-be-proxy
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    team: edge
    app.kubernetes.io/component: proxy
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: tunnel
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
  name: a-name-that-is-so-long-that-it-has-to-be-upstream
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    team: edge
    app.kubernetes.io/component: upstream
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: tunnel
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
  name: a-name-that-is-so-long-that-it-has-to-be-admin
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    team: edge
    app.kubernetes.io/component: admin
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: tunnel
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
  name: a-name-that-is-so-long-that-it-has-to-be
  namespace: piko
  labels:
    helm.sh/chart: piko-VERSION
    app.kubernetes.io/name: tunnel
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
    team: edge
  annotations:
    # What checkov asks for and is not done here, with the reason.
    checkov.io/skip1: CKV_K8S_11=A limit of CPU stops a proxy in the middle of requests; the number of workers bounds what it takes
    checkov.io/skip2: CKV_K8S_43=The digest is for the user to set (image.digest), with the image that they built
    checkov.io/skip3: CKV_K8S_15=Tags are of versions and never change; a registry that is down must not keep a node from starting
spec:
  replicas: 1
  serviceName: a-name-that-is-so-long-that-it-has-to-be-headless
  podManagementPolicy: OrderedReady
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: tunnel
      app.kubernetes.io/instance: piko
  template:
    metadata:
      labels:
        helm.sh/chart: piko-VERSION
        app.kubernetes.io/name: tunnel
        app.kubernetes.io/instance: piko
        app.kubernetes.io/version: "VERSION"
        app.kubernetes.io/managed-by: Helm
        team: edge
        tier: front
      annotations:
        example.com/note: hello
    spec:
      imagePullSecrets:
        - name: registry
      serviceAccountName: tunnels
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120
      priorityClassName: important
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
          args:
            - --log.subsystems
            - proxy
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: PIKO_RECORDS_KEY_FILE
              value: "/etc/piko-secrets/gossip/records-key"
            - name: PIKO_STATE_IS_TEMPORARY
              value: "1"
            - name: TZ
              value: UTC
          envFrom:
            - configMapRef:
                name: more
          ports:
            - name: proxy
              containerPort: 9000
            - name: upstream
              containerPort: 9001
            - name: admin
              containerPort: 9002
            - name: gossip
              containerPort: 9003
            - name: gossip-udp
              containerPort: 9003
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
            periodSeconds: 10
            tcpSocket:
              port: admin
            timeoutSeconds: 5
          readinessProbe:
            failureThreshold: 1
            httpGet:
              path: /ready?through=shutdown_delay
              port: admin
              scheme: HTTP
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                - piko
                - server
                - drain
                - --server.control-socket
                - /run/piko/server.sock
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
            - name: gossip
              mountPath: /etc/piko-secrets/gossip
              readOnly: true
            - name: auth-proxy
              mountPath: /etc/piko-secrets/auth/proxy
              readOnly: true
            - mountPath: /etc/piko-tenants
              name: tenants
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: a-name-that-is-so-long-that-it-has-to-be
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
        - name: gossip
          secret:
            secretName: a-name-that-is-so-long-that-it-has-to-be-gossip
            defaultMode: 0440
        - name: auth-proxy
          secret:
            secretName: proxy-keys
            defaultMode: 0440
        - name: tenants
          secret:
            defaultMode: 288
            secretName: tenants
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              tier: front
          maxSkew: 2
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                tier: front
            topologyKey: kubernetes.io/hostname
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - key: edge
          operator: Exists
