{{- if .Values.enabled }}
{{- $monitoring := .Values.monitoring }}
{{- $metadata := include "raftkv.metadata" (dict "root" . "labels" $monitoring.labels) }}
{{- if $monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ $metadata }}
spec:
  selector:
    matchLabels: {{- include "raftkv.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # The alerts and the dashboard select job="raftkv".
      relabelings:
        - { action: replace, targetLabel: job, replacement: raftkv }
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ $metadata }}
spec: {{- $monitoring.alerts | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
{{ include "raftkv.metadata" (dict "root" . "suffix" "-dashboard" "labels" (dict "grafana_dashboard" "1")) }}
data:
  raftkv.json: {{ quote $monitoring.dashboard }}
{{- end }}
{{- end }}
