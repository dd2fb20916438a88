{{- if .Values.enabled }}
{{- include "raftkv.checkValues" . }}
{{- $backups := .Values.backups }}
{{- $hasBackupClaims := and $backups.enabled (not $backups.url) (not $backups.existingClaim) }}
{{- $checksum := dict "raftkv/checksum" (include "raftkv.checksum" .) }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "raftkv.metadata" (dict "root" . "annotations" $checksum) }}
spec:
  serviceName: {{ include "raftkv.fullname" . }}-peers
  replicas: {{ .Values.replicas }}
  # Starts all pods at once, because no member becomes ready alone.
  podManagementPolicy: Parallel
  updateStrategy: {{- toYaml .Values.updateStrategy | nindent 4 }}
  selector:
    matchLabels: {{- include "raftkv.selector" . | nindent 6 }}
  template: {{- include "raftkv.member" . | nindent 4 }}
  {{- if or .Values.storage.enabled $hasBackupClaims }}
  volumeClaimTemplates:
    {{- if .Values.storage.enabled }}
    {{- include "raftkv.claim" (dict "name" "data" "of" .Values.storage "global" .Values.global) | nindent 4 }}
    {{- end }}
    {{- if $hasBackupClaims }}
    {{- include "raftkv.claim" (dict "name" "backups" "of" $backups "global" .Values.global) | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
