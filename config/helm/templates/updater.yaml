{{- if and .Values.enabled .Values.updater.enabled }}
{{- $name := include "raftkv.fullname" . }}
{{- $metadata := include "raftkv.metadata" (dict "root" . "suffix" "-updater") }}
{{- $selector := include "raftkv.updaterSelector" . | fromYaml }}
{{- $createsSecret := not .Values.peerSecret.existingSecret }}
{{- /* Withhold these secrets. The updater needs only the certificates and the peer secret. */}}
{{- $values := toJson .Values | fromJson }}
{{- range list $values.auth $values.s3 $values.backups.encryption }}
{{- $_ := set . "existingSecret" "" }}
{{- end }}
{{- $restricted := set (omit . "Values") "Values" $values }}
apiVersion: apps/v1
kind: Deployment
{{ $metadata }}
spec:
  replicas: 1
  revisionHistoryLimit: 1
  # The pod becomes ready when all members are up to date.
  progressDeadlineSeconds: 1800
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge dict $selector .Values.podLabels .Values.commonLabels | toYaml | nindent 8 }}
      {{- $scripts := dict "checksum/scripts" ((.Files.Glob "scripts/*").AsConfig | sha256sum) }}
      annotations: {{- merge $scripts .Values.updater.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}-updater
      {{- with (tpl (toYaml .Values.affinity) . | fromYaml).nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - name: updater
          command: [node, /run/raftkv/scripts/updater.mjs]
          ports:
            - { name: progress, containerPort: 2382 }
          readinessProbe:
            httpGet: { path: /, port: progress }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1
          resources: {{- toYaml .Values.updater.resources | nindent 12 }}
          {{- include "raftkv.container" $restricted | nindent 10 }}
            - { name: UPDATER_NAMESPACE, value: {{ include "raftkv.namespace" . | quote }} }
            - { name: UPDATER_STATEFULSET, value: {{ quote $name }} }
            - { name: UPDATER_CHECKSUM, value: {{ include "raftkv.checksum" . | quote }} }
            {{- if $createsSecret }}
            - { name: UPDATER_PEER_SECRET, value: {{ $name }}-peer }
            {{- end }}
      {{- include "raftkv.pod" $restricted | nindent 6 }}
        - { name: data, emptyDir: {} }
        - { name: backups, emptyDir: {} }
        {{- if $createsSecret }}
        - { name: peer-secret, emptyDir: { medium: Memory } }
        {{- else }}
        {{- include "raftkv.peerSecretVolume" . | nindent 8 }}
        {{- end }}
---
apiVersion: v1
kind: ServiceAccount
{{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ $metadata }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ quote $name }}]
    verbs: [get]
  {{- /* resourceNames has no wildcards, so list spare names in case `kubectl scale` adds pods. */}}
  {{- $pods := list }}
  {{- range until (max 100 .Values.replicas | int) }}
  {{- $pods = append $pods (printf "%s-%d" $name .) }}
  {{- end }}
  - apiGroups: ['']
    resources: [pods]
    resourceNames: {{ toJson $pods }}
    verbs: [get, delete]
  - apiGroups: ['']
    resources: [pods/eviction]
    resourceNames: {{ toJson $pods }}
    verbs: [create]
  {{- if $createsSecret }}
  - apiGroups: ['']
    resources: [secrets]
    resourceNames: [{{ $name }}-peer]
    verbs: [get, update]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-updater }
subjects:
  - kind: ServiceAccount
    name: {{ $name }}-updater
    namespace: {{ include "raftkv.namespace" . | quote }}
{{- if $createsSecret }}
---
# The updater adds the key `secret`. If the template generated it, the value would change each time
# the chart is rendered.
apiVersion: v1
kind: Secret
{{ include "raftkv.metadata" (dict "root" . "suffix" "-peer") }}
{{- end }}
{{- end }}
