{{/* What `domain` adds: defaults for other values, checks, and keys of server.yaml. */}}

{{/* Not empty if an Ingress or a Gateway ends TLS for the domain. */}}
{{- define "piko.isBehindProxy" -}}
{{- if and .Values.domain (or .Values.ingress.proxy.enabled .Values.gateway.proxy.enabled) }}true{{ end }}
{{- end }}

{{/* Completes .Values in place, once. Helm renders templates in no promised order, so each one that reads such a value includes this. */}}
{{- define "piko.complete" -}}
{{- $values := .Values }}
{{- if not (hasKey $values "isComplete") }}
{{- $_ := set $values "isComplete" true }}
{{- include "piko.checkDomain" . }}
{{- $hasDomain := not (empty $values.domain) }}
{{- $endsTLS := and $hasDomain (empty (include "piko.isBehindProxy" .)) }}
{{- if kindIs "invalid" $values.replicaCount }}{{ $_ := set $values "replicaCount" (ternary 3 1 $hasDomain) }}{{ end }}
{{- if $hasDomain }}{{ $_ := set $values.state "persistent" true }}{{ end }}
{{- $service := $values.service.proxy }}
{{- $_ := set $service "type" (default (ternary "LoadBalancer" "ClusterIP" $endsTLS) $service.type) }}
{{- $_ := set $service "port" (default (ternary 443 8000 $endsTLS) $service.port) }}
{{- if $endsTLS }}{{ include "piko.completeBalancer" . }}{{ else if $hasDomain }}{{ include "piko.completeRoutes" . }}{{ end }}
{{- if $hasDomain }}{{ include "piko.completeEgress" . }}{{ end }}
{{- end }}
{{- end }}

{{/* One Service takes clients and agents. */}}
{{- define "piko.completeBalancer" -}}
{{- $domain := .Values.domain }}
{{- $server := .Values.server }}
{{- $service := .Values.service.proxy }}
{{- $suffix := ternary "" (printf ":%d" (int $service.port)) (eq (int $service.port) 443) }}
{{- $_ := set $server "agentHost" $domain }}
{{- $_ := set $server "publicUrl" (default (printf "https://*.%s%s" $domain $suffix) $server.publicUrl) }}
{{- $_ := set .Values.tls.nodes "serverName" (default (printf "forward.%s" $domain) .Values.tls.nodes.serverName) }}
{{- /* Rules and limits need the clients' real addresses. */}}
{{- if eq $service.type "LoadBalancer" }}{{ $_ := set $service "externalTrafficPolicy" (default "Local" $service.externalTrafficPolicy) }}{{ end }}
{{- $hasPort80 := false }}
{{- range $server.ports }}
{{- if or (eq (toString .route) "redirect") (eq (int .servicePort) 80) }}{{ $hasPort80 = true }}{{ end }}
{{- end }}
{{- if not $hasPort80 }}
{{- $redirect := dict "name" "http" "port" 8080 "servicePort" 80 "route" "redirect" }}
{{- if dig "proxy" "proxy_protocol" false $server.config }}{{ $_ := set $redirect "config" (dict "proxy_protocol" true) }}{{ end }}
{{- $_ := set $server "ports" (append $server.ports $redirect) }}
{{- end }}
{{- end }}

{{/* A proxy reuses its connections for any host, so agents get a route to their own port. */}}
{{- define "piko.completeRoutes" -}}
{{- $domain := .Values.domain }}
{{- $wildcard := printf "*.%s" $domain }}
{{- $_ := set .Values.server "publicUrl" (default (printf "https://%s" $wildcard) .Values.server.publicUrl) }}
{{- range $kind, $key := dict "ingress" "hosts" "gateway" "hostnames" }}
{{- $routes := get $.Values $kind }}
{{- $_ := set $routes.proxy $key (prepend (without (get $routes.proxy $key) "*.piko.example.com" $wildcard $domain) $wildcard) }}
{{- if not $routes.upstream.enabled }}{{ $_ := set $routes "upstream" (deepCopy $routes.proxy) }}{{ end }}
{{- $_ := set $routes.upstream $key (list $domain) }}
{{- end }}
{{- $_ := set .Values.gateway.upstream "kind" "HTTPRoute" }}
{{- end }}

