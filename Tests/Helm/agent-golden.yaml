---
# Source: piko-agent/templates/access.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: edge-piko-agent.piko
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
rules:
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - {apiGroups: [""], resources: [services/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [patch]}
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: edge-piko-agent.piko
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: edge-piko-agent.piko
subjects:
  - kind: ServiceAccount
    name: "edge-piko-agent"
    namespace: "piko"
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: edge-piko-agent.piko.classes
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
rules:
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses], verbs: [list, watch]}
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: edge-piko-agent.piko.classes
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: edge-piko-agent.piko.classes
subjects:
  - kind: ServiceAccount
    name: "edge-piko-agent"
    namespace: "piko"
---
# Source: piko-agent/templates/config-map.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
data:
  agent.yaml: |
    allow_external: false
    class: "piko"
    connect:
      token_file: "/etc/piko-secrets/token/token"
      url: "https://piko.example.com:8001"
    grace_period: "55s"
    ingress:
      enabled: true
    namespaces: ["piko"]
    server:
      bind_addr: ":5000"
      enabled: true
---
# Source: piko-agent/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  # An old pod ends only after a new one has connected and all server nodes have heard of it.
  minReadySeconds: 3
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app.kubernetes.io/name: piko-agent
      app.kubernetes.io/instance: "edge"
  template:
    metadata:
      labels:
        helm.sh/chart: piko-agent-VERSION
        app.kubernetes.io/name: piko-agent
        app.kubernetes.io/instance: "edge"
        app.kubernetes.io/version: "VERSION"
        app.kubernetes.io/managed-by: Helm
      annotations:
        checksum/config: a29ba2e2a45a3500e55145ae02e5547a74a029ce6d4c7793bcbeadb787898d59
    spec:
      serviceAccountName: "edge-piko-agent"
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: piko
          image: registry.example.com/piko:VERSION
          imagePullPolicy: IfNotPresent
          command: [piko, kubernetes, --config.path, /etc/piko/agent.yaml, --config.expand-env]
          ports:
            - name: metrics
              containerPort: 5000
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: config
              mountPath: /etc/piko
              readOnly: true
            - name: token
              mountPath: /etc/piko-secrets/token
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: "edge-piko-agent"
        - name: token
          secret:
            secretName: "piko"
            defaultMode: 0440
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: piko-agent
              app.kubernetes.io/instance: "edge"
---
# Source: piko-agent/templates/ingress-class.yaml
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  controller: piko/kubernetes
---
# Source: piko-agent/templates/pod-disruption-budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: piko-agent
      app.kubernetes.io/instance: "edge"
