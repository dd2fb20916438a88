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

# Path to a separate directory for the Raft log, for example on a faster disk.
# wal-dir: ''

# URLs to listen on for peer traffic, such as http://0.0.0.0:2380. The address 0.0.0.0 covers both IPv4 and IPv6.
# listen-peer-urls: http://localhost:2380

# URLs to listen on for client traffic, such as http://0.0.0.0:2379. Port 0 selects a free port.
# listen-client-urls: http://localhost:2379

# ---- Cluster ----

# Peer URLs at which the other members reach this member. They must match the entries for this member in --initial-cluster. Default: --listen-peer-urls, with localhost in place of a wildcard address.
# initial-advertise-peer-urls:

# Client URLs that this member publishes in the member list. Default: --listen-client-urls, with localhost in place of a wildcard address.
# advertise-client-urls:

# Peer URLs of all members, including this one. A member that already has data ignores this option. Default: only this member.
# initial-cluster:

# DNS domain whose SRV records _etcd-server._tcp and _etcd-server-ssl._tcp list the members. Use this option instead of --initial-cluster.
# discovery-srv: ''

# Suffix of the SRV service names, as in _etcd-server-NAME._tcp. Use it if one domain has several clusters.
# discovery-srv-name: ''

# Use "new" to create a cluster, or "existing" to join one after `member add`. A member that already has data ignores this option.
# initial-cluster-state: new

# Start a new cluster that has only this member and its current data. Set it for one start only. This is the equivalent of `raftkv repair` for a member that is not running.
# force-new-cluster: false

# Token from which the cluster and member IDs are derived, so that clusters with the same URLs stay distinct.
# initial-cluster-token: etcd-cluster

# Reject membership changes that could cause a loss of quorum.
# strict-reconfig-check: true

# Maximum number of learners in the cluster. Must be the same on all members.
# max-learners: 1

# ---- Self-managed cluster ----

# Peer addresses of the replicas as host:port. Use this option instead of --initial-cluster. If a host name resolves to several addresses, all of them are used. The replicas bootstrap or join a cluster that manages its own membership. The member name and the peer URLs are then chosen automatically, unless you set them. This option requires --peer-secret-file or peer certificates, except on loopback addresses.
# join: ''

# Number of voting members. It must be an odd number. Any additional members are learners. A new cluster needs this many replicas. An existing cluster adopts a new value when all its members are configured with it.
# voters: 3

# Bootstrap a new cluster if there is none to join. Turn this option off after the first start, so that a lost cluster is not replaced by an empty one.
# allow-bootstrap: true

# IDs of clusters that are permanently lost. A replica that has seen a cluster refuses to bootstrap a new one until the old cluster is listed here. You need to set this option on only one replica, and you can safely leave it set.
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

# Number of applied entries after which the log is truncated. Large entries cause an earlier truncation. With a lower value, the member uses less memory.
# snapshot-count: 10000

# Number of applied entries to keep in memory so that a follower that is down can later catch up without a snapshot.
# snapshot-catchup-entries: 100000

# Disable fsync. Use it only for tests, because a crash of the machine then loses acknowledged writes and votes.
# unsafe-no-fsync: false

# ---- Security ----

# Path to a folder with tls.crt, tls.key and ca.crt, as created by `raftkv certs`. Enables TLS on the client and peer ports. Members and clients then need a certificate. To accept clients without one, set --client-cert-auth=false. The other TLS options override --tls-dir.
# tls-dir: ''

# Path to the TLS certificate for the client port (PEM). In the file, the certificate is followed by its intermediate certificates. The file is reloaded when it changes.
# cert-file: ''

# Path to the private key of --cert-file (PEM, without a passphrase).
# key-file: ''

# Require client certificates signed by --trusted-ca-file. The common name of the certificate is used as the user name, unless the client sends a token.
# client-cert-auth: false

# Path to the CA certificates that verify client certificates. If this is set, clients need a certificate.
# trusted-ca-file: ''

# Path to the certificate revocation list for client certificates (PEM or DER).
# client-crl-file: ''

# Allowed common names. A client certificate must have one of them.
# client-cert-allowed-cn: ''

# Allowed host names. A client certificate must match at least one of them.
# client-cert-allowed-hostname: ''

# Generate a self-signed certificate for the client port on the first start. Clients cannot verify it.
# auto-tls: false

