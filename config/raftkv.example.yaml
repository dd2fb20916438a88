# All options of `raftkv server` with their defaults. Uncomment the options to change.
#
#   raftkv server --config-file raftkv.yaml
#
# Flags (--name) override environment variables (RAFTKV_NAME), which override this file. The file can also be JSON.

# ---- Member ----

# Name of this member. Must be one of the names in --initial-cluster.
# name: default

# Failure domain of this member, such as a zone, rack or machine. A self-managed cluster spreads its voters over the zones. Default: the host of the advertised peer URL.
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

# Peer URLs at which the other members reach this member. Must equal its entries in --initial-cluster. Default: --listen-peer-urls, with localhost in place of a wildcard.
# initial-advertise-peer-urls:

# Client URLs of this member in the member list. Default: --listen-client-urls, with localhost in place of a wildcard.
# advertise-client-urls:

# Peer URLs of all members, including this one. A member with data ignores this option. Default: only this member.
# initial-cluster:

# DNS domain whose SRV records _etcd-server._tcp and _etcd-server-ssl._tcp list the members, instead of --initial-cluster.
# discovery-srv: ''

# Suffix of the SRV service names, as in _etcd-server-NAME._tcp. Use it if one domain has several clusters.
# discovery-srv-name: ''

# "new" to create a cluster, "existing" to join one after `member add`. A member with data ignores this option.
# initial-cluster-state: new

# Start a new cluster that has only this member and its current data. Set it for one start only. It does what `raftkv repair` does, for a member that is not running.
# force-new-cluster: false

# Token from which the cluster and member IDs are derived, so that clusters with the same URLs stay distinct.
# initial-cluster-token: etcd-cluster

# Reject membership changes that could cause a loss of quorum.
# strict-reconfig-check: true

# Maximum number of learners in the cluster. Must be the same on all members.
# max-learners: 1

# ---- Self-managed cluster ----

# Peer addresses of the replicas as host:port, instead of --initial-cluster. All addresses that a name resolves to are used. The replicas bootstrap or join a cluster that manages its own membership. The name and the peer URLs are then chosen automatically, unless they are given. Needs --peer-secret-file or peer certificates, except on loopback.
# join: ''

# Number of voting members, which must be odd. All further members are learners. A new cluster needs this many replicas. An existing cluster adopts a new value when all its members are configured with it.
# voters: 3

# Bootstrap a cluster if no replica has one. Turn it off after the first start, so that a lost cluster is not replaced by an empty one.
# allow-bootstrap: true

# IDs of clusters that are permanently lost. Replicas that have seen one of them may then bootstrap a new cluster. Setting it on one replica is enough, and it is safe to leave it set.
# lost-cluster: ''

# Leave the cluster when the member stops. Use it with a temporary data directory.
# leave-on-stop: false

# ---- Consensus ----

# Time between the leader's heartbeats. Across data centers, set it to about the round-trip time between members.
# heartbeat-interval: 100

# Time without a heartbeat after which a follower starts an election. Set it to about 10 times --heartbeat-interval, and to the same value on all members.
# election-timeout: 1000

# Run a pre-vote before an election, so that a member that rejoins does not disturb a healthy leader.
# pre-vote: true

# Number of applied entries after which the log is truncated. Large entries cause an earlier truncation. Lower values need less memory.
# snapshot-count: 10000

# Number of applied entries to keep in memory so that a follower that is down can catch up without a snapshot.
# snapshot-catchup-entries: 5000

# Disable fsync. Use it only for tests, because a crash of the machine then loses acknowledged writes and votes.
# unsafe-no-fsync: false

# ---- Security ----

# Path to a folder with tls.crt, tls.key and ca.crt, as created by `raftkv certs`. Enables TLS on both ports. Members then need a certificate, and so do clients unless --client-cert-auth is false. The other TLS options override it.
# tls-dir: ''

# Path to the TLS certificate for clients (PEM), followed by its intermediate certificates. Reloaded when it changes.
# cert-file: ''

# Path to the private key of --cert-file (PEM, without a passphrase).
# key-file: ''

