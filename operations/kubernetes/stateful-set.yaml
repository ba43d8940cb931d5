# Made from operations/helm/piko by script/check-helm --write; docs/kubernetes.md says how it is used.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: piko
  namespace: piko
  labels:
    app.kubernetes.io/name: piko
    app.kubernetes.io/instance: piko
    app.kubernetes.io/version: "0.13.0"
  annotations:
    # What checkov asks for and is not done here, with the reason.
    checkov.io/skip1: CKV_K8S_11=A limit of CPU stops a proxy in the middle of requests; the number of workers bounds what it takes
    checkov.io/skip2: CKV_K8S_43=The digest is for the user to set (image.digest), with the image that they built
    checkov.io/skip3: CKV_K8S_15=Tags are of versions and never change; a registry that is down must not keep a node from starting
spec:
  replicas: 3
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
        app.kubernetes.io/name: piko
        app.kubernetes.io/instance: piko
        app.kubernetes.io/version: "0.13.0"
      annotations:
        # A ConfigMap's change is read on SIGHUP only, when somebody tells the server; so new pods read it instead. Secrets are not in
        # it: the server notices by itself when their files change (keys of gossip need a reload).
        checksum/config: 018b421bde8bf1df3648da10dadf9475da36b61c9e662eb2080c8457ef14d089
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
          image: registry.example.com/piko:0.13.0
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
            - name: gossip
              mountPath: /etc/piko-secrets/gossip
              readOnly: true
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
        - name: gossip
          secret:
            secretName: piko-gossip
            defaultMode: 0440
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
