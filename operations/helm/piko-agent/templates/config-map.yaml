{{- include "agent.check" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "agent.metadata" . | nindent 2 }}
data:
  agent.yaml: |
    {{- include "agent.config" . | nindent 4 }}