# Require client certificates signed by --trusted-ca-file. The common name is the user, unless the client sends a token.
# client-cert-auth: false

# Path to the CA certificates that verify client certificates. If this is set, clients need a certificate.
# trusted-ca-file: ''

# Path to the certificate revocation list for client certificates (PEM or DER).
# client-crl-file: ''

# Allowed host names. A client certificate must match at least one of them.
# client-cert-allowed-hostname: ''

# Generate a self-signed certificate for the client port on the first start. Clients cannot verify it.
# auto-tls: false

# Path to the certificate with which the health check connects to this member's client port, if it differs from --cert-file.
# client-cert-file: ''

# Path to the private key of --client-cert-file.
# client-key-file: ''

# Path to the TLS certificate for peer traffic, used as server and as client.
# peer-cert-file: ''

# Path to the private key of --peer-cert-file.
# peer-key-file: ''

# Require peer certificates signed by --peer-trusted-ca-file. Always set it in production if peers use certificates.
# peer-client-cert-auth: false

# Path to the CA certificates that verify peer certificates. If this is set, peers need a certificate.
# peer-trusted-ca-file: ''

# Path to the certificate revocation list for peer certificates (PEM or DER).
# peer-crl-file: ''

# Allowed common names. A peer certificate must have one of them, and then does not need to name its member's host.
# peer-cert-allowed-cn: ''

# Allowed host names. A peer certificate must match one of them, and then does not need to name its member's host.
# peer-cert-allowed-hostname: ''

# Do not check the address of a connecting peer against the host names in its certificate.
# peer-skip-client-san-verification: false

# Generate a self-signed certificate for the peer port on the first start. It encrypts the traffic but does not authenticate peers. It is not needed with --peer-secret-file.
# peer-auto-tls: false

# Path to the certificate for connecting to peers, if it differs from --peer-cert-file.
# peer-client-cert-file: ''

# Path to the private key of --peer-client-cert-file.
# peer-client-key-file: ''

# Path to a secret that all members share to authenticate and encrypt their traffic. Create it with `openssl rand -hex 32`. A second line can hold another secret while you rotate it. Changes need no restart.
# peer-secret-file: ''

# Also connect to members without a secret, while --peer-secret-file is introduced in a running cluster.
# peer-secret-optional: false

# Validity in years of the certificates that --auto-tls and --peer-auto-tls generate. They are renewed only when the member starts.
# self-signed-cert-validity: 1

# Cipher suites for TLS 1.2, by their Go names. Empty: the Node.js defaults.
# cipher-suites: ''

# Minimum TLS version.
# tls-min-version: TLS1.2

# Maximum TLS version. Empty: the highest supported version.
# tls-max-version: ''

# ---- Maintenance ----

# Storage limit of the key space, such as 4Gi. Must be the same on all members. Above it, only reads and deletes are accepted. 0: 2 GiB; negative: no limit.
# quota-backend-bytes: 0

# Interpretation of --auto-compaction-retention: periodic (time) or revision (number of revisions).
# auto-compaction-mode: periodic

# History to keep: a duration (a plain number means hours) or a number of revisions. 0: all. Default: 1h, or 0 in revision mode.
# auto-compaction-retention:

# Compare the data with the other members before serving. The member does not start when the data differs.
# initial-corrupt-check: false

# Interval at which the leader compares all data of all members, such as 12h, and raises the CORRUPT alarm when it differs. 0s: never.
# corrupt-check-time: 0s

# After each compaction, let the leader compare the data that the members have kept. Must be the same on all members.
# compact-hash-check-enabled: false

# Interval of the comparison that --compact-hash-check-enabled enables.
# compact-hash-check-time: 1m

# Folder or s3://BUCKET/PREFIX/ for scheduled backups. A cluster without data is restored from the newest backup. The folder must exist, and should be on a different disk than the data. S3 needs AWS_REGION or AWS_ENDPOINT_URL, and either a role or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Empty: no backups.
# backup-dir: ''

# Time between two backups.
# backup-interval: 24h

# Number of backups to keep. 0: all. Backups from before a restore are never removed.
# backup-retention: 7

