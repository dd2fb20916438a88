{{/* Rejects values with which the cluster would not start, lose its majority, or be left open. */}}
{{- define "raftkv.checkValues" -}}
{{- $names := dict "replicaCount" "replicas" }}
{{- $names = merge $names (dict "persistence" "storage" "extraEnvVars" "extraEnv") }}
{{- $names = merge $names (dict "extraArgs" "options" "pdb" "disruptionBudget") }}
{{- range $other, $own := set $names "podDisruptionBudget" "disruptionBudget" }}
  {{- if hasKey $.Values $other }}
    {{- fail (printf "this chart has no value %s: use %s" $other $own) }}
  {{- end }}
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
{{- if not (or .Values.updater.enabled .Values.peerSecret.existingSecret) }}
  {{- fail "without the updater, nothing creates the peer secret; set peerSecret.existingSecret" }}
{{- end }}
{{- $least := include "raftkv.stopSeconds" . | int }}
{{- $period := .Values.terminationGracePeriodSeconds | default $least | int }}
{{- if lt $period $least }}
  {{- $advice := printf "a member needs %d; lower options.shutdown-grace or shutdown-delay" $least }}
  {{- fail (printf "terminationGracePeriodSeconds is %d, but %s" $period $advice) }}
{{- end }}
{{- if not (or .Values.auth.allowUnauthenticated (include "raftkv.authenticatesClients" .)) }}
  {{- fail (cat
    "anyone who reaches this cluster could read and write all keys;"
    "set auth.existingSecret to a secret with a password for root,"
    "or require client certificates with tls.existingSecret and tls.clientCertAuth,"
    "or accept that with auth.allowUnauthenticated=true"
  ) }}
{{- end }}
{{- end }}

{{/*
Not empty if clients need a password or a certificate. It reads the variables that a member gets,
because `options` and `extraEnv` can replace what `auth` and `tls` set.
*/}}
{{- define "raftkv.authenticatesClients" -}}
{{- $variables := include "raftkv.variables" . | fromYaml }}
{{- range .Values.extraEnv }}
  {{- $_ := set $variables .name . }}
{{- end }}
{{- $password := get $variables "RAFTKV_INITIAL_ROOT_PASSWORD_FILE" | default dict }}
{{- $usesTls := dig "RAFTKV_LISTEN_CLIENT_URLS" "value" "" $variables | contains "https://" }}
{{- $checksCertificates := dig "RAFTKV_CLIENT_CERT_AUTH" "value" "" $variables | toString | eq "true" }}
{{- if or $password.value $password.valueFrom (and $usesTls $checksCertificates) }}true{{ end }}
{{- end }}
