{{- $monitoring := .Values.monitoring }}
{{- $labels := mergeOverwrite (include "raftkv.labels" . | fromYaml) $monitoring.labels }}
{{- if $monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "raftkv.name" . }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  # The alerts and the dashboard select job="raftkv".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "raftkv.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "raftkv.name" . }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- $monitoring.alerts | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "raftkv.name" . }}-dashboard
  labels:
    {{- include "raftkv.labels" . | nindent 4 }}
    grafana_dashboard: '1'
data:
  raftkv.json: {{ quote $monitoring.dashboard }}
{{- end }}
