{{- include "piko.complete" . -}}
{{- range $port := list "proxy" "upstream" }}
{{- $ingress := index $.Values.ingress $port }}
{{- if $ingress.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "piko.fullname" $ }}-{{ $port }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "piko.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $port }}
  {{- with $ingress.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with $ingress.tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range $ingress.hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "piko.fullname" $ }}-{{ $port }}
                port:
                  name: {{ $port }}
    {{- end }}
{{- end }}
{{- end }}
