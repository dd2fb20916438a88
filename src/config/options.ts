import { authToken } from './auth-token.js';
import {
  boolean,
  cipherSuites,
  duration,
  file,
  hostAndPort,
  initialCluster,
  list,
  logLevel,
  logRotation,
  milliseconds,
  oneOf,
  option,
  optionalUrls,
  text,
  urls,
  wholeNumber,
  type Option,
} from './option.js';

const UINT32 = 2 ** 32 - 1;
const DAY = 86_400_000;
const YEAR = 366 * DAY;

/** The options of `raftkv server`, as in the help: flag, kind, default, help. */
// prettier-ignore
export const groups = {
  Member: {
    name: option('name', text, 'default', 'Name of this member. Must be one of the names in --initial-cluster.'),
    dataDir: option('data-dir', text, null, 'Path to the data directory. Use a local disk with fast fsync. Default: <name>.raftkv.'),
    walDir: option('wal-dir', file, '', 'Path to a separate directory for the Raft log, on a faster disk.'),
    listenPeerUrls: option('listen-peer-urls', urls, 'http://localhost:2380', 'URLs to listen on for peer traffic, such as http://0.0.0.0:2380.'),
    listenClientUrls: option('listen-client-urls', urls, 'http://localhost:2379', 'URLs to listen on for client traffic, such as http://0.0.0.0:2379. Port 0 selects a free port.'),
  },
  Cluster: {
    initialAdvertisePeerUrls: option('initial-advertise-peer-urls', urls, null, 'Peer URLs of this member for the other members. Must equal its entries in --initial-cluster. Default: --listen-peer-urls, localhost for a wildcard.'),
    advertiseClientUrls: option('advertise-client-urls', urls, null, 'Client URLs of this member in the member list. Default: --listen-client-urls, localhost for a wildcard.'),
    initialCluster: option('initial-cluster', initialCluster, null, 'Peer URLs of all members, including this one. A member with data ignores it. Default: only this member.'),
    discoverySrv: option('discovery-srv', text, '', 'DNS domain whose SRV records _etcd-server._tcp and _etcd-server-ssl._tcp list the members, instead of --initial-cluster.'),
    discoverySrvName: option('discovery-srv-name', text, '', 'Suffix of the SRV service names, if one domain has several clusters: _etcd-server-NAME._tcp.'),
    initialClusterState: option('initial-cluster-state', oneOf('new', 'existing'), 'new', '"new" to create a cluster, "existing" to join one after `member add`. A member with data ignores it.'),
    forceNewCluster: option('force-new-cluster', boolean, 'false', 'Start a new cluster with this member only and its current data, for a single start: when a majority is lost and there is no backup.'),
    initialClusterToken: option('initial-cluster-token', text, 'etcd-cluster', 'Cluster and member IDs are derived from it, so that clusters with equal URLs stay distinct.'),
    strictReconfigCheck: option('strict-reconfig-check', boolean, 'true', 'Reject membership changes that could cause a loss of quorum.'),
    maxLearners: option('max-learners', wholeNumber(0, 1000), '1', 'Maximum number of learners in the cluster. Must be the same on all members.'),
  },
  Consensus: {
    heartbeatIntervalMs: option('heartbeat-interval', milliseconds(10, 10_000), '100', 'Time between heartbeats of the leader. Across data centers: about the round-trip time between members.'),
    electionTimeoutMs: option('election-timeout', milliseconds(50, 50_000), '1000', 'Time without a heartbeat after which a follower starts an election: about 10 times --heartbeat-interval, the same on all members.'),
    preVote: option('pre-vote', boolean, 'true', 'Run a pre-vote before an election, so that a member that rejoins does not disturb a healthy leader.'),
    snapshotCount: option('snapshot-count', wholeNumber(1, UINT32), '10000', 'Number of applied entries after which the log is truncated. Lower values need less memory.'),
    snapshotCatchupEntries: option('snapshot-catchup-entries', wholeNumber(0, UINT32), '5000', 'Number of applied entries to keep in the log for slow followers.'),
    unsafeNoFsync: option('unsafe-no-fsync', boolean, 'false', 'Disable fsync, for tests: a crash of the machine loses acknowledged writes and votes.'),
  },
  Security: {
    certFile: option('cert-file', file, '', 'Path to the TLS certificate for clients (PEM), followed by its intermediate certificates. Reloaded when it changes.'),
    keyFile: option('key-file', file, '', 'Path to the private key of --cert-file (PEM, without a passphrase).'),
    clientCertAuth: option('client-cert-auth', boolean, 'false', 'Require client certificates signed by --trusted-ca-file. The common name is the user, unless the client sends a token.'),
    trustedCaFile: option('trusted-ca-file', file, '', 'Path to the CA certificates that verify client certificates. Clients then need one.'),
    clientCrlFile: option('client-crl-file', file, '', 'Path to the certificate revocation list for client certificates (PEM or DER).'),
    clientCertAllowedHostname: option('client-cert-allowed-hostname', list, '', 'Host names of which a client certificate must match at least one.'),
    autoTls: option('auto-tls', boolean, 'false', 'Generate a self-signed certificate for clients on the first start. They cannot verify the server.'),
    clientCertFile: option('client-cert-file', file, '', "Path to the certificate with which the health check connects to this member's client port, if it differs from --cert-file."),
    clientKeyFile: option('client-key-file', file, '', 'Path to the private key of --client-cert-file.'),
    peerCertFile: option('peer-cert-file', file, '', 'Path to the TLS certificate for peer traffic, used as server and as client.'),
    peerKeyFile: option('peer-key-file', file, '', 'Path to the private key of --peer-cert-file.'),
    peerClientCertAuth: option('peer-client-cert-auth', boolean, 'false', 'Require peer certificates signed by --peer-trusted-ca-file. Always in production.'),
    peerTrustedCaFile: option('peer-trusted-ca-file', file, '', 'Path to the CA certificates that verify peer certificates. Peers then need one.'),
    peerCrlFile: option('peer-crl-file', file, '', 'Path to the certificate revocation list for peer certificates (PEM or DER).'),
    peerCertAllowedCn: option('peer-cert-allowed-cn', list, '', 'Common names of which a peer certificate must have one. Then it need not name the host of its member.'),
    peerCertAllowedHostname: option('peer-cert-allowed-hostname', list, '', 'Host names of which a peer certificate must match one. Then it need not name the host of its member.'),
    peerSkipClientSanVerification: option('peer-skip-client-san-verification', boolean, 'false', 'Do not check the address of a connecting peer against the host names in its certificate.'),
    peerAutoTls: option('peer-auto-tls', boolean, 'false', 'Generate a self-signed certificate for peers on the first start. Use it with --peer-secret-file.'),
    peerClientCertFile: option('peer-client-cert-file', file, '', 'Path to the certificate for connecting to peers, if it differs from --peer-cert-file.'),
    peerClientKeyFile: option('peer-client-key-file', file, '', 'Path to the private key of --peer-client-cert-file.'),
    peerSecretFile: option('peer-secret-file', file, '', 'Path to a secret that all members share and prove to each other: `openssl rand -hex 32`. A second line can have another accepted one.'),
    peerSecretOptional: option('peer-secret-optional', boolean, 'false', 'Also connect to members without a secret, while --peer-secret-file is introduced in a running cluster.'),
    selfSignedCertValidity: option('self-signed-cert-validity', wholeNumber(1, 100), '1', 'Validity in years of the certificates that --auto-tls and --peer-auto-tls generate. They are renewed only at a start.'),
    cipherSuites: option('cipher-suites', cipherSuites, '', 'Cipher suites below TLS 1.3, by their Go names. Empty: the defaults of Node.js.'),
    tlsMinVersion: option('tls-min-version', oneOf('TLS1.2', 'TLS1.3'), 'TLS1.2', 'Minimum TLS version.'),
    tlsMaxVersion: option('tls-max-version', oneOf('', 'TLS1.2', 'TLS1.3'), '', 'Maximum TLS version. Empty: the highest supported version.'),
  },
  Maintenance: {
    quotaBackendBytes: option('quota-backend-bytes', wholeNumber(), '0', 'Storage limit of the key space in bytes, the same on all members. Above it, only reads and deletes are accepted. 0: 2 GiB; negative: no limit.'),
    autoCompactionMode: option('auto-compaction-mode', oneOf('periodic', 'revision'), 'periodic', 'Interpretation of --auto-compaction-retention: periodic (time) or revision (number of revisions).'),
    autoCompactionRetention: option('auto-compaction-retention', text, null, 'History to keep: a duration (hours without a unit) or a number of revisions. 0: all. Default: 1h, or 0 with revision.'),
    initialCorruptCheck: option('initial-corrupt-check', boolean, 'false', 'Compare the data with the other members before serving. The member does not start when the data differs.'),
    corruptCheckTimeMs: option('corrupt-check-time', duration(0, YEAR), '0s', 'Interval at which the leader compares all data of all members, such as 12h, and raises the CORRUPT alarm when it differs. 0s: never.'),
    compactHashCheckEnabled: option('compact-hash-check-enabled', boolean, 'false', 'Let the leader compare what the members have kept, after each compaction. Must be the same on all members.'),
    compactHashCheckTimeMs: option('compact-hash-check-time', duration(1_000, YEAR), '1m', 'Interval of the comparison that --compact-hash-check-enabled enables.'),
    backupDir: option('backup-dir', file, '', 'Directory to which this member writes backups for `raftkv snapshot restore`. Use another disk than for the data. Empty: no backups.'),
    backupIntervalMs: option('backup-interval', duration(1_000, YEAR), '24h', 'Time between two backups.'),
    backupRetention: option('backup-retention', wholeNumber(0, 100_000), '7', 'Number of backups of this member to keep. 0: all.'),
  },
  Limits: {
    maxRequestBytes: option('max-request-bytes', wholeNumber(0), '1572864', 'Maximum size of a client request in bytes, up to 60 MiB. Must be the same on all members.'),
    maxTxnOps: option('max-txn-ops', wholeNumber(1, 100_000), '128', 'Maximum number of operations in a transaction.'),
    maxConcurrentStreams: option('max-concurrent-streams', wholeNumber(1, UINT32), '4294967295', 'Maximum number of concurrent streams per client connection.'),
    grpcKeepaliveMinTimeMs: option('grpc-keepalive-min-time', duration(0, DAY), '0s', 'Minimum interval between pings of a client. The connection of a client that pings more often is closed. 0s: no limit.'),
    grpcKeepaliveIntervalMs: option('grpc-keepalive-interval', duration(0, DAY), '30s', 'Interval at which the server pings idle client connections. 0s: never.'),
    grpcKeepaliveTimeoutMs: option('grpc-keepalive-timeout', duration(0, DAY), '10s', 'Time to wait for the response to a ping before the connection is closed. 0s: no limit.'),
    watchProgressNotifyIntervalMs: option('watch-progress-notify-interval', duration(0, DAY), '10m', 'Interval of progress notifications for watches that request them and have no events. At least 100ms; 0s: the default.'),
    shutdownGraceMs: option('shutdown-grace', duration(0, 600_000), '10s', 'Time for requests in progress to finish after SIGTERM. Shorter than the time after which the process is killed.'),
  },
  HTTP: {
    metrics: option('metrics', oneOf('basic', 'extensive'), 'basic', 'Level of detail at /metrics. extensive adds latency histograms for each gRPC method.'),
    listenMetricsUrls: option('listen-metrics-urls', optionalUrls, '', 'Additional URLs that serve only /metrics, /health, /livez and /readyz.'),
    listenClientHttpUrls: option('listen-client-http-urls', optionalUrls, '', 'URLs to listen on for HTTP clients (JSON gateway, metrics, health). --listen-client-urls then serve only gRPC.'),
    enableGrpcGateway: option('enable-grpc-gateway', boolean, 'true', 'Serve the JSON API below /v3/.'),
    console: option('console', oneOf('on', 'read-only', 'off'), 'on', 'Serve the web console at /console. Users log in as for any request. read-only: it offers no changes.'),
    cors: option('cors', list, '', 'Other origins whose web pages may send HTTP requests; "*" allows all.'),
    hostWhitelist: option('host-whitelist', list, '', 'Host names that web browsers may use for this member without TLS, besides those in its URLs; "*" accepts any. Prevents DNS rebinding.'),
  },
  Auth: {
    authToken: option('auth-token', authToken, 'simple', 'Type of authentication tokens, the same on all members: simple, or jwt for signed JSON Web Tokens.'),
    authTokenTtlSeconds: option('auth-token-ttl', wholeNumber(1, 86_400), '300', 'Time in seconds after which an unused simple token expires.'),
    passwordCost: option('bcrypt-cost', wholeNumber(4, 31), '10', 'Cost of hashing a password with bcrypt: each step doubles it.'),
  },
  Logging: {
    logLevel: option('log-level', logLevel, 'info', 'Minimum level of log messages. debug logs every message between members.'),
    logFormat: option('log-format', oneOf('json', 'console'), null, 'json, or console for one readable line per event. Default: console on a terminal.'),
    warningUnaryRequestDurationMs: option('warning-unary-request-duration', duration(0, DAY), '300ms', 'Log a warning when a request takes longer. At most one warning per method in 10 seconds.'),
    warningApplyDurationMs: option('warning-apply-duration', duration(0, DAY), '100ms', 'Log a warning when applying a write takes longer. At most one warning per kind of write in 10 seconds.'),
    auditLog: option('audit-log', file, '', 'Path to the audit log: logins, changes of users, roles and members, maintenance, and rejected requests. SIGHUP reopens it.'),
    auditLogLevel: option('audit-log-level', oneOf('changes', 'all'), 'changes', 'all adds writes of keys and leases to --audit-log, without values.'),
    logOutputs: option('log-outputs', list, 'default', 'Log destinations: stderr, stdout, default and systemd/journal (stderr too), or paths of files.'),
    enableLogRotation: option('enable-log-rotation', boolean, 'false', 'Rotate the files in --log-outputs according to --log-rotation-config-json.'),
    logRotation: option('log-rotation-config-json', logRotation, '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}', 'Maximum size in MiB, maximum age in days and number of old files to keep (0: all), local time, and compression.'),
  },
  Tracing: {
    enableDistributedTracing: option('enable-distributed-tracing', boolean, 'false', 'Send traces of client calls to an OpenTelemetry collector.'),
    distributedTracingAddress: option('distributed-tracing-address', hostAndPort, 'localhost:4317', 'Host and port of the collector. It must accept OTLP over gRPC without TLS.'),
    distributedTracingServiceName: option('distributed-tracing-service-name', text, 'etcd', 'Service name in the traces. Must be the same on all members.'),
    distributedTracingInstanceId: option('distributed-tracing-instance-id', text, '', 'Instance ID in the traces, such as the name of the member. Must be different on each member.'),
    distributedTracingSamplingRate: option('distributed-tracing-sampling-rate', wholeNumber(0, 1_000_000), '0', 'Calls to trace per million. Calls that the client traces are always included.'),
  },
};

