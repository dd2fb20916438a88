{{/* Rejects values with which the cluster would not start, or would lose its majority. */}}
{{- define "raftkv.checkValues" -}}
{{- $running := lookup "apps/v1" "StatefulSet" (include "raftkv.namespace" .) (include "raftkv.fullname" .) }}
{{- $chart := dig "metadata" "labels" "helm.sh/chart" "" $running }}
{{- if regexMatch "^raftkv-(0\\.|1\\.0\\.0-rc\\.[1-3]$)" $chart }}
  {{- fail (printf "this release has the chart %s; upgrade to 1.0.0-rc.4 first (docs/how-to/upgrade.md)" $chart) }}
{{- end }}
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
{{- end }}
