{{- if .Values.enabled }}
apiVersion: v1
kind: ConfigMap
{{ include "raftkv.metadata" (dict "root" . "suffix" "-scripts") }}
data: {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
{{- end }}
