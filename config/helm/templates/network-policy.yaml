{{- $policy := tpl (toYaml .Values.networkPolicy) . | fromYaml }}
{{- if and .Values.enabled $policy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "raftkv.metadata" (dict "root" .) }}
spec:
  podSelector:
    matchLabels: {{- include "raftkv.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 2379 }, { port: 2380 }]
      from:
        - podSelector:
            matchLabels: {{- include "raftkv.selector" . | nindent 14 }}
    {{- /* A rule whose `from` is empty admits everybody. */}}
    {{- if $policy.allowExternal }}
    - ports: [{ port: 2379 }]
    {{- else if $policy.clients }}
    - ports: [{ port: 2379 }]
      from: {{- toYaml $policy.clients | nindent 8 }}
    {{- end }}
    - ports: [{ port: 2381 }]
      {{- with $policy.metrics }}
      from:
        {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels: {{- include "raftkv.updaterSelector" $ | nindent 14 }}
      {{- end }}
    {{- with $policy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- if .Values.updater.enabled }}
---
# Only the updater's own node can connect to the updater. The updater cannot connect to the members'
# client or peer ports.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "raftkv.metadata" (dict "root" . "suffix" "-updater") }}
spec:
  podSelector:
    matchLabels: {{- include "raftkv.updaterSelector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress:
    - ports: [{ port: 2381 }]
      to:
        - podSelector:
            matchLabels: {{- include "raftkv.selector" . | nindent 14 }}
    - ports:
        - { port: 53, protocol: UDP }
        - { port: 53 }
        {{- range $policy.updaterPorts }}
        - { port: {{ . }} }
        {{- end }}
{{- end }}
{{- end }}
