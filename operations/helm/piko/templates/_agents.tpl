{{/* Refuses to publish the port for agents without a guard, because anyone could then serve any endpoint. */}}

{{/* .config is the finished server.yaml. */}}
{{- define "piko.checkAgentAccess" -}}
{{- $keys := include "piko.setKeys" (dict "path" "" "value" .config) }}
{{- range .values.extraArgs }}
{{- $keys = printf "%s\n%s" $keys (regexFind "^--[^=]+" (toString .) | trimPrefix "--" | replace "-" "_") }}
{{- end }}
{{- $tokenKeys := "auth[.]((extra_)?hmac_secret_key.*|(rsa|ecdsa)_public_key(_file)?|jwks[.]endpoint)" }}
{{- $guards := printf "(?m)^(server[.]domain|upstream[.](%s|tenants(_dir)?|tls[.]client_cas|access[.]allow))$" $tokenKeys }}
{{- if not (regexMatch $guards $keys) }}
{{- $isShared := regexMatch "(?m)^upstream[.]host$" $keys }}
{{- range $port := ternary (list "upstream" "proxy") (list "upstream") $isShared }}
{{- with include "piko.publicEntrance" (dict "values" $.values "port" $port) }}
{{- $cause := printf "%s publishes the port for agents without a key, so anyone could serve any endpoint" . }}
{{- $keyAdvice := "set auth.upstream (docs/kubernetes.md), domain or tls.upstream.clientCaSecretName" }}
{{- $addressAdvice := "list the agents' addresses in server.config.upstream.access.allow or in a LoadBalancer's loadBalancerSourceRanges" }}
{{- fail (printf "%s: %s, or %s" $cause $keyAdvice $addressAdvice) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The value that opens .port to any address outside the cluster. Empty if there is none. */}}
{{- define "piko.publicEntrance" -}}
{{- $service := get .values.service .port }}
{{- $rangesAnnotation := get (default dict $service.annotations) "service.beta.kubernetes.io/load-balancer-source-ranges" }}
{{- $hasRanges := or $service.loadBalancerSourceRanges $rangesAnnotation }}
{{- if or (eq $service.type "NodePort") (and (eq $service.type "LoadBalancer") (not $hasRanges)) }}
{{- printf "service.%s.type" .port }}
{{- else if (get .values.ingress .port).enabled }}
{{- printf "ingress.%s" .port }}
{{- else if (get .values.gateway .port).enabled }}
{{- printf "gateway.%s" .port }}
{{- end }}
{{- end }}

{{/* The keys below .value that are not empty, one on each line. The server reads a key with dots like nested keys. */}}
{{- define "piko.setKeys" -}}
{{- if kindIs "map" .value }}
{{- range $key, $value := .value }}
{{- include "piko.setKeys" (dict "path" (printf "%s.%s" $.path $key) "value" $value) }}
{{- end }}
{{- else if .value }}
{{- printf "\n%s" (trimPrefix "." .path) }}
{{- end }}
{{- end }}