# Path to the certificate with which the health check connects to this member's client port, if it differs from --cert-file.
# client-cert-file: ''

# Path to the private key of --client-cert-file.
# client-key-file: ''

# Path to the TLS certificate for peer traffic. It is used as both the server and the client certificate.
# peer-cert-file: ''

# Path to the private key of --peer-cert-file.
# peer-key-file: ''

# Require peer certificates signed by --peer-trusted-ca-file. Always set it in production if peers use certificates.
# peer-client-cert-auth: false

# Path to the CA certificates that verify peer certificates. If this is set, peers need a certificate.
# peer-trusted-ca-file: ''

# Path to the certificate revocation list for peer certificates (PEM or DER).
# peer-crl-file: ''

# Allowed common names. A peer certificate must have one of them. The certificate then does not need to contain the peer's host name.
# peer-cert-allowed-cn: ''

# Allowed host names. A peer certificate must match one of them. The certificate then does not need to contain the peer's own host name.
# peer-cert-allowed-hostname: ''

# Do not check the address of a connecting peer against the host names in its certificate.
# peer-skip-client-san-verification: false

# Generate a self-signed certificate for the peer port on the first start. It encrypts the traffic but does not authenticate peers. It is not needed with --peer-secret-file.
# peer-auto-tls: false

# Path to the certificate for connecting to peers, if it differs from --peer-cert-file.
# peer-client-cert-file: ''

# Path to the private key of --peer-client-cert-file.
# peer-client-key-file: ''

# Path to a file with a secret that all members share to authenticate and encrypt their traffic. Create the secret with `openssl rand -hex 32`. During a rotation, the file can hold a second secret on another line. Changes to the file take effect without a restart.
# peer-secret-file: ''

# Also allow connections to and from members that have no secret. Use this option while you add --peer-secret-file to a running cluster.
# peer-secret-optional: false

# Validity in years of the certificates that --auto-tls and --peer-auto-tls generate. They are renewed only when the member starts.
# self-signed-cert-validity: 1

# Cipher suites for TLS 1.2, named as in Go. If this is empty, the Node.js defaults are used.
# cipher-suites: ''

# Minimum TLS version.
# tls-min-version: TLS1.2

# Maximum TLS version. If this is empty, the maximum is the highest supported version.
# tls-max-version: ''

# ---- Maintenance ----

# Storage limit of the key space, such as 4Gi. Must be the same on all members. When the limit is exceeded, only reads and deletes are accepted. 0 selects 2 GiB, and a negative value disables the limit.
# quota-backend-bytes: 0

# Interpretation of --auto-compaction-retention: periodic (time) or revision (number of revisions).
# auto-compaction-mode: periodic

# Amount of history to keep: a duration (a plain number means hours) or a number of revisions. 0 keeps the entire history. Default: 1h, or 0 in revision mode.
# auto-compaction-retention:

# Before serving clients, check that this member has the same data as the other members. The member does not start if the data differs.
# initial-corrupt-check: false

# Interval, such as 12h, at which the leader compares all data across the members. If the data differs, the leader raises the CORRUPT alarm. 0s disables the check.
# corrupt-check-time: 0s

# Make the leader periodically compare the data that the members kept after compaction. Set this option to the same value on all members.
# compact-hash-check-enabled: false

# Interval between comparisons when --compact-hash-check-enabled is set.
# compact-hash-check-time: 1m

# Folder or s3://BUCKET/PREFIX/ for scheduled backups. A cluster without data is restored from the newest backup. The folder must exist, and should be on a different disk than the data. For S3, keys and region come from the AWS_ variables or the files in ~/.aws; an IAM role can replace the keys. For a store other than Amazon S3, set AWS_ENDPOINT_URL_S3. If this option is empty, no backups are scheduled.
# backup-dir: ''

# Time between two backups.
# backup-interval: 24h

# Number of scheduled backups to keep. 0 keeps all backups. Backups that were saved by hand, or are older than the latest restore, are never removed.
# backup-retention: 7

# Path to a key created by age-keygen. It encrypts scheduled backups, and decrypts them for a restore. Any additional keys in the file are used only to decrypt. Keep a copy of the file, because the backups cannot be restored without it.
# backup-key-file: ''

