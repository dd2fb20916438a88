# The values of the chart that no running cluster of the tests uses. Each name that begins with "my"
# and the large number must reach the objects.
global: { imageRegistry: my-registry, imagePullSecrets: [{ name: my-global-login }] }
nameOverride: my-name
fullnameOverride: my-full-name
commonLabels: { my-common-label: a }
commonAnnotations: { my-common-annotation: a }
image:
  repository: my-image
  digest: sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
  pullSecrets: [my-login]
storage: { className: my-class, labels: { my-claim-label: a }, annotations: { my-claim-note: a } }
auth: { existingSecret: my-root, existingSecretPasswordKey: my-password-key }
peerSecret: { existingSecret: my-secret }
tls: { existingSecret: my-tls, clientCertAuth: false }
networkPolicy:
  clients: [{ namespaceSelector: { matchLabels: { my-clients: a } } }]
  metrics: [{ namespaceSelector: { matchLabels: { my-prometheus: a } } }]
  extraIngress: [{ ports: [{ port: my-port }] }]
service:
  type: LoadBalancer
  port: 443
  nodePort: 32379
  labels: { my-service-label: a }
  annotations: { my-service-annotation: a }
  loadBalancerClass: example.com/my-balancer
  loadBalancerSourceRanges: [10.0.0.0/8]
  externalTrafficPolicy: Local
  headless: { annotations: { my-headless-annotation: a } }
serviceAccount: { name: my-account, annotations: { eks.amazonaws.com/role-arn: my-role } }
backups: { enabled: true, existingClaim: my-claim, encryption: { existingSecret: my-age-key } }
restoreFrom: s3://my-bucket/
s3: { existingSecret: my-keys, region: my-region, endpoint: 'https://my-store' }
options: { quota-backend-bytes: 8589934592, data-dir: /var/lib/raftkv/my-data }
updateStrategy: { type: RollingUpdate, rollingUpdate: { partition: 1 } }
updater: { podAnnotations: { my-updater-annotation: a } }
zone: { from: node, label: my-rack }
antiAffinity: preferred
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{ matchExpressions: [{ key: my-pool, operator: Exists }] }]
topologySpreadConstraints: [{ topologyKey: my-zone, maxSkew: 1, whenUnsatisfiable: DoNotSchedule }]
podAnnotations: { my-annotation: '{{ not for Helm }}' }
podLabels: { my-label: a }
nodeSelector: { my-selector: a }
tolerations: [{ key: my-taint, operator: Exists }]
priorityClassName: my-priority
schedulerName: my-scheduler
runtimeClassName: my-runtime
hostAliases: [{ ip: 192.0.2.1, hostnames: [my-host] }]
dnsConfig: { searches: [my-domain] }
readinessProbe: { httpGet: { path: '/readyz?exclude=my-check' } }
initContainers:
  - name: my-init
    image: a
    securityContext: &restricted { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
sidecars: [{ name: my-sidecar, image: a, securityContext: *restricted }]
extraEnv: [{ name: NODE_EXTRA_CA_CERTS, value: /my-authority/ca.crt }]
extraEnvFrom: [{ secretRef: { name: my-variables } }]
extraVolumes: [{ name: extra, configMap: { name: my-volume } }]
extraVolumeMounts: [{ name: extra, mountPath: /my-mount }]
extraDeploy: [{ apiVersion: v1, kind: ConfigMap, metadata: { name: my-object } }]
