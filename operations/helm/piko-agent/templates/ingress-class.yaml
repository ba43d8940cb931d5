{{- if and (not .Values.listeners) .Values.controller.ingress.enabled .Values.controller.ingress.createClass }}
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: {{ quote .Values.controller.class }}
  labels:
    {{- include "agent.labels" . | nindent 4 }}
spec:
  controller: piko/kubernetes
{{- end }}
