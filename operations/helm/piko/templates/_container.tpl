{{/* What the server's container shares with the one that restores a backup. */}}

{{- define "piko.environment" -}}
env:
  - name: POD_NAME
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
  - name: POD_IP
    valueFrom:
      fieldRef:
        fieldPath: status.podIP
  {{- /* Variables, because an earlier image would refuse unknown keys and flags. */}}
  {{- with and .Values.gossip.auth (ternary "records-key" .Values.gossip.recordsKey (empty .Values.gossip.existingSecret)) }}
  - name: PIKO_RECORDS_KEY_FILE
    value: {{ printf "/etc/piko-secrets/gossip/%s" . | quote }}
  {{- end }}
  {{- if not .Values.state.persistent }}
  - name: PIKO_STATE_IS_TEMPORARY
    value: "1"
  {{- end }}
  {{- if .Values.restore }}
  - name: PIKO_RESTORE_CONFIG
    value: /etc/piko/server.yaml
  {{- end }}
  {{- with .Values.env }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .Values.envFrom }}
envFrom:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "piko.confinement" -}}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
  seccompProfile:
    {{- toYaml .Values.seccompProfile | nindent 4 }}
# Whole folders and no subPath: only those are renewed when a ConfigMap or Secret changes. Secrets are not below /etc/piko,
# because nothing can be mounted in what is read-only.
volumeMounts:
  - name: config
    mountPath: /etc/piko
    readOnly: true
  - name: run
    mountPath: /run/piko
  - name: tmp
    mountPath: /tmp
  - name: state
    mountPath: /var/lib/piko
  {{- if .Values.gossip.auth }}
  - name: gossip
    mountPath: /etc/piko-secrets/gossip
    readOnly: true
  {{- end }}
  {{- range $port := list "proxy" "upstream" "admin" }}
  {{- if (index $.Values.auth $port).secretName }}
  - name: auth-{{ $port }}
    mountPath: /etc/piko-secrets/auth/{{ $port }}
    readOnly: true
  {{- end }}
  {{- end }}
  {{- range $volume := include "piko.tlsVolumes" . | fromYamlArray }}
  - name: tls-{{ $volume.name }}
    mountPath: /etc/piko-secrets/tls/{{ $volume.name }}
    readOnly: true
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
