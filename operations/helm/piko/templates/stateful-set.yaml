{{- include "piko.complete" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "piko.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "piko.labels" . | nindent 4 }}
  annotations:
    # What checkov asks for and is not done here, with the reason.
    {{- if not (dig "limits" "cpu" "" .Values.resources) }}
    checkov.io/skip1: CKV_K8S_11=A limit of CPU stops a proxy in the middle of requests; the number of workers bounds what it takes
    {{- end }}
    {{- if not .Values.image.digest }}
    checkov.io/skip2: CKV_K8S_43=The digest is for the user to set (image.digest), with the image that they built
    {{- end }}
    {{- if ne .Values.image.pullPolicy "Always" }}
    checkov.io/skip3: CKV_K8S_15=Tags are of versions and never change; a registry that is down must not keep a node from starting
    {{- end }}
    {{- if eq .Values.seccompProfile.type "Localhost" }}
    checkov.io/skip4: CKV_K8S_31=A profile of the user's own, such as the chart's for io_uring, is no less than the runtime's
    {{- end }}
spec:
  {{- if not .Values.autoscaling.enabled }}
  replicas: {{ .Values.replicaCount }}
  {{- else }}
  {{- /* If an upgrade removed the field, Kubernetes would reset it to 1. */}}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "piko.fullname" .) }}
  replicas: {{ .spec.replicas }}
  {{- end }}
  {{- end }}
  serviceName: {{ include "piko.headless" . }}
  podManagementPolicy: {{ .Values.podManagementPolicy }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  updateStrategy:
    {{- toYaml .Values.updateStrategy | nindent 4 }}
  selector:
    matchLabels:
      {{- include "piko.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "piko.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if or .Values.rollOnConfigChange .Values.podAnnotations .Values.restore }}
      annotations:
        {{- if .Values.restore }}
        kubectl.kubernetes.io/default-container: piko
        {{- end }}
        {{- if .Values.rollOnConfigChange }}
        # A ConfigMap's change is read on SIGHUP only, when somebody tells the server; so new pods read it instead. Secrets are not in
        # it: the server notices by itself when their files change (keys of gossip need a reload).
        checksum/config: {{ include "piko.config" . | sha256sum }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      serviceAccountName: {{ include "piko.serviceAccountName" . }}
      automountServiceAccountToken: {{ .Values.serviceAccount.automount }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
        seccompProfile:
          {{- toYaml .Values.seccompProfile | nindent 10 }}
      {{- if .Values.restore }}
      initContainers:
        - name: restore
          image: {{ include "piko.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [piko, server, restore, --wait, "-"]
          {{- include "piko.environment" . | nindent 10 }}
          {{- include "piko.confinement" . | nindent 10 }}
      {{- end }}
      containers:
        - name: piko
          image: {{ include "piko.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.state.persistent }}
          command: [piko, server, --config.path, /etc/piko/server.yaml, --config.expand-env]
          {{- else }}
          {{- /* With volumes, a limit would let an empty pod serve without the cluster's rules. */}}
          {{- /* A flag, because pods of the previous version still read the ConfigMap during an upgrade, and would refuse the key. */}}
          {{- $readyTimeout := dig "cluster" "ready_timeout" (dig "cluster" "join_timeout" "1m" .Values.server.config) .Values.server.config }}
          # DNS may cache an empty answer for the headless Service. A node stays unready until it has joined.
          command: [piko, server, --config.path, /etc/piko/server.yaml, --config.expand-env, --cluster.ready-timeout, {{ quote $readyTimeout }}]
          {{- end }}
          {{- with .Values.extraArgs }}
          args:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- include "piko.environment" . | nindent 10 }}
          ports:
            - name: proxy
              containerPort: {{ .Values.server.proxyPort }}
            {{- if not .Values.server.agentHost }}
            - name: upstream
              containerPort: {{ .Values.server.upstreamPort }}
            {{- end }}
            - name: admin
              containerPort: {{ .Values.server.adminPort }}
            - name: gossip
              containerPort: {{ .Values.server.gossipPort }}
            - name: gossip-udp
              containerPort: {{ .Values.server.gossipPort }}
              protocol: UDP
          startupProbe:
            {{- include "piko.probe" (dict "path" "/health" "given" .Values.startupProbe "values" .Values) | nindent 12 }}
          livenessProbe:
            {{- include "piko.probe" (dict "path" "/health" "given" .Values.livenessProbe "values" .Values) | nindent 12 }}
          readinessProbe:
            {{- include "piko.probe" (dict "path" "/ready?through=shutdown_delay" "given" .Values.readinessProbe "values" .Values) | nindent 12 }}
          {{- with .Values.lifecycle }}
          lifecycle:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- include "piko.confinement" . | nindent 10 }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "piko.fullname" . }}
            defaultMode: 0440
        # The control socket. In memory, and small.
        - name: run
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi
        - name: tmp
          emptyDir:
            sizeLimit: 16Mi
        {{- if not .Values.state.persistent }}
        - name: state
          emptyDir:
            sizeLimit: 16Mi
        {{- end }}
        {{- if .Values.gossip.auth }}
        - name: gossip
          secret:
            secretName: {{ include "piko.gossipSecret" . }}
            defaultMode: 0440
        {{- end }}
        {{- range $port := list "proxy" "upstream" "admin" }}
        {{- with (index $.Values.auth $port).secretName }}
        - name: auth-{{ $port }}
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- end }}
        {{- range $volume := include "piko.tlsVolumes" . | fromYamlArray }}
        - name: tls-{{ $volume.name }}
          secret:
            secretName: {{ $volume.secret }}
            defaultMode: 0440
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
      {{- else if .Values.topologySpread.enabled }}
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: {{ $.Values.topologySpread.whenUnsatisfiable }}
          labelSelector:
            matchLabels:
              {{- include "piko.selectorLabels" $ | nindent 14 }}
        {{- end }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- if .Values.state.persistent }}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.state.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.state.size }}
  {{- end }}