---
# Source: piko-agent/templates/access.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: edge-piko-agent.piko
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
rules:
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - {apiGroups: [""], resources: [services/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: edge-piko-agent.piko
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: edge-piko-agent.piko
subjects:
  - kind: ServiceAccount
    name: "edge-piko-agent"
    namespace: "piko"
---
# Source: piko-agent/templates/config-map.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
data:
  agent.yaml: |
    allow_external: false
    class: "partner"
    connect:
      tenant_id: "acme"
      tls:
        cert: "/etc/piko-secrets/client/tls.crt"
        key: "/etc/piko-secrets/client/tls.key"
        root_cas: "/etc/piko-secrets/ca/ca.crt"
      url: "https://piko.example.com:8001"
    endpoint_prefix: "eu-"
    grace_period: "55s"
    ingress:
      enabled: false
    namespaces: ["*"]
    server:
      bind_addr: ":5000"
      enabled: true
    services:
      timeout: "5m"
---
# Source: piko-agent/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  # An old pod ends only after a new one has connected and all server nodes have heard of it.
  minReadySeconds: 3
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app.kubernetes.io/name: piko-agent
      app.kubernetes.io/instance: "edge"
  template:
    metadata:
      labels:
        helm.sh/chart: piko-agent-VERSION
        app.kubernetes.io/name: piko-agent
        app.kubernetes.io/instance: "edge"
        app.kubernetes.io/version: "VERSION"
        app.kubernetes.io/managed-by: Helm
      annotations:
        checksum/config: 191279f1d32d1ac497e8778856166ea72f647ba6fced80a0bd3d39d9121ff1f6
    spec:
      serviceAccountName: "edge-piko-agent"
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: piko
          image: registry.example.com/piko:VERSION
          imagePullPolicy: IfNotPresent
          command: [piko, kubernetes, --config.path, /etc/piko/agent.yaml, --config.expand-env]
          ports:
            - name: metrics
              containerPort: 5000
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: config
              mountPath: /etc/piko
              readOnly: true
            - name: ca
              mountPath: /etc/piko-secrets/ca
              readOnly: true
            - name: client
              mountPath: /etc/piko-secrets/client
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: "edge-piko-agent"
        - name: ca
          secret:
            secretName: "ca"
            defaultMode: 0440
        - name: client
          secret:
            secretName: "client"
            defaultMode: 0440
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: piko-agent
              app.kubernetes.io/instance: "edge"
      imagePullSecrets:
        - name: registry
      priorityClassName:
        high
      tolerations:
        - key: edge
          operator: Exists
---
# Source: piko-agent/templates/pod-disruption-budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: piko-agent
      app.kubernetes.io/instance: "edge"
---
# Source: piko-agent/templates/access.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: piko-agent/templates/config-map.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
data:
  agent.yaml: |
    connect:
      url: "http://piko:8001"
    grace_period: "55s"
    listeners: [{"addr":"web.shop:80","endpoint_id":"web"},{"addr":"db.shop:5432","endpoint_id":"db","protocol":"tcp"}]
    server:
      bind_addr: ":5000"
      enabled: true
---
# Source: piko-agent/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  # An old pod ends only after a new one has connected and all server nodes have heard of it.
  minReadySeconds: 3
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app.kubernetes.io/name: piko-agent
      app.kubernetes.io/instance: "edge"
  template:
    metadata:
      labels:
        helm.sh/chart: piko-agent-VERSION
        app.kubernetes.io/name: piko-agent
        app.kubernetes.io/instance: "edge"
        app.kubernetes.io/version: "VERSION"
        app.kubernetes.io/managed-by: Helm
      annotations:
        checksum/config: 9f930e978986f15f48210bf8184b693475cb14b2e5876cf616955e0dc7339e78
    spec:
      serviceAccountName: "edge-piko-agent"
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: piko
          image: registry.example.com/piko:VERSION
          imagePullPolicy: IfNotPresent
          command: [piko, agent, start, --config.path, /etc/piko/agent.yaml, --config.expand-env]
          ports:
            - name: metrics
              containerPort: 5000
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: config
              mountPath: /etc/piko
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: "edge-piko-agent"
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: piko-agent
              app.kubernetes.io/instance: "edge"
---
# Source: piko-agent/templates/pod-disruption-budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: piko-agent
      app.kubernetes.io/instance: "edge"
---
# Source: piko-agent/templates/access.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: edge-piko-agent.piko
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
rules:
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - {apiGroups: [""], resources: [services/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [patch]}
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: edge-piko-agent.piko
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: edge-piko-agent.piko
subjects:
  - kind: ServiceAccount
    name: "edge-piko-agent"
    namespace: "piko"
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: edge-piko-agent.piko.classes
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
rules:
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses], verbs: [list, watch]}
---
# Source: piko-agent/templates/access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: edge-piko-agent.piko.classes
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: edge-piko-agent.piko.classes
subjects:
  - kind: ServiceAccount
    name: "edge-piko-agent"
    namespace: "piko"
---
# Source: piko-agent/templates/config-map.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
data:
  agent.yaml: |
    allow_external: false
    class: "piko"
    connect:
      token_file: "/etc/piko-secrets/token/token"
      url: "https://piko.example.com"
    endpoint_prefix: "eu1-"
    grace_period: "55s"
    ingress:
      enabled: true
    namespaces: ["piko"]
    server:
      bind_addr: ":5000"
      enabled: true
---
# Source: piko-agent/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  # An old pod ends only after a new one has connected and all server nodes have heard of it.
  minReadySeconds: 3
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app.kubernetes.io/name: piko-agent
      app.kubernetes.io/instance: "edge"
  template:
    metadata:
      labels:
        helm.sh/chart: piko-agent-VERSION
        app.kubernetes.io/name: piko-agent
        app.kubernetes.io/instance: "edge"
        app.kubernetes.io/version: "VERSION"
        app.kubernetes.io/managed-by: Helm
      annotations:
        checksum/config: 7a72dae41c33b2b2da59f1a78d7c32002cb202c5f4b72b1c40db9e6fc61816ff
    spec:
      serviceAccountName: "edge-piko-agent"
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: piko
          image: registry.example.com/piko:VERSION
          imagePullPolicy: IfNotPresent
          command: [piko, kubernetes, --config.path, /etc/piko/agent.yaml, --config.expand-env]
          ports:
            - name: metrics
              containerPort: 5000
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: config
              mountPath: /etc/piko
              readOnly: true
            - name: token
              mountPath: /etc/piko-secrets/token
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: "edge-piko-agent"
        - name: token
          secret:
            secretName: "edge-piko-agent"
            defaultMode: 0440
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: piko-agent
              app.kubernetes.io/instance: "edge"
---
# Source: piko-agent/templates/ingress-class.yaml
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  controller: piko/kubernetes
---
# Source: piko-agent/templates/invite-secret.yaml
apiVersion: v1
kind: Secret
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
type: Opaque
data:
  token: "ZTMwLmV5SnpkV0lpT2lKbGRURWlmUS5hZ2VudA=="
---
# Source: piko-agent/templates/pod-disruption-budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "edge-piko-agent"
  namespace: "piko"
  labels:
    helm.sh/chart: piko-agent-VERSION
    app.kubernetes.io/name: piko-agent
    app.kubernetes.io/instance: "edge"
    app.kubernetes.io/version: "VERSION"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: piko-agent
      app.kubernetes.io/instance: "edge"
