apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "agent.metadata" . | nindent 2 }}
automountServiceAccountToken: false
{{- if not .Values.listeners }}
{{- /* Two releases of one name, in different namespaces, may watch the same namespace. */}}
{{- $name := printf "%s.%s" (include "agent.name" .) .Release.Namespace }}
{{- range $namespace := default (list .Release.Namespace) .Values.controller.namespaces }}
{{- $kind := ternary "ClusterRole" "Role" (eq $namespace "*") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  {{- if eq $kind "Role" }}
  namespace: {{ quote $namespace }}
  {{- end }}
  labels:
    {{- include "agent.labels" $ | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - {apiGroups: [""], resources: [services/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  {{- if $.Values.controller.ingress.enabled }}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [patch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $name }}
  {{- if eq $kind "Role" }}
  namespace: {{ quote $namespace }}
  {{- end }}
  labels:
    {{- include "agent.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "agent.name" $ | quote }}
    namespace: {{ quote $.Release.Namespace }}
{{- end }}
{{- /* IngressClasses have no namespace. Only a release that needs rights to the whole cluster anyway asks for them. */}}
{{- $controller := .Values.controller }}
{{- if and $controller.ingress.enabled (or $controller.ingress.createClass (has "*" $controller.namespaces)) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}.classes
  labels:
    {{- include "agent.labels" . | nindent 4 }}
rules:
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}.classes
  labels:
    {{- include "agent.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}.classes
subjects:
  - kind: ServiceAccount
    name: {{ include "agent.name" . | quote }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}
{{- end }}
