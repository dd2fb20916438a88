# Three members as a StatefulSet, each with its own volume. Clients in the namespace connect to raftkv:2379.
#
#   kubectl apply -f raftkv.yaml
#   kubectl exec raftkv-0 -- raftkv status
#
# Build the image with the Dockerfile of this repository, push it to your registry, and set `image` below.
# To add a member, run `raftkv member add raftkv-3 --learner --peer-urls ...` first, then give the new pod the settings
# that the command prints. Raising `replicas` alone starts a pod that is not a member of the cluster.

apiVersion: v1
kind: Service
metadata:
  name: raftkv
  labels: { app: raftkv }
spec:
  selector: { app: raftkv }
  ports:
    - { name: client, port: 2379 }
---
# DNS names of the members. They must resolve before a member is ready, because members need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: raftkv-peers
  labels: { app: raftkv }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: raftkv }
  ports:
    - { name: peer, port: 2380 }
    - { name: client, port: 2379 }
---
# Creates the secret `raftkv-peer`, with which the members prove to each other that they belong to the cluster. Their pods wait for it.
# Its value never leaves the cluster. To use a secret of your own, create it before, with the key `secret`.
apiVersion: batch/v1
kind: Job
metadata:
  name: raftkv-create-secret
  labels: { app: raftkv-create-secret }
spec:
  backoffLimit: 20
  template:
    spec:
      serviceAccountName: raftkv-create-secret
      restartPolicy: OnFailure
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: create-secret
          image: raftkv:latest
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          env:
            - {
                name: NODE_EXTRA_CA_CERTS,
                value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt,
              }
          command:
            - node
            - --input-type=module
            - --eval
            - |
              import { randomBytes } from 'node:crypto';
              import { readFileSync } from 'node:fs';
              const own = (name) => readFileSync(`/var/run/secrets/kubernetes.io/serviceaccount/${name}`, 'utf8');
              const url = `https://kubernetes.default.svc/api/v1/namespaces/${own('namespace')}/secrets`;
              const secret = { metadata: { name: 'raftkv-peer' }, stringData: { secret: randomBytes(32).toString('hex') } };
              const headers = { authorization: `Bearer ${own('token')}`, 'content-type': 'application/json' };
              const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(secret) });
              // 409: it exists already.
              if (!response.ok && response.status !== 409) throw new Error(`${response.status}: ${await response.text()}`);
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raftkv-create-secret
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raftkv-create-secret
rules:
  - { apiGroups: [''], resources: [secrets], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: raftkv-create-secret
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: raftkv-create-secret }
subjects:
  - { kind: ServiceAccount, name: raftkv-create-secret }
---
# Draining nodes evicts one member at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftkv
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: raftkv }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftkv
  labels: { app: raftkv }
spec:
  serviceName: raftkv-peers
  replicas: 3
  # Starts all pods at once, because no member becomes ready alone. Updates still replace one pod after the other.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  selector:
    matchLabels: { app: raftkv }
  template:
    metadata:
      labels: { app: raftkv }
      annotations:
        prometheus.io/scrape: 'true'
        prometheus.io/port: '2381'
    spec:
      # Otherwise Kubernetes sets RAFTKV_PORT and similar variables for the service above, which are not options of raftkv.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: raftkv }
      containers:
        - name: raftkv
          image: raftkv:latest
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          env:
            - name: RAFTKV_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # A subdirectory, because the root of the volume may contain lost+found.
            - { name: RAFTKV_DATA_DIR, value: /var/lib/raftkv/data }
            - { name: RAFTKV_LISTEN_CLIENT_URLS, value: 'http://0.0.0.0:2379' }
            - { name: RAFTKV_LISTEN_PEER_URLS, value: 'http://0.0.0.0:2380' }
            - { name: RAFTKV_LISTEN_METRICS_URLS, value: 'http://0.0.0.0:2381' }
            - {
                name: RAFTKV_ADVERTISE_CLIENT_URLS,
                value: 'http://$(RAFTKV_NAME).raftkv-peers:2379',
              }
            - {
                name: RAFTKV_INITIAL_ADVERTISE_PEER_URLS,
                value: 'http://$(RAFTKV_NAME).raftkv-peers:2380',
              }
            - { name: RAFTKV_INITIAL_CLUSTER_TOKEN, value: raftkv-kubernetes }
            - { name: RAFTKV_PEER_SECRET_FILE, value: /run/raftkv/secret }
            - name: RAFTKV_INITIAL_CLUSTER
              value: >-
                raftkv-0=http://raftkv-0.raftkv-peers:2380,raftkv-1=http://raftkv-1.raftkv-peers:2380,raftkv-2=http://raftkv-2.raftkv-peers:2380
            # For commands that run inside a pod.
            - name: RAFTKV_ENDPOINTS
              value: http://raftkv-0.raftkv-peers:2379,http://raftkv-1.raftkv-peers:2379,http://raftkv-2.raftkv-peers:2379
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # Needs no quorum, so a member is not restarted because other members fail.
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A member verifies its whole database before it starts, which takes time when the database is large.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 5
            failureThreshold: 120
          # Succeeds when a linearizable read through this member works.
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          volumeMounts:
            - { name: data, mountPath: /var/lib/raftkv }
            - { name: peer-secret, mountPath: /run/raftkv, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: peer-secret, secret: { secretName: raftkv-peer, defaultMode: 0440 } }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