export const options = {
  ...groups.Member,
  ...groups.Cluster,
  ...groups.Consensus,
  ...groups.Security,
  ...groups.Maintenance,
  ...groups.Limits,
  ...groups.HTTP,
  ...groups.Auth,
  ...groups.Logging,
  ...groups.Tracing,
};

export type OptionKey = keyof typeof options;

/** The values of all options before `resolveConfig` checks them together. */
export type OptionValues = {
  readonly [Key in OptionKey]: (typeof options)[Key] extends Option<infer Value> ? Value : never;
};

export const optionKeys = Object.keys(options) as OptionKey[];

/** Names of flags and keys in earlier versions of etcd. */
const FORMER_NAMES = new Map([
  ['log-output', 'log-outputs'],
  ['snapshot-catch-up-entries', 'snapshot-catchup-entries'],
]);

/** The current name of a flag. Before etcd 3.6, many began with `experimental-`. */
export function currentName(flag: string): string {
  const name = flag.replace(/^experimental-/, '');
  return FORMER_NAMES.get(name) ?? name;
}

const optionByFlag = new Map<string, Option<unknown>>(optionKeys.map((key) => [options[key].flag, options[key]]));

/** @param flag its current or a former name */
export function findOption(flag: string): Option<unknown> | undefined {
  return optionByFlag.get(currentName(flag));
}

/** `--data-dir` is RAFTKV_DATA_DIR in the environment. */
export function environmentName(flag: string): string {
  return `RAFTKV_${flag.toUpperCase().replaceAll('-', '_')}`;
}

/** The name of an option in error messages: a flag, or a property of the options of `startNode`. */
export type NameOf = (key: OptionKey) => string;
