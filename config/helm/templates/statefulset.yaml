{{- include "raftkv.checkValues" . }}
{{- $name := include "raftkv.name" . }}
{{- $backups := .Values.backups }}
{{- $hasBackupVolume := and $backups.enabled (not $backups.url) }}
{{- $hasBackupClaims := and $hasBackupVolume (not $backups.existingClaim) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "raftkv.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # Starts all pods at once, because no member becomes ready alone. An update still replaces one
  # pod after the other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "raftkv.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "raftkv.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "2381" }}
      annotations: {{- mergeOverwrite $scrape .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      # Otherwise Kubernetes sets RAFTKV_PORT and similar variables, which are not options.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- range list "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
      {{- if get $.Values . }}
      {{- pick $.Values . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "raftkv.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "raftkv.selector" . | nindent 20 }}
          {{- end }}
      containers:
        - name: raftkv
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [raftkv, server]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            {{- with .Values.s3.existingSecret }}
            {{- range $key := list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
            - name: {{ $key }}
              valueFrom:
                secretKeyRef: { name: {{ quote $.Values.s3.existingSecret }}, key: {{ $key }} }
            {{- end }}
            - { name: AWS_REGION, value: {{ quote $.Values.s3.region }} }
            - { name: AWS_ENDPOINT_URL, value: {{ quote $.Values.s3.endpoint }} }
            {{- end }}
            {{- $options := include "raftkv.options" . | fromYaml }}
            {{- range $option, $value := mergeOverwrite $options .Values.options }}
            - name: RAFTKV_{{ $option | upper | replace "-" "_" }}
              {{- /* toJson writes large numbers without an exponent. */}}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
            {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # A member verifies its whole database before it starts, which can take minutes.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          # Needs no majority, so a member is not restarted because other members fail.
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # First succeeds when the member has caught up and has the vote that it is due. Only
          # then does an update stop the next pod.
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/raftkv }
            - { name: tmp, mountPath: /tmp }
            - { name: peer-secret, mountPath: /run/raftkv/peer, readOnly: true }
            {{- if .Values.tls.existingSecret }}
            - { name: tls, mountPath: /run/raftkv/tls, readOnly: true }
            {{- end }}
            {{- if $hasBackupVolume }}
            - { name: backups, mountPath: /backups }
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        - name: peer-secret
          secret:
            secretName: {{ .Values.peerSecret.existingSecret | default (print $name "-peer") }}
            defaultMode: 0440
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: { secretName: {{ quote . }}, defaultMode: 0440 }
        {{- end }}
        {{- if not .Values.storage.enabled }}
        - { name: data, emptyDir: {} }
        {{- end }}
        {{- if and $hasBackupVolume $backups.existingClaim }}
        - name: backups
          persistentVolumeClaim: { claimName: {{ quote $backups.existingClaim }} }
        {{- end }}
  {{- if or .Values.storage.enabled $hasBackupClaims }}
  volumeClaimTemplates:
    {{- if .Values.storage.enabled }}
    {{- include "raftkv.claim" (merge (dict "name" "data") .Values.storage) | nindent 4 }}
    {{- end }}
    {{- if $hasBackupClaims }}
    {{- include "raftkv.claim" (merge (dict "name" "backups") $backups) | nindent 4 }}
    {{- end }}
  {{- end }}
