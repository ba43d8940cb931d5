{{- include "piko.complete" . -}}
{{- include "piko.check" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "piko.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "piko.labels" . | nindent 4 }}
data:
  server.yaml: |
    {{- include "piko.config" . | nindent 4 }}
