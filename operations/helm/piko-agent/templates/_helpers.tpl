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

{{/* The URL, the agent's token and the endpoints' prefix of the invite, as JSON. No message may show the token. */}}
{{- define "agent.invite" -}}
{{- $invite := dict }}
{{- with .Values.invite }}
{{- $url := regexFind "piko login https://[^ ]+" . | trimPrefix "piko login " }}
{{- $token := regexFind "--token [-_A-Za-z0-9]+[.][-_A-Za-z0-9]+[.][-_A-Za-z0-9]+" . | trimPrefix "--token " }}
{{- if not (and $url $token) }}{{ fail "invite must be the whole line that piko users invite prints: piko login URL --token TOKEN" }}{{ end }}
{{- $claims := index (splitList "." $token) 1 | replace "-" "+" | replace "_" "/" }}
{{- $padding := repeat (int (mod (sub 4 (mod (len $claims) 4)) 4)) "=" }}
{{- $user := required "invite is damaged: copy it again" (print $claims $padding | b64dec | fromJson).sub }}
{{- $invite = dict "url" $url "token" $token "prefix" (printf "%s-" $user) }}
{{- end }}
{{- toJson $invite }}
{{- end }}

{{/* Mistakes that the schema can't see. */}}
{{- define "agent.check" -}}
{{- if not .Values.image.repository }}
{{- fail "image.repository is needed: build an image (docs/containers.md) and name it there" }}
{{- end }}
{{- with include "agent.invite" . | fromJson }}
{{- range $key := list "url" "tenantId" "tokenSecretName" }}
{{- if get $.Values.server $key }}{{ fail (printf "set either invite or server.%s" $key) }}{{ end }}
{{- end }}
{{- if not (hasPrefix .prefix (default .prefix $.Values.controller.endpointPrefix)) }}
{{- fail (printf "controller.endpointPrefix must begin with %s, because the invite permits no other names" .prefix) }}
{{- end }}
{{- end }}
{{- if not (or .Values.invite .Values.server.url (dig "connect" "urls" "" .Values.config)) }}
{{- fail "invite or server.url is needed: the URL of the Piko server's upstream port" }}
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
{{- with ternary .Values.server.tokenSecretName (include "agent.name" .) (empty .Values.invite) }}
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
{{- $invite := include "agent.invite" . | fromJson }}
{{- with default $invite.url $server.url }}{{ $_ := set $connect "url" . }}{{ end }}
{{- with $server.tenantId }}{{ $_ := set $connect "tenant_id" . }}{{ end }}
{{- if or $invite $server.tokenSecretName }}{{ $_ := set $connect "token_file" (printf "/etc/piko-secrets/token/%s" $server.tokenSecretKey) }}{{ end }}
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
{{- with default $invite.prefix $controller.endpointPrefix }}{{ $_ := set $config "endpoint_prefix" . }}{{ end }}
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
