{{/* Names, labels, and the server's configuration. */}}

{{- define "piko.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* At most 40 characters: names of pods, which are labels, and "-upstream" and the like are made of it. */}}
{{- define "piko.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" }}
{{- else }}
{{- $name := default .Chart.Name .Values.nameOverride }}
{{- if contains $name .Release.Name }}
{{- .Release.Name | trunc 40 | trimSuffix "-" }}
{{- else }}
{{- printf "%s-%s" .Release.Name $name | trunc 40 | trimSuffix "-" }}
{{- end }}
{{- end }}
{{- end }}

{{- define "piko.headless" -}}
{{ include "piko.fullname" . }}-headless
{{- end }}

{{- define "piko.serviceAccountName" -}}
{{- if .Values.serviceAccount.create }}
{{- default (include "piko.fullname" .) .Values.serviceAccount.name }}
{{- else }}
{{- default "default" .Values.serviceAccount.name }}
{{- end }}
{{- end }}

{{- define "piko.selectorLabels" -}}
app.kubernetes.io/name: {{ include "piko.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "piko.labels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{ include "piko.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "piko.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ .Values.image.repository }}:{{ default .Chart.AppVersion .Values.image.tag }}
{{- end }}
{{- end }}

{{- define "piko.gossipSecret" -}}
{{- default (printf "%s-gossip" (include "piko.fullname" .)) .Values.gossip.existingSecret }}
{{- end }}

{{/* What can't be right is refused here, where a schema can't see it. */}}
{{- define "piko.check" -}}
{{- if not .Values.image.repository }}
{{- fail "image.repository is needed: build an image (docs/containers.md) and name it there" }}
{{- end }}
{{- if lt (int .Values.terminationGracePeriodSeconds) (add 10 (int .Values.server.shutdownDelay) | int) }}
{{- fail "terminationGracePeriodSeconds must be at least 10 more than server.shutdownDelay" }}
{{- end }}
{{- $ports := list .Values.server.proxyPort .Values.server.upstreamPort .Values.server.adminPort .Values.server.gossipPort }}
{{- if ne (len (uniq $ports)) 4 }}
{{- fail "server.proxyPort, upstreamPort, adminPort and gossipPort must differ" }}
{{- end }}
{{- if not (regexMatch "^[a-z]" (include "piko.fullname" .)) }}
{{- fail "the names of Services must start with a letter: choose another release name, or set fullnameOverride" }}
{{- end }}
{{- range $port := list "proxy" "upstream" }}
{{- $service := index $.Values.service $port }}
{{- if and (eq $service.type "ClusterIP") (or $service.nodePort $service.externalTrafficPolicy) }}
{{- fail (printf "service.%s: nodePort and externalTrafficPolicy need the type NodePort or LoadBalancer" $port) }}
{{- end }}
{{- if and (ne $service.type "LoadBalancer") (or $service.loadBalancerClass $service.loadBalancerSourceRanges) }}
{{- fail (printf "service.%s: loadBalancerClass and loadBalancerSourceRanges need the type LoadBalancer" $port) }}
{{- end }}
{{- end }}
{{- if and .Values.server.agentHost .Values.networkPolicy.upstreamFrom }}
{{- fail "networkPolicy.upstreamFrom has no effect with domain or server.agentHost, because agents use the proxy port: use networkPolicy.proxyFrom" }}
{{- end }}
{{- include "piko.checkPorts" . }}
{{- if and .Values.tls.proxy.secretName (not .Values.tls.nodes.serverName) }}
{{- fail "tls.nodes.serverName is needed with tls.proxy.secretName: nodes speak TLS to each other's proxy ports, and check this name" }}
{{- end }}
{{- range $port := list "proxy" "upstream" }}
{{- $tls := index $.Values.tls $port }}
{{- if and $tls.clientCaSecretName (not $tls.secretName) }}
{{- fail (printf "tls.%s.clientCaSecretName needs tls.%s.secretName" $port $port) }}
{{- end }}
{{- end }}
{{- if and .Values.tls.proxy.clientCaSecretName (not .Values.tls.nodes.secretName) }}
{{- fail "tls.nodes.secretName is needed with tls.proxy.clientCaSecretName: other nodes need a certificate, too" }}
{{- end }}
{{- range $port := list "proxy" "upstream" "admin" }}
{{- $auth := index $.Values.auth $port }}
{{- $keys := compact (list $auth.hmacSecretKey $auth.rsaPublicKey $auth.ecdsaPublicKey $auth.jwks) }}
{{- if and $keys (not $auth.secretName) }}
{{- fail (printf "auth.%s names keys, but no secretName that they are in" $port) }}
{{- end }}
{{- if and $auth.secretName (not $keys) }}
{{- fail (printf "auth.%s.secretName names none of its keys, so the port would be open: set hmacSecretKey, rsaPublicKey, ecdsaPublicKey or jwks" $port) }}
{{- end }}
{{- if and $auth.jwks $auth.jwksEndpoint }}
{{- fail (printf "auth.%s has both jwks and jwksEndpoint" $port) }}
{{- end }}
{{- if and (or $auth.audience $auth.issuer $auth.requireEndpoints) (not $keys) (not $auth.jwksEndpoint) }}
{{- fail (printf "auth.%s says what tokens must be, but has no key: the port would be open" $port) }}
{{- end }}
{{- end }}
{{- if and (not .Values.gossip.existingSecret) (ne (join "," .Values.gossip.secretKeys) "gossip-key") }}
{{- fail "gossip.secretKeys needs gossip.existingSecret: the Secret that the chart makes has one key, gossip-key" }}
{{- end }}
{{- range $port := list "proxy" "upstream" }}
{{- if and (index $.Values.gateway $port).enabled (not (index $.Values.gateway $port).parentRefs) }}
{{- fail (printf "gateway.%s.parentRefs must name a Gateway" $port) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "piko.checkPorts" -}}
{{- $server := .Values.server }}
{{- $numbers := list (int $server.proxyPort) (int $server.upstreamPort) (int $server.adminPort) (int $server.gossipPort) }}
{{- $published := list (int .Values.service.proxy.port) }}
{{- $names := list "proxy" }}
{{- $udpNumbers := list (int $server.gossipPort) }}
{{- $udpPublished := list }}
{{- range $server.ports }}
{{- if eq (empty .endpointId) (empty .route) }}
{{- fail (printf "server.ports: %s needs either endpointId or route" .name) }}
{{- end }}
{{- if and .lastPort (or (ne (toString .route) "agents") (lt (int .lastPort) (int .port)) (ge (sub (int .lastPort) (int .port)) 1000)) }}
{{- fail (printf "server.ports: lastPort of %s needs route: agents, and a range of 1 to 1000 ports" .name) }}
{{- end }}
{{- if and .servicePort (eq (toString .route) "agents") }}
{{- fail (printf "server.ports: %s can't have a servicePort, because the server tells agents the number in port" .name) }}
{{- end }}
{{- $range := untilStep (int .port) (int (add1 (default .port .lastPort))) 1 }}
{{- $outside := ternary (list (int .servicePort)) $range (not (empty .servicePort)) }}
{{- if eq (toString .protocol) "UDP" }}
{{- if has .route (list "sni" "redirect") }}
{{- fail (printf "server.ports: %s is a UDP port, and needs endpointId or route: agents" .name) }}
{{- end }}
{{- $udpNumbers = concat $udpNumbers $range }}
{{- $udpPublished = concat $udpPublished $outside }}
{{- else }}
{{- $numbers = concat $numbers $range }}
{{- $published = concat $published $outside }}
{{- end }}
{{- $names = append $names .name }}
{{- end }}
{{- range list $numbers $published $udpNumbers $udpPublished $names }}
{{- if ne (len (uniq .)) (len .) }}
{{- fail "server.ports: a name, a port or a servicePort is used twice" }}
{{- end }}
{{- end }}
{{- end }}

{{/* The keys of one port's auth. */}}
{{- define "piko.auth" -}}
{{- $folder := printf "/etc/piko-secrets/auth/%s" .port }}
{{- $auth := dict }}
{{- with .auth.hmacSecretKey }}{{ $_ := set $auth "hmac_secret_key_file" (printf "%s/%s" $folder .) }}{{ end }}
{{- with .auth.rsaPublicKey }}{{ $_ := set $auth "rsa_public_key_file" (printf "%s/%s" $folder .) }}{{ end }}
{{- with .auth.ecdsaPublicKey }}{{ $_ := set $auth "ecdsa_public_key_file" (printf "%s/%s" $folder .) }}{{ end }}
{{- with .auth.jwks }}{{ $_ := set $auth "jwks" (dict "endpoint" (printf "file://%s/%s" $folder .)) }}{{ end }}
{{- with .auth.jwksEndpoint }}{{ $_ := set $auth "jwks" (dict "endpoint" .) }}{{ end }}
{{- with .auth.audience }}{{ $_ := set $auth "audience" . }}{{ end }}
{{- with .auth.issuer }}{{ $_ := set $auth "issuer" . }}{{ end }}
{{- if .auth.requireEndpoints }}{{ $_ := set $auth "require_endpoints" true }}{{ end }}
{{- if and $auth (eq .port "proxy") (kindIs "bool" .auth.requireEndpoints) }}{{ $_ := set $auth "require_endpoints" .auth.requireEndpoints }}{{ end }}
{{- toYaml $auth }}
{{- end }}

{{/* A pod that starts without require_endpoints assumes true, which would lock out today's tokens. */}}
{{- define "piko.checkIssuer" -}}
{{- $hasIssuer := or .rsa_public_key .rsa_public_key_file .ecdsa_public_key .ecdsa_public_key_file .jwks .issuer }}
{{- if and $hasIssuer (not (hasKey . "require_endpoints")) }}
{{- fail "auth.proxy.requireEndpoints is missing, and every token of that issuer would open every private endpoint: write true, or false to allow that. To check the tokens of an API's customers, use jwt in server.config.rules" }}
{{- end }}
{{- end }}

{{/* server.yaml: what the chart knows, and server.config over it. */}}
{{- define "piko.config" -}}
{{- $values := .Values }}
{{- $config := dict }}
{{- range $port := list "proxy" "upstream" "admin" }}
{{- $keys := dict "bind_addr" (printf ":%d" (int (index $values.server (printf "%sPort" $port)))) }}
{{- $auth := include "piko.auth" (dict "port" $port "auth" (index $values.auth $port)) | fromYaml }}
{{- if $auth }}{{ $_ := set $keys "auth" $auth }}{{ end }}
{{- $given := index $values.tls $port }}
{{- $tls := dict }}
{{- if $given.secretName }}
{{- $_ := set $tls "cert" (printf "/etc/piko-secrets/tls/%s/tls.crt" $port) }}
{{- $_ := set $tls "key" (printf "/etc/piko-secrets/tls/%s/tls.key" $port) }}
{{- end }}
{{- if $given.clientCaSecretName }}{{ $_ := set $tls "client_cas" (printf "/etc/piko-secrets/tls/%s-clients/ca.crt" $port) }}{{ end }}
{{- if eq $port "proxy" }}
{{- $client := dict }}
{{- with $values.tls.nodes.serverName }}{{ $_ := set $client "server_name" . }}{{ end }}
{{- if $values.tls.nodes.caSecretName }}{{ $_ := set $client "root_cas" "/etc/piko-secrets/tls/nodes-ca/ca.crt" }}{{ end }}
{{- if $values.tls.nodes.secretName }}
{{- $_ := set $client "cert" "/etc/piko-secrets/tls/nodes/tls.crt" }}
{{- $_ := set $client "key" "/etc/piko-secrets/tls/nodes/tls.key" }}
{{- end }}
{{- if $client }}{{ $_ := set $tls "client" $client }}{{ end }}
{{- end }}
{{- if $tls }}{{ $_ := set $keys "tls" $tls }}{{ end }}
{{- $_ := set $config $port $keys }}
{{- end }}
{{- with $values.server.publicUrl }}{{ $_ := set $config.proxy "public_url" . }}{{ end }}
{{- with $values.server.agentHost }}
{{- $_ := set $config.upstream "host" . }}
{{- $_ := set $config.upstream "bind_addr" $config.proxy.bind_addr }}
{{- end }}
{{- $ports := list }}
{{- range $values.server.ports }}
{{- $port := dict "bind_addr" (printf ":%d" (int .port)) }}
{{- with .lastPort }}{{ $_ := set $port "bind_addr" (printf "%s-%d" $port.bind_addr (int .)) }}{{ end }}
{{- with .endpointId }}{{ $_ := set $port "endpoint_id" . }}{{ end }}
{{- with .protocol }}{{ $_ := set $port "protocol" (lower .) }}{{ end }}
{{- with .route }}{{ $_ := set $port "route" . }}{{ end }}
{{- $ports = append $ports (merge $port (deepCopy (default dict .config))) }}
{{- end }}
{{- with $ports }}{{ $_ := set $config.proxy "ports" . }}{{ end }}
{{- $gossip := dict "bind_addr" (printf ":%d" (int $values.server.gossipPort)) }}
{{- if $values.gossip.auth }}
{{- $files := list }}
{{- range $values.gossip.secretKeys }}{{ $files = append $files (printf "/etc/piko-secrets/gossip/%s" .) }}{{ end }}
{{- $_ := set $gossip "secret_key_files" $files }}
{{- end }}
{{- $cluster := dict "node_id" "${POD_NAME}" "id" (printf "%s/%s" .Release.Namespace (include "piko.fullname" .)) "join" (list (include "piko.headless" .)) "gossip" $gossip }}
{{- $_ := set $config "cluster" $cluster }}
{{- $_ := set $config "log" (dict "level" $values.server.logLevel) }}
{{- $_ := set $config "shutdown_delay" (printf "%ds" (int $values.server.shutdownDelay)) }}
{{- $_ := set $config "grace_period" (printf "%ds" (sub (int $values.terminationGracePeriodSeconds) (add 5 (int $values.server.shutdownDelay)))) }}
{{- $_ := set $config "server" (dict "workers" (int $values.server.workers) "control_socket" "/run/piko/server.sock" "io_backend" $values.server.ioBackend "state_dir" "/var/lib/piko") }}
{{- if $values.domain }}{{ include "piko.configureDomain" (dict "config" $config "values" $values) }}{{ end }}
{{- $config = mergeOverwrite $config (deepCopy $values.server.config) }}
{{- if $values.domain }}{{ include "piko.checkIssuer" (default dict $config.proxy.auth) }}{{ end }}
{{- include "piko.checkAllowLists" (dict "path" "" "value" $config) }}
{{- include "piko.checkAgentAccess" (dict "config" $config "values" $values) }}
{{- include "piko.yaml" $config | trim }}
{{- end }}

{{/* The server would close a port whose allow list is empty, and leaving the list out would open the port to everyone. */}}
{{- define "piko.checkAllowLists" -}}
{{- $path := .path }}
{{- if and (regexMatch "(access[.]allow|[.]allow_ip)$" $path) (empty .value) }}
{{- fail (printf "%s is an empty allow list; add an address, or delete the key to admit everyone" (trimPrefix "." $path)) }}
{{- else if or (kindIs "map" .value) (kindIs "slice" .value) }}
{{- range $key, $value := .value }}
{{- include "piko.checkAllowLists" (dict "path" (printf "%s.%v" $path $key) "value" $value) }}
{{- end }}
{{- end }}
{{- end }}

{{/* A map as the server reads it. Not by toYaml, which folds long texts over several lines and writes large numbers as 1e+06. */}}
{{- define "piko.yaml" -}}
{{- range $key, $value := . }}
{{- if and (kindIs "map" $value) $value }}
{{ $key }}:
{{- include "piko.yaml" $value | trim | nindent 2 }}
{{- else }}
{{ $key }}: {{ toRawJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* A probe: an httpGet at the admin port, with the given values over it. A handler among them takes its place. */}}
{{- define "piko.probe" -}}
{{- $probe := dict "httpGet" (dict "path" .path "port" "admin" "scheme" (ternary "HTTPS" "HTTP" (ne .values.tls.admin.secretName ""))) }}
{{- if or .given.exec .given.tcpSocket .given.grpc .given.httpGet }}{{ $probe = dict }}{{ end }}
{{- toYaml (mergeOverwrite $probe (deepCopy .given)) }}
{{- end }}

{{/* Secrets with certificates: the folder below /etc/piko-secrets/tls that each is mounted at, and its name. */}}
{{- define "piko.tlsVolumes" -}}
{{- $volumes := list }}
{{- range $port := list "proxy" "upstream" "admin" "nodes" }}
{{- with (index $.Values.tls $port).secretName }}{{ $volumes = append $volumes (dict "name" $port "secret" .) }}{{ end }}
{{- end }}
{{- range $port := list "proxy" "upstream" }}
{{- with (index $.Values.tls $port).clientCaSecretName }}{{ $volumes = append $volumes (dict "name" (printf "%s-clients" $port) "secret" .) }}{{ end }}
{{- end }}
{{- with .Values.tls.nodes.caSecretName }}{{ $volumes = append $volumes (dict "name" "nodes-ca" "secret" .) }}{{ end }}
{{- with .Values.acme.caSecretName }}{{ $volumes = append $volumes (dict "name" "acme-ca" "secret" .) }}{{ end }}
{{- toYaml $volumes }}
{{- end }}
