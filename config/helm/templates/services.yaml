{{- if .Values.enabled }}
{{- $service := .Values.service }}
# For clients: the members that are ready.
apiVersion: v1
kind: Service
{{ include "raftkv.metadata" (dict "root" . "labels" $service.labels "annotations" $service.annotations) }}
spec:
  {{- $fields := omit $service "port" "nodePort" "labels" "annotations" "headless" }}
  {{- include "raftkv.unlessEmpty" $fields | indent 2 }}
  selector: {{- include "raftkv.selector" . | nindent 4 }}
  ports:
    - name: client
      port: {{ $service.port }}
      targetPort: 2379
      {{- include "raftkv.unlessEmpty" (pick $service "nodePort") | indent 6 }}
---
# For discovery. It includes pods that are not ready, because members must find each other before
# they can become ready.
apiVersion: v1
kind: Service
{{ include "raftkv.metadata" (dict "root" . "suffix" "-peers" "annotations" $service.headless.annotations) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "raftkv.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
{{- end }}
