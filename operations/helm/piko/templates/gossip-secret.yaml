{{- /* Made once: an upgrade finds the Secret and writes the same keys again, and it stays when the release goes. */}}
{{- if and .Values.gossip.auth (not .Values.gossip.existingSecret) }}
{{- $found := lookup "v1" "Secret" .Release.Namespace (include "piko.gossipSecret" .) }}
{{- $keys := dict }}
{{- if and $found $found.data }}{{ $keys = $found.data }}{{ end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "piko.gossipSecret" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "piko.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- range list "gossip-key" "records-key" }}
  {{ . }}: {{ get $keys . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
