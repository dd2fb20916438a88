{{/* The name of the chart, or its alias in a parent chart. */}}
{{- define "raftkv.name" -}}
{{ .Values.nameOverride | default .Chart.Name | lower | replace "_" "-" | trunc 40 | trimSuffix "-" }}
{{- end }}

{{/* The name of the StatefulSet and of the client service. The limit is 52 characters. */}}
{{- define "raftkv.fullname" -}}
{{- $name := include "raftkv.name" . }}
{{- if .Values.fullnameOverride -}}
{{ .Values.fullnameOverride | trunc 52 | trimSuffix "-" }}
{{- else if contains $name .Release.Name -}}
{{ .Release.Name | trunc 52 | trimSuffix "-" }}
{{- else -}}
{{ .Release.Name | trunc (sub 51 (len $name) | int) | trimSuffix "-" }}-{{ $name }}
{{- end -}}
{{- end }}

{{- define "raftkv.namespace" -}}
{{ .Values.namespaceOverride | default .Release.Namespace }}
{{- end }}

{{/* Selects the pods of the members. */}}
{{- define "raftkv.selector" -}}
app.kubernetes.io/name: {{ include "raftkv.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "raftkv.updaterSelector" -}}
app.kubernetes.io/name: {{ include "raftkv.name" . }}-updater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/*
The `metadata` of an object. The argument is a dict with the chart's context in `root`. Its optional
keys are `name`, `suffix` (appended to the default name), `labels`, `annotations` and
`isClusterWide`.
*/}}
{{- define "raftkv.metadata" -}}
{{- $root := .root }}
{{- $labels := include "raftkv.selector" $root | fromYaml }}
{{- $_ := set $labels "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- $_ := set $labels "app.kubernetes.io/version" $root.Chart.AppVersion }}
{{- $_ := set $labels "helm.sh/chart" (print "raftkv-" $root.Chart.Version | replace "+" "_") -}}
metadata:
  name: {{ .name | default (print (include "raftkv.fullname" $root) (.suffix | default "")) | quote }}
  {{- if not .isClusterWide }}
  namespace: {{ include "raftkv.namespace" $root | quote }}
  {{- end }}
  labels: {{- merge dict (.labels | default dict) $root.Values.commonLabels $labels | toYaml | nindent 4 }}
  {{- with merge dict (.annotations | default dict) $root.Values.commonAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/* The entries of a map that are not empty, as YAML. */}}
{{- define "raftkv.unlessEmpty" -}}
{{- range $key, $value := . }}
{{- if $value }}
{{ dict $key $value | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{- define "raftkv.scheme" -}}
{{ if .Values.tls.existingSecret }}https{{ else }}http{{ end }}
{{- end }}

{{- define "raftkv.serviceAccountName" -}}
{{- $account := .Values.serviceAccount -}}
{{ $account.name | default (ternary (include "raftkv.fullname" .) "default" $account.create) }}
{{- end }}

{{/* How many seconds a member may need to stop: --shutdown-delay, --shutdown-grace and a margin. */}}
{{- define "raftkv.stopSeconds" -}}
{{- $marginSeconds := 20 }}
{{- $options := mergeOverwrite (include "raftkv.options" . | fromYaml) .Values.options }}
{{- $delay := get $options "shutdown-delay" }}
{{- $grace := get $options "shutdown-grace" | toString | default "10s" }}
{{- $units := dict "ms" 0.001 "s" 1 "m" 60 "h" 3600 }}
{{- $seconds := 0 }}
{{- range regexFindAll "[0-9.]+(ms|s|m|h)" (cat $delay $grace) -1 }}
  {{- $seconds = addf $seconds (mulf (regexFind "[0-9.]+" .) (get $units (regexFind "[a-z]+" .))) }}
{{- end -}}
{{ add (ceil $seconds) $marginSeconds }}
{{- end }}

{{/* An entry of volumeClaimTemplates, from `name`, the values in `of`, and `global`. */}}
{{- define "raftkv.claim" -}}
- metadata:
    name: {{ .name }}
    {{- include "raftkv.unlessEmpty" (pick .of "labels" "annotations") | indent 4 }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .of.className | default .global.defaultStorageClass | default .global.storageClass }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests:
        storage: {{ quote .of.size }}
{{- end }}
