{{- if .Values.enabled }}
{{- range .Values.extraDeploy }}
---
{{ tpl (toYaml .) $ }}
{{- end }}
{{- end }}
