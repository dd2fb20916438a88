# For clients: the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "raftkv.name" . }}
  labels: {{- include "raftkv.labels" . | nindent 4 }}
spec:
  selector: {{- include "raftkv.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379 }
---
# For discovery: all pods, also those that are not ready. Members need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "raftkv.name" . }}-peers
  labels: {{- include "raftkv.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "raftkv.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