# Path to a key created by age-keygen. It encrypts scheduled backups, and decrypts them for a restore. Further keys in the file are used only to decrypt. Keep a copy, because the backups cannot be restored without it.
# backup-key-file: ''

# Backup from which a new cluster starts, instead of the newest one in --backup-dir. Give a file, or a folder or s3://BUCKET/PREFIX/ to use the newest backup there. With "none" on all members, the cluster starts empty. It has no effect while any member has data. Remove it afterwards.
# restore-from: ''

# ---- Limits ----

# Maximum size of a client request, up to 60 MiB. Must be the same on all members.
# max-request-bytes: 1572864

# Maximum number of operations in a transaction.
# max-txn-ops: 128

# Maximum number of concurrent streams per client connection.
# max-concurrent-streams: 4294967295

# Minimum interval between the pings of a client. A client that pings more often is disconnected. 0s: no limit.
# grpc-keepalive-min-time: 0s

# Interval at which the server pings idle client connections. 0s: never.
# grpc-keepalive-interval: 30s

# Time to wait for the response to a ping before the connection is closed. 0s: no limit.
# grpc-keepalive-timeout: 10s

# Interval of progress notifications for watches that request them and have no events. At least 100ms; 0s: the default.
# watch-progress-notify-interval: 10m

# Time for requests in progress to finish during a graceful shutdown. Keep it shorter than the time after which your service manager kills the process.
# shutdown-grace: 10s

# ---- HTTP ----

# Level of detail at /metrics. "extensive" adds latency histograms for each gRPC method.
# metrics: basic

# Additional URLs that serve only /metrics and the health checks.
# listen-metrics-urls: ''

# URLs to listen on for HTTP clients (JSON gateway, metrics, health). If this is set, --listen-client-urls serve only gRPC.
# listen-client-http-urls: ''

# Serve the JSON API below /v3/.
# enable-grpc-gateway: true

# Serve the web console at /console. Users log in with their usual credentials. With "read-only", the console does not offer any changes.
# console: on

# Origins, besides the member itself, whose web pages may send HTTP requests; "*" allows all.
# cors: ''

# Host names that web browsers may use to reach this member without TLS, in addition to the names in its URLs; "*" accepts any. Prevents DNS rebinding.
# host-whitelist: ''

# ---- Auth ----

# Path to a file with the root password. If the cluster has never had users, the members create the root user and enable authentication before they serve clients. If it has users or roles but authentication is disabled, the member exits. Set it on all members.
# initial-root-password-file: ''

# Type of authentication tokens, the same on all members: simple, or jwt for signed JSON Web Tokens.
# auth-token: simple

# Time in seconds after which an unused simple token expires.
# auth-token-ttl: 300

# Per-user lease limit while authentication is enabled. It does not apply to users with the root role. 0: no limit. Must be the same on all members.
# max-leases-per-user: 10000

# Cost of hashing a password with bcrypt. Each increment doubles the time.
# bcrypt-cost: 10

# ---- Logging ----

# Minimum level of log messages. "debug" logs every message between members.
# log-level: info

# Format of the log. "console" writes one readable line per event. Default: console on a terminal, and json otherwise.
# log-format:

# Log a warning when a request takes longer than this. At most one warning per method in 10 seconds.
# warning-unary-request-duration: 300ms

# Log a warning when applying a write takes longer than this. At most one warning per kind of write in 10 seconds.
# warning-apply-duration: 100ms

# Path to the audit log. It records logins, maintenance, rejected requests, and changes to users, roles and members. SIGHUP reopens it.
# audit-log: ''

# What --audit-log records. "all" adds writes to keys and leases, without the values.
# audit-log-level: changes

# Log destinations: stderr, stdout or file paths. "default" and "systemd/journal" also mean stderr.
# log-outputs: default

# Rotate the files in --log-outputs according to --log-rotation-config-json.
# enable-log-rotation: false

# Log rotation settings: the maximum size in MiB, the maximum age in days, the number of old files to keep (0: all), and whether to use local time and compression.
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

# Number of calls to trace per million. Calls that the client traces are always included.
# distributed-tracing-sampling-rate: 0