{{/* The CA, login providers and tenants' key sets use HTTPS. */}}
{{- define "piko.completeEgress" -}}
{{- $authority := (urlParse (default "" .Values.acme.directory)).host }}
{{- $ports := list }}
{{- range uniq (list 443 (regexFind ":[0-9]+$" $authority | trimPrefix ":" | default 443 | int)) }}
{{- $ports = append $ports (dict "port" . "protocol" "TCP") }}
{{- end }}
{{- $egress := .Values.networkPolicy.egress }}
{{- $_ := set $egress "rules" (append $egress.rules (dict "ports" $ports)) }}
{{- end }}

{{/* Sees the values as the user gave them. */}}
{{- define "piko.checkDomain" -}}
{{- $values := .Values }}
{{- $config := $values.server.config }}
{{- range $key := list "directory" "email" "caSecretName" }}
{{- if and (get $values.acme $key) (not $values.acme.acceptTerms) }}
{{- fail (printf "acme.%s has no effect without acme.acceptTerms" $key) }}
{{- end }}
{{- end }}
{{- if not $values.domain }}
{{- if $values.acme.acceptTerms }}{{ fail "acme.acceptTerms needs domain" }}{{ end }}
{{- if $values.restore }}{{ fail "restore needs domain: set it to the domain of the backup" }}{{ end }}
{{- else }}
{{- if eq (toString $values.state.persistent) "false" }}
{{- fail "state.persistent can't be false with domain, because the volumes store users and certificates" }}
{{- end }}
{{- if not $values.gossip.auth }}{{ fail "gossip.auth can't be false with domain, because strangers could join the cluster" }}{{ end }}
{{- if and $values.gossip.existingSecret (not $values.gossip.recordsKey) }}
{{- fail "gossip.recordsKey is needed with domain and gossip.existingSecret: add a second random key to that Secret, and name it" }}
{{- end }}
{{- $names := dict "server.agentHost" $values.server.agentHost "server.config.server.domain" (dig "server" "domain" "" $config) }}
{{- range $key, $name := set $names "server.config.upstream.host" (dig "upstream" "host" "" $config) }}
{{- if and $name (ne $name $values.domain) }}{{ fail (printf "%s differs from domain: remove it" $key) }}{{ end }}
{{- end }}
{{- with $values.server.publicUrl }}
{{- if not (regexMatch (printf "^https://[*][.]%s(:[0-9]+)?$" (regexQuoteMeta $values.domain)) .) }}
{{- fail (printf "server.publicUrl must be https://*.%s, with an optional port: correct or remove it" $values.domain) }}
{{- end }}
{{- end }}
{{- if eq $values.tls.nodes.serverName $values.domain }}{{ fail "tls.nodes.serverName equals domain, which is for agents: remove it" }}{{ end }}
{{- if hasKey (default dict $config.proxy) "ports" }}{{ fail "server.config.proxy.ports would not be published: use server.ports" }}{{ end }}
{{- if hasKey (default dict $config.acme) "accept_terms" }}{{ fail "server.config.acme.accept_terms: with domain, use acme.acceptTerms" }}{{ end }}
{{- if include "piko.isBehindProxy" . }}
{{- $unused := dict "acme.acceptTerms" $values.acme.acceptTerms "server.agentHost" $values.server.agentHost "server.config.acme" $config.acme }}
{{- range $port := list "proxy" "upstream" "nodes" }}
{{- range $key, $value := get $values.tls $port }}{{ $_ := set $unused (printf "tls.%s.%s" $port $key) $value }}{{ end }}
{{- end }}
{{- range $key, $value := $unused }}
{{- if $value }}{{ fail (printf "%s does not work with domain behind an Ingress or a Gateway, which terminates TLS: remove it" $key) }}{{ end }}
{{- end }}
{{- if not $config.trusted_proxies }}
{{- fail "server.config.trusted_proxies is needed with domain behind an Ingress or a Gateway: list its addresses, such as the pods' range" }}
{{- end }}
{{- if and $values.gateway.upstream.enabled (ne $values.gateway.upstream.kind "HTTPRoute") }}
{{- fail "gateway.upstream.kind must be HTTPRoute with domain, because the Gateway terminates TLS for agents too" }}
{{- end }}
{{- if and (has $values.service.proxy.type (list "NodePort" "LoadBalancer")) (not $values.server.ports) }}
{{- fail "service.proxy.type publishes only server.ports with domain behind an Ingress or a Gateway, and there are none: remove it" }}
{{- end }}
{{- if ne $values.service.upstream.type "ClusterIP" }}
{{- fail "service.upstream.type must be ClusterIP with domain behind an Ingress or a Gateway, because that port has no TLS" }}
{{- end }}
{{- else }}
{{- if not (or $values.acme.acceptTerms $values.tls.proxy.secretName) }}
{{- fail "domain needs certificates: set acme.acceptTerms=true for Let's Encrypt, or tls.proxy.secretName, or enable ingress.proxy or gateway.proxy" }}
{{- end }}
{{- range $kind := list "ingress" "gateway" }}
{{- if (get $values $kind).upstream.enabled }}{{ fail (printf "%s.upstream.enabled needs %s.proxy.enabled with domain" $kind $kind) }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Adds the domain's keys to .config. */}}
{{- define "piko.configureDomain" -}}
{{- $_ := set .config.server "domain" .values.domain }}
{{- /* Even an empty list keeps piko server apply from opening ports that no Service publishes. */}}
{{- $_ := set .config.proxy "ports" (default list .config.proxy.ports) }}
{{- if .values.acme.acceptTerms }}
{{- $acme := dict "accept_terms" true }}
{{- with .values.acme.directory }}{{ $_ := set $acme "directory" . }}{{ end }}
{{- with .values.acme.email }}{{ $_ := set $acme "email" . }}{{ end }}
{{- if .values.acme.caSecretName }}{{ $_ := set $acme "root_cas" "/etc/piko-secrets/tls/acme-ca/ca.crt" }}{{ end }}
{{- $_ := set .config "acme" $acme }}
{{- end }}
{{- end }}

{{- define "piko.domainNotes" -}}
{{- $name := include "piko.fullname" . }}
{{- $kubectl := printf "kubectl -n %s" .Release.Namespace }}
{{- if .Values.restore }}

The pods of a new release wait for your backup:

  {{ $kubectl }} wait pod/{{ $name }}-0 --timeout 5m --for=jsonpath='{.status.initContainerStatuses[0].state.running}'
  {{ $kubectl }} exec -i {{ $name }}-0 -c restore -- piko server restore - < piko.backup
{{- end }}

Wait for the pods, and find the public address:

  {{ $kubectl }} rollout status statefulset/{{ $name }}
{{- if .Values.gateway.proxy.enabled }}
{{- range .Values.gateway.proxy.parentRefs }}
  kubectl -n {{ default $.Release.Namespace .namespace }} get gateway {{ .name }}
{{- end }}
{{- else }}
  {{ $kubectl }} get {{ ternary "ingress" "service" .Values.ingress.proxy.enabled }} {{ $name }}-proxy
{{- end }}

If the address stays pending or is private, as on k3s or EKS, see Platforms in docs/guides/kubernetes.md.

Add these DNS records. If the address is a host name, use CNAME instead of A.

  {{ .Values.domain }}.    A  ADDRESS
  *.{{ .Values.domain }}.  A  ADDRESS
{{- if .Values.acme.acceptTerms }}

Certificates follow once the records exist. To skip the wait for the next attempt:

  {{ $kubectl }} exec {{ $name }}-0 -- piko server certificates --retry
{{- end }}

Invite a user:

  {{ $kubectl }} exec {{ $name }}-0 -- piko users invite ada

Get a link to the web UI, and make it work on this machine:

  {{ $kubectl }} exec {{ $name }}-0 -- piko server ui
  {{ $kubectl }} port-forward {{ $name }}-0 {{ .Values.server.adminPort }}
{{- end }}
