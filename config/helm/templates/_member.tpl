{{/* The template of the pods of the members. */}}
{{- define "raftkv.member" -}}
{{- $selector := include "raftkv.selector" . | fromYaml }}
{{- $members := dict "labelSelector" (dict "matchLabels" $selector) }}
{{- $backups := .Values.backups }}
{{- $readsNode := eq .Values.zone.from "node" }}
{{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "2381" -}}
metadata:
  labels: {{- merge dict $selector .Values.podLabels .Values.commonLabels | toYaml | nindent 4 }}
  annotations: {{- mergeOverwrite $scrape .Values.podAnnotations | toYaml | nindent 4 }}
spec:
  serviceAccountName: {{ include "raftkv.serviceAccountName" . | quote }}
  automountServiceAccountToken: {{ or $readsNode .Values.serviceAccount.automountServiceAccountToken }}
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default (include "raftkv.stopSeconds" .) }}
  # If a member hangs while exiting, it kills itself. PID 1 cannot do that, so this setting gives
  # the member another PID.
  shareProcessNamespace: true
  {{- $affinity := tpl (toYaml .Values.affinity) . | fromYaml }}
  affinity:
    {{- include "raftkv.unlessEmpty" $affinity | indent 4 }}
    {{- if not $affinity.podAntiAffinity }}
    {{- $term := merge (dict "topologyKey" "kubernetes.io/hostname") $members }}
    podAntiAffinity:
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 8 }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm: {{- toYaml $term | nindent 12 }}
      {{- end }}
    {{- end }}
  {{- with .Values.topologySpreadConstraints }}
  topologySpreadConstraints:
    {{- range . }}
    {{- $constraint := hasKey . "labelSelector" | ternary . (merge dict . $members) }}
    {{- tpl (list $constraint | toYaml) $ | nindent 4 }}
    {{- end }}
  {{- end }}
  {{- with .Values.initContainers }}
  initContainers: {{- tpl (toYaml .) $ | nindent 4 }}
  {{- end }}
  containers:
    - name: raftkv
      {{- if $readsNode }}
      command: [sh, -c, 'RAFTKV_ZONE=`node /run/raftkv/scripts/zone.mjs` exec raftkv server']
      {{- else }}
      command: [raftkv, server]
      {{- end }}
      ports:
        - { name: client, containerPort: 2379 }
        - { name: peer, containerPort: 2380 }
        - { name: metrics, containerPort: 2381 }
      {{- $fields := pick .Values "startupProbe" "livenessProbe" "readinessProbe" "resources" }}
      {{- include "raftkv.unlessEmpty" $fields | indent 6 }}
      {{- include "raftkv.container" . | nindent 6 }}
        {{- if $readsNode }}
        - { name: ZONE_LABEL, value: {{ quote .Values.zone.label }} }
        - name: ZONE_NODE
          valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
        {{- end }}
    {{- with .Values.sidecars }}
    {{- tpl (toYaml .) $ | nindent 4 }}
    {{- end }}
  {{- include "raftkv.pod" . | nindent 2 }}
    {{- include "raftkv.peerSecretVolume" . | nindent 4 }}
    {{- if not .Values.storage.enabled }}
    - { name: data, emptyDir: {} }
    {{- end }}
    {{- if and $backups.enabled (not $backups.url) $backups.existingClaim }}
    - name: backups
      persistentVolumeClaim: { claimName: {{ tpl $backups.existingClaim . | quote }} }
    {{- end }}
{{- end }}

{{/*
A checksum of the pod template and the number of replicas. An updater acts only if the StatefulSet
has the same checksum as the updater itself, so it never rolls out a configuration that it has not
checked.
*/}}
{{- define "raftkv.checksum" -}}
{{ print (include "raftkv.member" .) .Values.replicas | sha256sum }}
{{- end }}
