# All options of `raftkv server` with their defaults. Uncomment the options to change.
#
#   raftkv server --config-file raftkv.yaml
#
# Flags (--name) override environment variables (RAFTKV_NAME), which override this file. The file can also be JSON.

# ---- Member ----

# Name of this member. Must be one of the names in --initial-cluster.
# name: default

# Zone, rack or machine whose members may fail together. A self-managed cluster spreads its voters over the zones. Default: the host of the advertised peer URL.
# zone: ''

# Path to the data directory. Use a local disk with fast fsync. Default: <name>.raftkv.
# data-dir:

# Path to a separate directory for the Raft log, on a faster disk.
# wal-dir: ''

# URLs to listen on for peer traffic, such as http://0.0.0.0:2380 for IPv4 and IPv6.
# listen-peer-urls: http://localhost:2380

# URLs to listen on for client traffic, such as http://0.0.0.0:2379. Port 0 selects a free port.
# listen-client-urls: http://localhost:2379

# ---- Cluster ----

# Peer URLs of this member for the other members. Must equal its entries in --initial-cluster. Default: --listen-peer-urls, localhost for a wildcard.
# initial-advertise-peer-urls:

# Client URLs of this member in the member list. Default: --listen-client-urls, localhost for a wildcard.
# advertise-client-urls:

# Peer URLs of all members, including this one. A member with data ignores it. Default: only this member.
# initial-cluster:

# DNS domain whose SRV records _etcd-server._tcp and _etcd-server-ssl._tcp list the members, instead of --initial-cluster.
# discovery-srv: ''

# Suffix of the SRV service names, if one domain has several clusters: _etcd-server-NAME._tcp.
# discovery-srv-name: ''

# "new" to create a cluster, "existing" to join one after `member add`. A member with data ignores it.
# initial-cluster-state: new

# Start a new cluster with this member only and its current data, for a single start. Like `raftkv repair`, for a member that does not run.
# force-new-cluster: false

# Cluster and member IDs are derived from it, so that clusters with equal URLs stay distinct.
# initial-cluster-token: etcd-cluster

# Reject membership changes that could cause a loss of quorum.
# strict-reconfig-check: true

# Maximum number of learners in the cluster. Must be the same on all members.
# max-learners: 1

# ---- Self-managed cluster ----

# Peer addresses of the replicas as host:port, instead of --initial-cluster. All addresses of a name count. The replicas bootstrap or join a cluster, which manages its members itself. Name and peer URLs are then derived, unless given. Needs --peer-secret-file or peer certificates, except on loopback.
# join: ''

# Odd number of members that vote. All further ones are learners. A new cluster needs this many replicas. An existing one adopts a new value when all its members have it.
# voters: 3

# Bootstrap a cluster if no replica has one. Turn it off after the first start, so that a lost cluster is not replaced by an empty one.
# allow-bootstrap: true

# IDs of clusters that are permanently lost. Replicas that have seen one of them may then bootstrap a new one. It is enough to give it to one replica, and it can stay.
# lost-cluster: ''

# Leave the cluster when stopping. For a temporary data directory.
# leave-on-stop: false

# ---- Consensus ----

# Time between heartbeats of the leader. Across data centers: about the round-trip time between members.
# heartbeat-interval: 100

# Time without a heartbeat after which a follower starts an election: about 10 times --heartbeat-interval, the same on all members.
# election-timeout: 1000

# Run a pre-vote before an election, so that a member that rejoins does not disturb a healthy leader.
# pre-vote: true

# Number of applied entries after which the log is truncated; fewer if they are large. Lower values need less memory.
# snapshot-count: 10000

# Number of applied entries to keep in memory for a follower that is down.
# snapshot-catchup-entries: 5000

# Disable fsync, for tests: a crash of the machine loses acknowledged writes and votes.
# unsafe-no-fsync: false

# ---- Security ----

# Path to a folder with tls.crt, tls.key and ca.crt, as `raftkv certs` creates it. Enables TLS on both ports, and requires certificates of members and, unless --client-cert-auth is false, of clients. The other options override it.
# tls-dir: ''

# Path to the TLS certificate for clients (PEM), followed by its intermediate certificates. Reloaded when it changes.
# cert-file: ''