# Backup from which a new cluster starts, instead of the newest one in --backup-dir. Specify a backup file, a folder or s3://BUCKET/PREFIX/. For a folder or an S3 prefix, the newest backup in it is used. With "none" on all members, the cluster starts empty. This option has no effect while any member has data. Remove the option after the cluster has started.
# restore-from: ''

# ---- Limits ----

# Maximum size of a client request, up to 60 MiB. Must be the same on all members.
# max-request-bytes: 1572864

# Maximum size of a response with several keys. The member can need three times as much memory. 0 selects a fifth of the memory of the container or machine beyond 128 MiB.
# max-response-bytes: 0

# Maximum number of operations in a transaction.
# max-txn-ops: 128

# Maximum number of concurrent streams per client connection.
# max-concurrent-streams: 4294967295

# Minimum interval between the pings of a client. A client that pings more often is disconnected. 0s disables the limit.
# grpc-keepalive-min-time: 0s

# Interval at which the server pings idle client connections. 0s disables the pings.
# grpc-keepalive-interval: 30s

# Time to wait for the response to a ping before the connection is closed. 0s disables the timeout.
# grpc-keepalive-timeout: 10s

# Interval of progress notifications for watches that request them and have no events. The minimum is 100ms. 0s selects the default.
# watch-progress-notify-interval: 10m

# After SIGTERM, fail the readiness checks but keep serving for this long, so that load balancers can move their clients. A second signal ends the wait.
# shutdown-delay: 0s

# Time allowed for requests in progress to finish during a graceful shutdown. Keep it shorter than the time after which your service manager kills the process.
# shutdown-grace: 10s

# ---- HTTP ----

# Level of detail at /metrics. "extensive" adds latency histograms for each gRPC method.
# metrics: basic

# Additional URLs that serve only /metrics and the health checks.
# listen-metrics-urls: ''

# URLs to listen on for HTTP clients (JSON gateway, metrics, health). If this is set, the URLs in --listen-client-urls serve only gRPC.
# listen-client-http-urls: ''

# Serve the JSON API below /v3/.
# enable-grpc-gateway: true

# Serve the web console at /console. Users log in with their usual credentials. With "read-only", the console cannot be used to make changes.
# console: on

# Origins whose web pages may send HTTP requests to this member, in addition to the origin of the member itself. "*" allows all origins.
# cors: ''

# Host names that web browsers may use to reach this member without TLS, in addition to the names in its URLs. "*" allows all names. This check prevents DNS rebinding.
# host-whitelist: ''

# ---- Auth ----

# Path to a file with the root password. If the cluster has never had users, the members create the root user and enable authentication before they serve clients. If the cluster has users or roles but authentication is disabled, the member exits. Set this option on all members.
# initial-root-password-file: ''

# Type of authentication tokens: "simple", or "jwt" for signed JSON Web Tokens. Must be the same on all members.
# auth-token: simple

# Time in seconds after which an unused simple token expires.
# auth-token-ttl: 300

# Maximum number of leases per user while authentication is enabled. It does not apply to users with the root role. 0 disables the limit. Must be the same on all members.
# max-leases-per-user: 10000

# Cost of hashing a password with bcrypt. Raising the cost by 1 doubles the hashing time.
# bcrypt-cost: 10

# ---- Logging ----

# Minimum level of log messages. "debug" logs every message between members.
log-level: info

# Format of the log. "console" writes one readable line per event. Default: console on a terminal, and json otherwise.
# log-format:

# Log a warning when a request takes longer than this. For each method, at most one warning is logged every 10 seconds.
# warning-unary-request-duration: 300ms

# Log a warning when applying a write takes longer than this. For each kind of write, at most one warning is logged every 10 seconds.
# warning-apply-duration: 100ms

# Path to the audit log. It records logins, maintenance, rejected requests, and changes to users, roles and members. SIGHUP reopens the file.
# audit-log: ''

# Level of detail of --audit-log. "all" also records writes to keys and leases, but not the written values.
# audit-log-level: changes

# Log destinations: stderr, stdout or file paths. "default" and "systemd/journal" also mean stderr.
# log-outputs: default

# Rotate the files in --log-outputs according to --log-rotation-config-json.
# enable-log-rotation: false

# Log rotation settings: the maximum size in MiB, the maximum age in days, the number of old files to keep (0 keeps all of them), and whether to use local time and compression.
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

# Number of calls to trace per million. A call is always traced if the client is already tracing it.
# distributed-tracing-sampling-rate: 0
