{{- if .Values.invite }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "agent.metadata" . | nindent 2 }}
type: Opaque
data:
  {{ .Values.server.tokenSecretKey }}: {{ (include "agent.invite" . | fromJson).token | b64enc | quote }}
{{- end }}