# Path to the private key of --cert-file (PEM, without a passphrase).
# key-file: ''

# Require client certificates signed by --trusted-ca-file. The common name is the user, unless the client sends a token.
# client-cert-auth: false

# Path to the CA certificates that verify client certificates. Clients then need one.
# trusted-ca-file: ''

# Path to the certificate revocation list for client certificates (PEM or DER).
# client-crl-file: ''

# Host names of which a client certificate must match at least one.
# client-cert-allowed-hostname: ''

# Generate a self-signed certificate for clients on the first start. They cannot verify the server.
# auto-tls: false

# Path to the certificate with which the health check connects to this member's client port, if it differs from --cert-file.
# client-cert-file: ''

# Path to the private key of --client-cert-file.
# client-key-file: ''

# Path to the TLS certificate for peer traffic, used as server and as client.
# peer-cert-file: ''

# Path to the private key of --peer-cert-file.
# peer-key-file: ''

# Require peer certificates signed by --peer-trusted-ca-file. Always in production.
# peer-client-cert-auth: false

# Path to the CA certificates that verify peer certificates. Peers then need one.
# peer-trusted-ca-file: ''

# Path to the certificate revocation list for peer certificates (PEM or DER).
# peer-crl-file: ''

# Common names of which a peer certificate must have one. Then it need not name the host of its member.
# peer-cert-allowed-cn: ''

# Host names of which a peer certificate must match one. Then it need not name the host of its member.
# peer-cert-allowed-hostname: ''

# Do not check the address of a connecting peer against the host names in its certificate.
# peer-skip-client-san-verification: false

# Generate a self-signed certificate for peers on the first start. It authenticates nobody, and --peer-secret-file needs none.
# peer-auto-tls: false

# Path to the certificate for connecting to peers, if it differs from --peer-cert-file.
# peer-client-cert-file: ''

# Path to the private key of --peer-client-cert-file.
# peer-client-key-file: ''

# Path to a secret that all members share to authenticate and encrypt their traffic: `openssl rand -hex 32`. A second line can have another one. Changes need no restart.
# peer-secret-file: ''

# Also connect to members without a secret, while --peer-secret-file is introduced in a running cluster.
# peer-secret-optional: false

# Validity in years of the certificates that --auto-tls and --peer-auto-tls generate. They are renewed only at a start.
# self-signed-cert-validity: 1

# Cipher suites below TLS 1.3, by their Go names. Empty: the defaults of Node.js.
# cipher-suites: ''

# Minimum TLS version.
# tls-min-version: TLS1.2

# Maximum TLS version. Empty: the highest supported version.
# tls-max-version: ''

# ---- Maintenance ----

# Storage limit of the key space, such as 4Gi, the same on all members. Above it, only reads and deletes are accepted. 0: 2 GiB; negative: no limit.
# quota-backend-bytes: 0

# Interpretation of --auto-compaction-retention: periodic (time) or revision (number of revisions).
# auto-compaction-mode: periodic

# History to keep: a duration (hours without a unit) or a number of revisions. 0: all. Default: 1h, or 0 with revision.
# auto-compaction-retention:

# Compare the data with the other members before serving. The member does not start when the data differs.
# initial-corrupt-check: false

# Interval at which the leader compares all data of all members, such as 12h, and raises the CORRUPT alarm when it differs. 0s: never.
# corrupt-check-time: 0s

# Let the leader compare what the members have kept, after each compaction. Must be the same on all members.
# compact-hash-check-enabled: false

# Interval of the comparison that --compact-hash-check-enabled enables.
# compact-hash-check-time: 1m

# Folder or s3://BUCKET/PREFIX/ for scheduled backups. A cluster without data returns from the newest one. The folder must exist, on another disk than the data. S3 needs AWS_REGION or AWS_ENDPOINT_URL, and a role or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Empty: no backups.
# backup-dir: ''

# Time between two backups.
# backup-interval: 24h

# Number of backups to keep. 0: all. Those from before a restore are never removed.
# backup-retention: 7

# Path to a key from age-keygen. It encrypts scheduled backups, and decrypts them for a restore. Further keys in the file only decrypt. Keep a copy: no backup has it.
# backup-key-file: ''

