{{/* Names, labels, and the configuration file. */}}

{{- define "agent.name" -}}
{{- default (ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name)) .Values.fullnameOverride | trunc 50 | trimSuffix "-" }}
{{- end }}

{{- define "agent.selectorLabels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "agent.labels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{ include "agent.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The metadata of an object in the release's namespace. */}}
{{- define "agent.metadata" -}}
name: {{ include "agent.name" . | quote }}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "agent.labels" . | nindent 2 }}
{{- end }}

{{/* Mistakes that the schema can't see. */}}
{{- define "agent.check" -}}
{{- if not .Values.image.repository }}
{{- fail "image.repository is needed: no image is published (docs/containers.md)" }}
{{- end }}
{{- if not (or .Values.server.url (dig "connect" "urls" "" .Values.config)) }}
{{- fail "server.url is needed: the URL of the Piko server's upstream port" }}
{{- end }}
{{- if and .Values.listeners .Values.controller.namespaces }}
{{- fail "set either listeners or controller.namespaces: one release runs a plain agent or the controller" }}
{{- end }}
{{- if and (has "*" .Values.controller.namespaces) (gt (len .Values.controller.namespaces) 1) }}
{{- fail "controller.namespaces: * already includes every namespace; remove the other names" }}
{{- end }}
{{- end }}

{{/* The mounted Secrets, by the name of their folder in /etc/piko-secrets. */}}
{{- define "agent.secrets" -}}
{{- with .Values.server.tokenSecretName }}
token: {{ quote . }}
{{- end }}
{{- with .Values.server.caSecretName }}
ca: {{ quote . }}
{{- end }}
{{- with .Values.server.clientCertSecretName }}
client: {{ quote . }}
{{- end }}
{{- end }}

{{- define "agent.config" -}}
{{- $server := .Values.server }}
{{- $connect := dict }}
{{- with $server.url }}{{ $_ := set $connect "url" . }}{{ end }}
{{- with $server.tenantId }}{{ $_ := set $connect "tenant_id" . }}{{ end }}
{{- if $server.tokenSecretName }}{{ $_ := set $connect "token_file" (printf "/etc/piko-secrets/token/%s" $server.tokenSecretKey) }}{{ end }}
{{- $tls := dict }}
{{- if $server.caSecretName }}{{ $_ := set $tls "root_cas" "/etc/piko-secrets/ca/ca.crt" }}{{ end }}
{{- if $server.clientCertSecretName }}
{{- $_ := set $tls "cert" "/etc/piko-secrets/client/tls.crt" }}
{{- $_ := set $tls "key" "/etc/piko-secrets/client/tls.key" }}
{{- end }}
{{- with $tls }}{{ $_ := set $connect "tls" . }}{{ end }}
{{- $config := dict "connect" $connect "grace_period" (printf "%ds" (sub (int .Values.terminationGracePeriodSeconds) 5)) }}
{{- $_ := set $config "server" (dict "enabled" true "bind_addr" (printf ":%d" (int .Values.metricsPort))) }}
{{- if .Values.listeners }}
{{- $_ := set $config "listeners" .Values.listeners }}
{{- else }}
{{- $controller := .Values.controller }}
{{- $_ := set $config "namespaces" (default (list .Release.Namespace) $controller.namespaces) }}
{{- $_ := set $config "class" $controller.class }}
{{- $_ := set $config "allow_external" $controller.allowExternal }}
{{- with $controller.endpointPrefix }}{{ $_ := set $config "endpoint_prefix" . }}{{ end }}
{{- $_ := set $config "ingress" (dict "enabled" $controller.ingress.enabled) }}
{{- with $controller.ingress.address }}{{ $_ := set $config.ingress "address" . }}{{ end }}
{{- end }}
{{- include "agent.yaml" (mergeOverwrite $config (deepCopy .Values.config)) | trim }}
{{- end }}

{{/* A map as YAML. toYaml would fold long texts and write large numbers as 1e+06. */}}
{{- define "agent.yaml" -}}
{{- range $key, $value := . }}
{{- if and (kindIs "map" $value) $value }}
{{ $key }}:
{{- include "agent.yaml" $value | trim | nindent 2 }}
{{- else }}
{{ $key }}: {{ toRawJson $value }}
{{- end }}
{{- end }}
{{- end }}
