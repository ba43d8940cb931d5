{{- include "piko.complete" . -}}
{{- /* Names the pods to each other, ready or not: the first nodes would wait for one another otherwise. */ -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "piko.headless" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "piko.labels" . | nindent 4 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "piko.selectorLabels" . | nindent 4 }}
  ports:
    - name: proxy
      port: {{ .Values.server.proxyPort }}
      targetPort: proxy
    {{- if not .Values.server.agentHost }}
    - name: upstream
      port: {{ .Values.server.upstreamPort }}
      targetPort: upstream
    {{- end }}
    - name: admin
      port: {{ .Values.server.adminPort }}
      targetPort: admin
    - name: gossip
      port: {{ .Values.server.gossipPort }}
      targetPort: gossip
    - name: gossip-udp
      port: {{ .Values.server.gossipPort }}
      protocol: UDP
      targetPort: gossip-udp
{{- /* UDP has its own Service: Helm merges a Service's ports by number alone, and many load balancers refuse mixed protocols. */}}
{{- $morePorts := dict "proxy" list "upstream" list "udp" list }}
{{- range .Values.server.ports }}
{{- $name := ternary "udp" "proxy" (eq (toString .protocol) "UDP") }}
{{- $_ := set $morePorts $name (append (get $morePorts $name) .) }}
{{- end }}
{{- $udp := deepCopy .Values.service.proxy }}
{{- range $key, $value := .Values.service.udp }}
{{- $_ := set $udp $key $value }}
{{- end }}
{{- $services := dict "proxy" .Values.service.proxy "upstream" .Values.service.upstream }}
{{- if $morePorts.udp }}
{{- $_ := set $services "udp" $udp }}
{{- end }}
{{- /* Behind a proxy, the proxy port has no TLS and believes forwarded addresses, so only the other ports may be public. */}}
{{- if and (include "piko.isBehindProxy" .) (ne .Values.service.proxy.type "ClusterIP") }}
{{- if $morePorts.proxy }}{{ $_ := set $services "tcp" .Values.service.proxy }}{{ end }}
{{- $_ := set $services "proxy" (dict "type" "ClusterIP" "port" .Values.service.proxy.port) }}
{{- $_ := set $morePorts "tcp" $morePorts.proxy }}
{{- $_ := set $morePorts "proxy" list }}
{{- end }}
{{- range $port, $service := $services }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "piko.fullname" $ }}-{{ $port }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "piko.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $port }}
  {{- with $service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- with $service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- with $service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    {{- include "piko.selectorLabels" $ | nindent 4 }}
  ports:
    {{- if has $port (list "proxy" "upstream") }}
    - name: {{ $port }}
      port: {{ $service.port }}
      targetPort: {{ ternary $port "proxy" (empty $.Values.server.agentHost) }}
      {{- if $service.nodePort }}
      nodePort: {{ $service.nodePort }}
      {{- end }}
    {{- end }}
    {{- range $more := get $morePorts $port }}
    {{- range untilStep (int $more.port) (int (add1 (default $more.port $more.lastPort))) 1 }}
    - name: {{ $more.name }}{{ if $more.lastPort }}-{{ . }}{{ end }}
      port: {{ default . $more.servicePort }}
      targetPort: {{ . }}
      {{- with $more.protocol }}
      protocol: {{ . }}
      {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "piko.fullname" . }}-admin
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "piko.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
  {{- with .Values.service.admin.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: ClusterIP
  selector:
    {{- include "piko.selectorLabels" . | nindent 4 }}
  ports:
    - name: admin
      port: {{ .Values.service.admin.port }}
      targetPort: admin
