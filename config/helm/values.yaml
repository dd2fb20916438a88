# The values of the chart, with their defaults. docs/how-to/kubernetes.md explains how to use them.

# Build the image with the Dockerfile of raftkv, and push it to a registry that your nodes reach.
image:
  repository: raftkv
  # Default: the version of the chart.
  tag: ''
  pullPolicy: IfNotPresent
  # Names of the secrets with which the nodes log in to the registry.
  pullSecrets: []

# Number of pods. You can change it at any time.
replicas: 3
# Number of members that vote. Three survive one failure, five survive two. Further replicas are
# learners: they serve clients, and take the vote of a member that fails. The cluster adopts a new
# value when all pods have restarted with it.
voters: 3
# Whether pods without data may bootstrap a cluster if they find none. Set it to false after the
# installation if you prefer an outage to an empty cluster when all data is lost.
allowBootstrap: true

# A volume for each pod. Kubernetes does not let you change these values after the installation.
storage:
  # false: the data of a member ends with its pod, and a pod that stops leaves the cluster.
  enabled: true
  size: 8Gi
  # Empty: the default storage class. Choose one with fast fsync.
  className: ''

# The secret with which members authenticate each other and encrypt their traffic.
peerSecret:
  # Name of a secret with the key `secret`. Empty: the chart creates a random one, and keeps it at
  # upgrades. Set it if you use `helm template` or Argo CD, which would create a new one each time.
  existingSecret: ''

tls:
  # Name of a secret with the keys tls.crt, tls.key and ca.crt. Empty: no TLS for clients. Set it
  # at the installation. The certificate must be valid for servers and clients, and for the names
  # NAME.NAMESPACE.svc, NAME-peers.NAMESPACE.svc and *.NAME-peers.NAMESPACE.svc.
  existingSecret: ''
  # Whether clients need a certificate of the authority in ca.crt. Members always need one.
  clientCertAuth: true

# Scheduled backups, to a bucket or else to a volume at /backups.
backups:
  enabled: false
  interval: 24h
  # Number of backups to keep. 0: all.
  retention: 7
  # s3://BUCKET/PREFIX/, with the values in `s3`. Empty: a volume, with the following values.
  url: ''
  # Name of a claim that all pods can mount (ReadWriteMany). Empty: a volume for each pod, which
  # Kubernetes lets you add only at the installation.
  existingClaim: ''
  # Size and storage class of the volume for each pod.
  size: 20Gi
  className: ''

# The backup with which the cluster begins when no pod has data: /backups, the URL in `backups.url`,
# or a file in one of them. Empty: it begins without keys.
restoreFrom: ''

# The store for s3:// URLs.
s3:
  # Name of a secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ''
  # Empty: us-east-1.
  region: ''
  # Such as https://s3.example.com. Empty: Amazon.
  endpoint: ''

# Limits how many pods a drain of nodes evicts at the same time.
disruptionBudget:
  enabled: true
  # Less than half of `voters`, or 1.
  maxUnavailable: 1

# Pods always serve /metrics on port 2381, and have the annotations prometheus.io/*.
monitoring:
  # Whether to create a PodMonitor for the Prometheus Operator.
  podMonitor: false
  # Rules for a PrometheusRule: --set-file monitoring.alerts=config/monitoring/alerts.yml
  alerts: ''
  # A dashboard for a ConfigMap with the label grafana_dashboard:
  # --set-file monitoring.dashboard=config/monitoring/grafana/dashboards/raftkv.json
  dashboard: ''
  # Labels by which your Prometheus selects the PodMonitor and the PrometheusRule.
  labels: {}

# Further options of `raftkv server`, such as `quota-backend-bytes: 4294967296`. config/README.md
# lists them. They take precedence over the options that the chart sets.
options: {}

resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 2Gi }

# required: each pod needs a node of its own. preferred: pods share a node if they must, and the
# failure of that node can then stop the cluster.
antiAffinity: required

# These go into the pods as they are.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ''
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
