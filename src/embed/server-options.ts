// Do not edit. `npm run rewrite` generates this file from the options in src/config/groups.

/** The options of `raftkv server` that {@link NodeOptions.server} accepts. */
export interface ServerOptions {
  /** Path to a separate directory for the Raft log, for example on a faster disk. */
  readonly 'wal-dir'?: string | undefined;
  /**
   * Client URLs that this member publishes in the member list. Default: --listen-client-urls, with
   * localhost in place of a wildcard address.
   */
  readonly 'advertise-client-urls'?: string | readonly string[] | undefined;
  /**
   * Use "new" to create a cluster, or "existing" to join one after `member add`. A member that
   * already has data ignores this option. Default: `new`.
   */
  readonly 'initial-cluster-state'?: 'new' | 'existing' | undefined;
  /**
   * Start a new cluster that has only this member and its current data. Set it for one start only.
   * This is the equivalent of `raftkv repair` for a member that is not running. Default: `false`.
   */
  readonly 'force-new-cluster'?: boolean | undefined;
  /**
   * Token from which the cluster and member IDs are derived, so that clusters with the same URLs
   * stay distinct. Default: `etcd-cluster`.
   */
  readonly 'initial-cluster-token'?: string | undefined;
  /** Reject membership changes that could cause a loss of quorum. Default: `true`. */
  readonly 'strict-reconfig-check'?: boolean | undefined;
  /** Maximum number of learners in the cluster. Must be the same on all members. Default: `1`. */
  readonly 'max-learners'?: number | undefined;
  /**
   * IDs of clusters that are permanently lost. A replica that has seen a cluster refuses to
   * bootstrap a new one until the old cluster is listed here. You need to set this option on only
   * one replica, and you can safely leave it set.
   */
  readonly 'lost-cluster'?: string | readonly string[] | undefined;
  /**
   * Leave the cluster when the member stops. Use it with a temporary data directory. Default:
   * `false`.
   */
  readonly 'leave-on-stop'?: boolean | undefined;
  /**
   * Time between the leader's heartbeats. Across data centers, set it to about the round-trip time
   * between members. Default: `100`.
   */
  readonly 'heartbeat-interval'?: string | number | undefined;
  /**
   * Time without a heartbeat after which a follower starts an election. Set it to about 10 times
   * --heartbeat-interval, and to the same value on all members. Default: `1000`.
   */
  readonly 'election-timeout'?: string | number | undefined;
  /**
   * Run a pre-vote before an election, so that a member that rejoins does not disturb a healthy
   * leader. Default: `true`.
   */
  readonly 'pre-vote'?: boolean | undefined;
  /**
   * Number of applied entries after which the log is truncated. Large entries cause an earlier
   * truncation. With a lower value, the member uses less memory. Default: `10000`.
   */
  readonly 'snapshot-count'?: number | undefined;
  /**
   * Number of applied entries to keep in memory so that a follower that is down can later catch up
   * without a snapshot. Default: `100000`.
   */
  readonly 'snapshot-catchup-entries'?: number | undefined;
  /**
   * Disable fsync. Use it only for tests, because a crash of the machine then loses acknowledged
   * writes and votes. Default: `false`.
   */
  readonly 'unsafe-no-fsync'?: boolean | undefined;
  /**
   * Path to a folder with tls.crt, tls.key and ca.crt, as created by `raftkv certs`. Enables TLS on
   * the client and peer ports. Members and clients then need a certificate. To accept clients
   * without one, set --client-cert-auth=false. The other TLS options override --tls-dir.
   */
  readonly 'tls-dir'?: string | undefined;
  /**
   * Path to the TLS certificate for the client port (PEM). In the file, the certificate is followed
   * by its intermediate certificates. The file is reloaded when it changes.
   */
  readonly 'cert-file'?: string | undefined;
  /** Path to the private key of --cert-file (PEM, without a passphrase). */
  readonly 'key-file'?: string | undefined;
  /**
   * Require client certificates signed by --trusted-ca-file. The common name of the certificate is
   * used as the user name, unless the client sends a token. Default: `false`.
   */
  readonly 'client-cert-auth'?: boolean | undefined;
  /**
   * Path to the CA certificates that verify client certificates. If this is set, clients need a
   * certificate.
   */
  readonly 'trusted-ca-file'?: string | undefined;
  /** Path to the certificate revocation list for client certificates (PEM or DER). */
  readonly 'client-crl-file'?: string | undefined;
  /** Allowed common names. A client certificate must have one of them. */
  readonly 'client-cert-allowed-cn'?: string | readonly string[] | undefined;
  /** Allowed host names. A client certificate must match at least one of them. */
  readonly 'client-cert-allowed-hostname'?: string | readonly string[] | undefined;
  /**
   * Generate a self-signed certificate for the client port on the first start. Clients cannot
   * verify it. Default: `false`.
   */
  readonly 'auto-tls'?: boolean | undefined;
  /**
   * Path to the certificate with which the health check connects to this member's client port, if
   * it differs from --cert-file.
   */
  readonly 'client-cert-file'?: string | undefined;
  /** Path to the private key of --client-cert-file. */
  readonly 'client-key-file'?: string | undefined;
  /**
   * Path to the TLS certificate for peer traffic. It is used as both the server and the client
   * certificate.
   */
  readonly 'peer-cert-file'?: string | undefined;
  /** Path to the private key of --peer-cert-file. */
  readonly 'peer-key-file'?: string | undefined;
  /**
   * Require peer certificates signed by --peer-trusted-ca-file. Always set it in production if
   * peers use certificates. Default: `false`.
   */
  readonly 'peer-client-cert-auth'?: boolean | undefined;
  /**
   * Path to the CA certificates that verify peer certificates. If this is set, peers need a
   * certificate.
   */
  readonly 'peer-trusted-ca-file'?: string | undefined;
  /** Path to the certificate revocation list for peer certificates (PEM or DER). */
  readonly 'peer-crl-file'?: string | undefined;
  /**
   * Allowed common names. A peer certificate must have one of them. The certificate then does not
   * need to contain the peer's host name.
   */
  readonly 'peer-cert-allowed-cn'?: string | readonly string[] | undefined;
  /**
   * Allowed host names. A peer certificate must match one of them. The certificate then does not
   * need to contain the peer's own host name.
   */
  readonly 'peer-cert-allowed-hostname'?: string | readonly string[] | undefined;
  /**
   * Do not check the address of a connecting peer against the host names in its certificate.
   * Default: `false`.
   */
  readonly 'peer-skip-client-san-verification'?: boolean | undefined;
  /**
   * Generate a self-signed certificate for the peer port on the first start. It encrypts the
   * traffic but does not authenticate peers. It is not needed with --peer-secret-file. Default:
   * `false`.
   */
  readonly 'peer-auto-tls'?: boolean | undefined;
  /** Path to the certificate for connecting to peers, if it differs from --peer-cert-file. */
  readonly 'peer-client-cert-file'?: string | undefined;
  /** Path to the private key of --peer-client-cert-file. */
  readonly 'peer-client-key-file'?: string | undefined;
  /**
   * Path to a file with a secret that all members share to authenticate and encrypt their traffic.
   * Create the secret with `openssl rand -hex 32`. During a rotation, the file can hold a second
   * secret on another line. Changes to the file take effect without a restart.
   */
  readonly 'peer-secret-file'?: string | undefined;
  /**
   * Also allow connections to and from members that have no secret. Use this option while you add
   * --peer-secret-file to a running cluster. Default: `false`.
   */
  readonly 'peer-secret-optional'?: boolean | undefined;
  /**
   * Validity in years of the certificates that --auto-tls and --peer-auto-tls generate. They are
   * renewed only when the member starts. Default: `1`.
   */
  readonly 'self-signed-cert-validity'?: number | undefined;
  /**
   * Cipher suites for TLS 1.2, named as in Go. If this is empty, the Node.js defaults are used.
   */
  readonly 'cipher-suites'?: string | readonly string[] | undefined;
  /** Minimum TLS version. Default: `TLS1.2`. */
  readonly 'tls-min-version'?: 'TLS1.2' | 'TLS1.3' | undefined;
  /** Maximum TLS version. If this is empty, the maximum is the highest supported version. */
  readonly 'tls-max-version'?: 'TLS1.2' | 'TLS1.3' | undefined;
  /**
   * Storage limit of the key space, such as 4Gi. Must be the same on all members. When the limit is
   * exceeded, only reads and deletes are accepted. 0 selects 2 GiB, and a negative value disables
   * the limit. Default: `0`.
   */
  readonly 'quota-backend-bytes'?: string | number | undefined;
  /**
   * Interpretation of --auto-compaction-retention: periodic (time) or revision (number of
   * revisions). Default: `periodic`.
   */
  readonly 'auto-compaction-mode'?: 'periodic' | 'revision' | undefined;
  /**
   * Amount of history to keep: a duration (a plain number means hours) or a number of revisions. 0
   * keeps the entire history. Default: 1h, or 0 in revision mode.
   */
  readonly 'auto-compaction-retention'?: string | undefined;
  /**
   * Before serving clients, check that this member has the same data as the other members. The
   * member does not start if the data differs. Default: `false`.
   */
  readonly 'initial-corrupt-check'?: boolean | undefined;
  /**
   * Interval, such as 12h, at which the leader compares all data across the members. If the data
   * differs, the leader raises the CORRUPT alarm. 0s disables the check. Default: `0s`.
   */
  readonly 'corrupt-check-time'?: string | number | undefined;
  /**
   * Make the leader periodically compare the data that the members kept after compaction. Set this
   * option to the same value on all members. Default: `false`.
   */
  readonly 'compact-hash-check-enabled'?: boolean | undefined;
  /** Interval between comparisons when --compact-hash-check-enabled is set. Default: `1m`. */
  readonly 'compact-hash-check-time'?: string | number | undefined;
  /**
   * Folder or s3://BUCKET/PREFIX/ for scheduled backups. A cluster without data is restored from
   * the newest backup. The folder must exist, and should be on a different disk than the data. For
   * S3, keys and region come from the AWS_ variables or the files in ~/.aws; an IAM role can
   * replace the keys. For a store other than Amazon S3, set AWS_ENDPOINT_URL_S3. If this option is
   * empty, no backups are scheduled.
   */
  readonly 'backup-dir'?: string | undefined;
  /** Time between two backups. Default: `24h`. */
  readonly 'backup-interval'?: string | number | undefined;
  /**
   * Number of scheduled backups to keep. 0 keeps all backups. Backups that were saved by hand, or
   * are older than the latest restore, are never removed. Default: `7`.
   */
  readonly 'backup-retention'?: number | undefined;
  /**
   * Path to a key created by age-keygen. It encrypts scheduled backups, and decrypts them for a
   * restore. Any additional keys in the file are used only to decrypt. Keep a copy of the file,
   * because the backups cannot be restored without it.
   */
  readonly 'backup-key-file'?: string | undefined;
  /**
   * Backup from which a new cluster starts, instead of the newest one in --backup-dir. Specify a
   * backup file, a folder or s3://BUCKET/PREFIX/. For a folder or an S3 prefix, the newest backup
   * in it is used. With "none" on all members, the cluster starts empty. This option has no effect
   * while any member has data. Remove the option after the cluster has started.
   */
  readonly 'restore-from'?: string | undefined;
  /**
   * Maximum size of a client request, up to 60 MiB. Must be the same on all members. Default:
   * `1572864`.
   */
  readonly 'max-request-bytes'?: string | number | undefined;
  /**
   * Maximum size of a response with several keys. The member can need three times as much memory. 0
   * selects a fifth of the memory of the container or machine beyond 128 MiB. Default: `0`.
   */
  readonly 'max-response-bytes'?: string | number | undefined;
  /** Maximum number of operations in a transaction. Default: `128`. */
  readonly 'max-txn-ops'?: number | undefined;
  /** Maximum number of concurrent streams per client connection. Default: `4294967295`. */
  readonly 'max-concurrent-streams'?: number | undefined;
  /**
   * Minimum interval between the pings of a client. A client that pings more often is disconnected.
   * 0s disables the limit. Default: `0s`.
   */
  readonly 'grpc-keepalive-min-time'?: string | number | undefined;
  /**
   * Interval at which the server pings idle client connections. 0s disables the pings. Default:
   * `30s`.
   */
  readonly 'grpc-keepalive-interval'?: string | number | undefined;
  /**
   * Time to wait for the response to a ping before the connection is closed. 0s disables the
   * timeout. Default: `10s`.
   */
  readonly 'grpc-keepalive-timeout'?: string | number | undefined;
  /**
   * Interval of progress notifications for watches that request them and have no events. The
   * minimum is 100ms. 0s selects the default. Default: `10m`.
   */
  readonly 'watch-progress-notify-interval'?: string | number | undefined;
  /**
   * Time allowed for requests in progress to finish during a graceful shutdown. Keep it shorter
   * than the time after which your service manager kills the process. Default: `10s`.
   */
  readonly 'shutdown-grace'?: string | number | undefined;
  /**
   * Level of detail at /metrics. "extensive" adds latency histograms for each gRPC method. Default:
   * `basic`.
   */
  readonly metrics?: 'basic' | 'extensive' | undefined;
  /** Additional URLs that serve only /metrics and the health checks. */
  readonly 'listen-metrics-urls'?: string | readonly string[] | undefined;
  /**
   * URLs to listen on for HTTP clients (JSON gateway, metrics, health). If this is set, the URLs in
   * --listen-client-urls serve only gRPC.
   */
  readonly 'listen-client-http-urls'?: string | readonly string[] | undefined;
  /** Serve the JSON API below /v3/. Default: `true`. */
  readonly 'enable-grpc-gateway'?: boolean | undefined;
  /**
   * Serve the web console at /console. Users log in with their usual credentials. With "read-only",
   * the console cannot be used to make changes. Default: `on`.
   */
  readonly console?: 'on' | 'read-only' | 'off' | undefined;
  /**
   * Origins whose web pages may send HTTP requests to this member, in addition to the origin of the
   * member itself. "*" allows all origins.
   */
  readonly cors?: string | readonly string[] | undefined;
  /**
   * Host names that web browsers may use to reach this member without TLS, in addition to the names
   * in its URLs. "*" allows all names. This check prevents DNS rebinding.
   */
  readonly 'host-whitelist'?: string | readonly string[] | undefined;
  /**
   * Path to a file with the root password. If the cluster has never had users, the members create
   * the root user and enable authentication before they serve clients. If the cluster has users or
   * roles but authentication is disabled, the member exits. Set this option on all members.
   */
  readonly 'initial-root-password-file'?: string | undefined;
  /**
   * Type of authentication tokens: "simple", or "jwt" for signed JSON Web Tokens. Must be the same
   * on all members. Default: `simple`.
   */
  readonly 'auth-token'?: string | undefined;
  /** Time in seconds after which an unused simple token expires. Default: `300`. */
  readonly 'auth-token-ttl'?: number | undefined;
  /**
   * Maximum number of leases per user while authentication is enabled. It does not apply to users
   * with the root role. 0 disables the limit. Must be the same on all members. Default: `10000`.
   */
  readonly 'max-leases-per-user'?: number | undefined;
  /**
   * Cost of hashing a password with bcrypt. Raising the cost by 1 doubles the hashing time.
   * Default: `10`.
   */
  readonly 'bcrypt-cost'?: number | undefined;
  /**
   * Log a warning when a request takes longer than this. For each method, at most one warning is
   * logged every 10 seconds. Default: `300ms`.
   */
  readonly 'warning-unary-request-duration'?: string | number | undefined;
  /**
   * Log a warning when applying a write takes longer than this. For each kind of write, at most one
   * warning is logged every 10 seconds. Default: `100ms`.
   */
  readonly 'warning-apply-duration'?: string | number | undefined;
  /**
   * Path to the audit log. It records logins, maintenance, rejected requests, and changes to users,
   * roles and members. SIGHUP reopens the file.
   */
  readonly 'audit-log'?: string | undefined;
  /**
   * Level of detail of --audit-log. "all" also records writes to keys and leases, but not the
   * written values. Default: `changes`.
   */
  readonly 'audit-log-level'?: 'changes' | 'all' | undefined;
  /** Send traces of client calls to an OpenTelemetry collector. Default: `false`. */
  readonly 'enable-distributed-tracing'?: boolean | undefined;
  /**
   * Host and port of the collector. It must accept OTLP over gRPC without TLS. Default:
   * `localhost:4317`.
   */
  readonly 'distributed-tracing-address'?: string | undefined;
  /** Service name in the traces. Must be the same on all members. Default: `etcd`. */
  readonly 'distributed-tracing-service-name'?: string | undefined;
  /**
   * Instance ID in the traces, such as the name of the member. Must be different on each member.
   */
  readonly 'distributed-tracing-instance-id'?: string | undefined;
  /**
   * Number of calls to trace per million. A call is always traced if the client is already tracing
   * it. Default: `0`.
   */
  readonly 'distributed-tracing-sampling-rate'?: number | undefined;
}
