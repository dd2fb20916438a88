{{- $account := .Values.serviceAccount }}
{{- $name := include "raftkv.serviceAccountName" . }}
{{- if and .Values.enabled $account.create }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "raftkv.metadata" (dict "root" . "name" $name "annotations" $account.annotations) }}
automountServiceAccountToken: {{ $account.automountServiceAccountToken }}
{{- end }}
{{- if and .Values.enabled (eq .Values.zone.from "node") }}
{{- $role := printf "%s:%s" (include "raftkv.namespace" .) (include "raftkv.fullname" .) }}
{{- $metadata := include "raftkv.metadata" (dict "root" . "name" $role "isClusterWide" true) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
{{ $metadata }}
rules:
  - { apiGroups: [''], resources: [nodes], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }} }
subjects:
  - kind: ServiceAccount
    name: {{ quote $name }}
    namespace: {{ include "raftkv.namespace" . | quote }}
{{- end }}
