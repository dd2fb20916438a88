{{/* The name of the StatefulSet and of the service for clients. */}}
{{- define "raftkv.name" -}}
{{- if contains "raftkv" .Release.Name -}}
{{ .Release.Name | trunc 52 | trimSuffix "-" }}
{{- else -}}
{{ .Release.Name | trunc 45 | trimSuffix "-" }}-raftkv
{{- end -}}
{{- end }}

{{- define "raftkv.selector" -}}
app.kubernetes.io/name: raftkv
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "raftkv.labels" -}}
{{ include "raftkv.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "raftkv.scheme" -}}
{{ if .Values.tls.existingSecret }}https{{ else }}http{{ end }}
{{- end }}

{{/*
The options of a member, and of commands that run in its pod. None depends on `replicas`, so that
scaling restarts no pod.
*/}}
{{- define "raftkv.options" -}}
{{- $scheme := include "raftkv.scheme" . }}
{{- $peers := printf "%s-peers.%s.svc" (include "raftkv.name" .) .Release.Namespace }}
name: $(POD_NAME)
join: {{ $peers }}:2380
voters: {{ .Values.voters }}
allow-bootstrap: {{ .Values.allowBootstrap }}
leave-on-stop: {{ not .Values.storage.enabled }}
peer-secret-file: /run/raftkv/peer/secret
# A subdirectory, because the root of a volume may contain lost+found.
data-dir: /var/lib/raftkv/data
listen-client-urls: {{ $scheme }}://0.0.0.0:2379
listen-peer-urls: {{ $scheme }}://0.0.0.0:2380
listen-metrics-urls: http://0.0.0.0:2381
advertise-client-urls: {{ $scheme }}://$(POD_NAME).{{ $peers }}:2379
initial-advertise-peer-urls: {{ $scheme }}://$(POD_NAME).{{ $peers }}:2380
endpoints: {{ $scheme }}://$(POD_NAME).{{ $peers }}:2379
{{- if .Values.tls.existingSecret }}
cert-file: /run/raftkv/tls/tls.crt
key-file: /run/raftkv/tls/tls.key
cacert: /run/raftkv/tls/ca.crt
{{- if .Values.tls.clientCertAuth }}
client-cert-auth: true
trusted-ca-file: /run/raftkv/tls/ca.crt
cert: /run/raftkv/tls/tls.crt
key: /run/raftkv/tls/tls.key
{{- end }}
peer-cert-file: /run/raftkv/tls/tls.crt
peer-key-file: /run/raftkv/tls/tls.key
peer-client-cert-auth: true
peer-trusted-ca-file: /run/raftkv/tls/ca.crt
# DNS learns the address of a new pod late. Callers must also know the peer secret.
peer-skip-client-san-verification: true
{{- end }}
{{- if .Values.backups.enabled }}
backup-dir: {{ .Values.backups.url | default "/backups" | quote }}
backup-interval: {{ .Values.backups.interval }}
backup-retention: {{ .Values.backups.retention }}
{{- end }}
{{- with .Values.restoreFrom }}
restore-from: {{ quote . }}
{{- end }}
{{- end }}

{{/* An entry of volumeClaimTemplates, from `name`, `size` and `className`. */}}
{{- define "raftkv.claim" -}}
- metadata:
    name: {{ .name }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .className }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests:
        storage: {{ quote .size }}
{{- end }}

{{/* Rejects values with which the cluster would not start, or would lose its majority. */}}
{{- define "raftkv.checkValues" -}}
{{- if hasKey .Values "allowFounding" }}
  {{- fail "allowFounding was renamed: use allowBootstrap" }}
{{- end }}
{{- $replicas := int .Values.replicas }}
{{- $voters := int .Values.voters }}
{{- $both := printf "replicas is %d and voters is %d" $replicas $voters }}
{{- if and (gt $replicas 0) (lt $replicas $voters) }}
  {{- if .Release.IsInstall }}
    {{- fail (print $both ": a new cluster needs a replica for each voter; lower voters") }}
  {{- else if .Values.storage.enabled }}
    {{- fail (print $both ": members with storage keep their votes; lower voters first") }}
  {{- end }}
{{- end }}
{{- $backups := .Values.backups }}
{{- $usesS3 := or (and $backups.enabled $backups.url) (hasPrefix "s3:" .Values.restoreFrom) }}
{{- if and $usesS3 (not .Values.s3.existingSecret) }}
  {{- fail "an s3:// URL needs keys; set s3.existingSecret" }}
{{- end }}
{{- if and $backups.url (not $backups.enabled) }}
  {{- fail "backups.url is set, but no backups are written; set backups.enabled" }}
{{- end }}
{{- if and (hasPrefix "/" .Values.restoreFrom) (or $backups.url (not $backups.enabled)) }}
  {{- fail "restoreFrom needs the volume /backups; set backups.enabled, without backups.url" }}
{{- end }}
{{- $budget := .Values.disruptionBudget }}
{{- $most := max 1 (div (sub $voters 1) 2) }}
{{- if and $budget.enabled (gt (int64 $budget.maxUnavailable) $most) }}
  {{- $limit := printf "with %d voters, it may be at most %d" $voters $most }}
  {{- fail (printf "disruptionBudget.maxUnavailable is %v: %s" $budget.maxUnavailable $limit) }}
{{- end }}
{{- end }}