# Backup with which a new cluster begins, instead of the newest in --backup-dir: a file, or the newest one of a folder or of s3://BUCKET/PREFIX/. With none on all members, it begins empty. It has no effect while any member has data. Remove it afterwards.
# restore-from: ''

# ---- Limits ----

# Maximum size of a client request, up to 60 MiB. Must be the same on all members.
# max-request-bytes: 1572864

# Maximum number of operations in a transaction.
# max-txn-ops: 128

# Maximum number of concurrent streams per client connection.
# max-concurrent-streams: 4294967295

# Minimum interval between pings of a client. The connection of a client that pings more often is closed. 0s: no limit.
# grpc-keepalive-min-time: 0s

# Interval at which the server pings idle client connections. 0s: never.
# grpc-keepalive-interval: 30s

# Time to wait for the response to a ping before the connection is closed. 0s: no limit.
# grpc-keepalive-timeout: 10s

# Interval of progress notifications for watches that request them and have no events. At least 100ms; 0s: the default.
# watch-progress-notify-interval: 10m

# Time for requests in progress to finish after SIGTERM. Shorter than the time after which the process is killed.
# shutdown-grace: 10s

# ---- HTTP ----

# Level of detail at /metrics. extensive adds latency histograms for each gRPC method.
# metrics: basic

# Additional URLs that serve only /metrics and the health checks.
# listen-metrics-urls: ''

# URLs to listen on for HTTP clients (JSON gateway, metrics, health). --listen-client-urls then serve only gRPC.
# listen-client-http-urls: ''

# Serve the JSON API below /v3/.
# enable-grpc-gateway: true

# Serve the web console at /console. Users log in as for any request. read-only: it offers no changes.
# console: on

# Other origins whose web pages may send HTTP requests; "*" allows all.
# cors: ''

# Host names that web browsers may use for this member without TLS, besides those in its URLs; "*" accepts any. Prevents DNS rebinding.
# host-whitelist: ''

# ---- Auth ----

# Path to a password. If the cluster has never had users, the members create root with it and enable authentication before they serve clients. If it has users or roles but no authentication, the member exits. Set it on all members.
# initial-root-password-file: ''

# Type of authentication tokens, the same on all members: simple, or jwt for signed JSON Web Tokens.
# auth-token: simple

# Time in seconds after which an unused simple token expires.
# auth-token-ttl: 300

# Maximum number of leases of a user without the role root, while authentication is enabled. 0 means no limit. Use the same value on all members.
# max-leases-per-user: 10000

# Cost of hashing a password with bcrypt: each step doubles it.
# bcrypt-cost: 10

# ---- Logging ----

# Minimum level of log messages. debug logs every message between members.
# log-level: info

# json, or console for one readable line per event. Default: console on a terminal.
# log-format:

# Log a warning when a request takes longer. At most one warning per method in 10 seconds.
# warning-unary-request-duration: 300ms

# Log a warning when applying a write takes longer. At most one warning per kind of write in 10 seconds.
# warning-apply-duration: 100ms

# Path to the audit log: logins, changes of users, roles and members, maintenance, and rejected requests. SIGHUP reopens it.
# audit-log: ''

# all adds writes of keys and leases to --audit-log, without values.
# audit-log-level: changes

# Log destinations: stderr, stdout, default and systemd/journal (stderr too), or paths of files.
# log-outputs: default

# Rotate the files in --log-outputs according to --log-rotation-config-json.
# enable-log-rotation: false

# Maximum size in MiB, maximum age in days and number of old files to keep (0: all), local time, and compression.
# log-rotation-config-json: '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'

# ---- Tracing ----

# Send traces of client calls to an OpenTelemetry collector.
# enable-distributed-tracing: false

# Host and port of the collector. It must accept OTLP over gRPC without TLS.
# distributed-tracing-address: localhost:4317

# Service name in the traces. Must be the same on all members.
# distributed-tracing-service-name: etcd

# Instance ID in the traces, such as the name of the member. Must be different on each member.
# distributed-tracing-instance-id: ''

# Calls to trace per million. Calls that the client traces are always included.
# distributed-tracing-sampling-rate: 0
