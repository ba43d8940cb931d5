{{- include "piko.complete" . -}}
{{- range $port := list "proxy" "upstream" }}
{{- $route := index $.Values.gateway $port }}
{{- if $route.enabled }}
{{- $kind := default "HTTPRoute" $route.kind }}
{{- /* TCPRoute has v1 since Gateway API 1.6, whose standard channel serves nothing else. */}}
{{- $version := "v1" }}
{{- range list "v1alpha2" "v1" }}
{{- if $.Capabilities.APIVersions.Has (printf "gateway.networking.k8s.io/%s/%s" . $kind) }}{{ $version = . }}{{ end }}
{{- end }}
---
apiVersion: gateway.networking.k8s.io/{{ $version }}
kind: {{ $kind }}
metadata:
  name: {{ include "piko.fullname" $ }}-{{ $port }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "piko.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $port }}
  {{- with $route.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  parentRefs:
    {{- toYaml $route.parentRefs | nindent 4 }}
  {{- if eq $kind "HTTPRoute" }}
  hostnames:
    {{- toYaml $route.hostnames | nindent 4 }}
  {{- end }}
  rules:
    - backendRefs:
        - name: {{ include "piko.fullname" $ }}-{{ $port }}
          port: {{ (index $.Values.service $port).port }}
      {{- if eq $kind "HTTPRoute" }}
      {{- include "piko.routeTimeouts" $ }}
      {{- end }}
    {{- if and (eq $port "proxy") $.Values.gateway.grpc }}
    # Every Gateway can match a header exactly. A GRPCRoute could not share the host names with this route.
    - matches:
        {{- range list "application/grpc" "application/grpc+proto" "application/grpc+json" }}
        - headers:
            - name: content-type
              value: {{ . }}
        {{- end }}
      backendRefs:
        - name: {{ include "piko.fullname" $ }}-grpc
          port: {{ $.Values.server.proxyPort }}
      {{- include "piko.routeTimeouts" $ }}
    {{- end }}
{{- end }}
{{- end }}

{{- define "piko.routeTimeouts" }}
{{- $timeout := .Values.gateway.requestTimeout }}
{{- if and $timeout (not .Values.gateway.gke) }}
      # The server has its own limits; tunnels, downloads and event streams may take any time.
      timeouts:
        request: {{ $timeout }}
{{- end }}
{{- end }}
