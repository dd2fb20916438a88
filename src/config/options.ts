import { QUIET_MS } from '../lib/logger.js';
import { authToken } from './auth-token.js';
import { backupLocation } from './backups.js';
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
  type Option,
  option,
  optionalUrls,
  text,
  urls,
  wholeNumber,
} from './option.js';

const UINT32 = 2 ** 32 - 1;
const DAY = 86_400_000;
const YEAR = 366 * DAY;
const MIB = 1024 ** 2;
const GIB = 1024 ** 3;

/** A write must fit into a single message between members. */
export const MOST_REQUEST_BYTES = 60 * MIB;
export const DEFAULT_QUOTA_BYTES = 2 * GIB;
export const DEFAULT_RETENTION_HOURS = 1;
export const MIN_PROGRESS_INTERVAL_MS = 100;

/** The options of `raftkv server`, grouped as in the help. */
export const groups = {
  Member: {
    name: option({
      flag: 'name',
      kind: text,
      defaultText: 'default',
      help: 'Name of this member. Must be one of the names in --initial-cluster.',
    }),
    dataDir: option({
      flag: 'data-dir',
      kind: text,
      defaultText: null,
      help: 'Path to the data directory. Use a local disk with fast fsync. Default: <name>.raftkv.',
    }),
    walDir: option({
      flag: 'wal-dir',
      kind: file,
      defaultText: '',
      help: 'Path to a separate directory for the Raft log, on a faster disk.',
    }),
    listenPeerUrls: option({
      flag: 'listen-peer-urls',
      kind: urls,
      defaultText: 'http://localhost:2380',
      help: 'URLs to listen on for peer traffic, such as http://0.0.0.0:2380.',
    }),
    listenClientUrls: option({
      flag: 'listen-client-urls',
      kind: urls,
      defaultText: 'http://localhost:2379',
      help:
        'URLs to listen on for client traffic, such as http://0.0.0.0:2379. ' +
        'Port 0 selects a free port.',
    }),
  },
  Cluster: {
    initialAdvertisePeerUrls: option({
      flag: 'initial-advertise-peer-urls',
      kind: urls,
      defaultText: null,
      help:
        'Peer URLs of this member for the other members. Must equal its entries in ' +
        '--initial-cluster. Default: --listen-peer-urls, localhost for a wildcard.',
    }),
    advertiseClientUrls: option({
      flag: 'advertise-client-urls',
      kind: urls,
      defaultText: null,
      help:
        'Client URLs of this member in the member list. Default: --listen-client-urls, ' +
        'localhost for a wildcard.',
    }),
    initialCluster: option({
      flag: 'initial-cluster',
      kind: initialCluster,
      defaultText: null,
      help:
        'Peer URLs of all members, including this one. A member with data ignores it. Default: ' +
        'only this member.',
    }),
    discoverySrv: option({
      flag: 'discovery-srv',
      kind: text,
      defaultText: '',
      help:
        'DNS domain whose SRV records _etcd-server._tcp and _etcd-server-ssl._tcp list the ' +
        'members, instead of --initial-cluster.',
    }),
    discoverySrvName: option({
      flag: 'discovery-srv-name',
      kind: text,
      defaultText: '',
      help:
        'Suffix of the SRV service names, if one domain has several clusters: ' +
        '_etcd-server-NAME._tcp.',
    }),
    initialClusterState: option({
      flag: 'initial-cluster-state',
      kind: oneOf('new', 'existing'),
      defaultText: 'new',
      help:
        '"new" to create a cluster, "existing" to join one after `member add`. ' +
        'A member with data ignores it.',
    }),
    forceNewCluster: option({
      flag: 'force-new-cluster',
      kind: boolean,
      defaultText: 'false',
      help:
        'Start a new cluster with this member only and its current data, for a single start: ' +
        'when a majority is lost and there is no backup.',
    }),
    initialClusterToken: option({
      flag: 'initial-cluster-token',
      kind: text,
      defaultText: 'etcd-cluster',
      help:
        'Cluster and member IDs are derived from it, ' +
        'so that clusters with equal URLs stay distinct.',
    }),
    strictReconfigCheck: option({
      flag: 'strict-reconfig-check',
      kind: boolean,
      defaultText: 'true',
      help: 'Reject membership changes that could cause a loss of quorum.',
    }),
    maxLearners: option({
      flag: 'max-learners',
      kind: wholeNumber(0, 1000),
      defaultText: '1',
      help: 'Maximum number of learners in the cluster. Must be the same on all members.',
    }),
  },
  'Self-managed cluster': {
    join: option({
      flag: 'join',
      kind: list,
      defaultText: '',
      help:
        'Peer addresses of the replicas as host:port, instead of --initial-cluster. ' +
        'All addresses of a name count. The replicas bootstrap or join a cluster, which manages ' +
        'its members itself. Name and peer URLs are then derived, unless given. ' +
        'Needs --peer-secret-file or peer certificates, except on loopback.',
    }),
    voters: option({
      flag: 'voters',
      kind: wholeNumber(1, 9),
      defaultText: '3',
      help:
        'Number of members that vote. All further ones are learners. A new cluster needs this ' +
        'many replicas. Must be the same on all of them.',
    }),
    allowBootstrap: option({
      flag: 'allow-bootstrap',
      kind: boolean,
      defaultText: 'true',
      help:
        'Bootstrap a cluster if no replica has one. Turn it off after the first start, ' +
        'so that a lost cluster is not replaced by an empty one.',
    }),
    leaveOnStop: option({
      flag: 'leave-on-stop',
      kind: boolean,
      defaultText: 'false',
      help: 'Leave the cluster when stopping. For a temporary data directory.',
    }),
  },
  Consensus: {
    heartbeatIntervalMs: option({
      flag: 'heartbeat-interval',
      kind: milliseconds(10, 10_000),
      defaultText: '100',
      help:
        'Time between heartbeats of the leader. Across data centers: ' +
        'about the round-trip time between members.',
    }),
    electionTimeoutMs: option({
      flag: 'election-timeout',
      kind: milliseconds(50, 50_000),
      defaultText: '1000',
      help:
        'Time without a heartbeat after which a follower starts an election: ' +
        'about 10 times --heartbeat-interval, the same on all members.',
    }),
    preVote: option({
      flag: 'pre-vote',
      kind: boolean,
      defaultText: 'true',
      help:
        'Run a pre-vote before an election, ' +
        'so that a member that rejoins does not disturb a healthy leader.',
    }),
    snapshotCount: option({
      flag: 'snapshot-count',
      kind: wholeNumber(1, UINT32),
      defaultText: '10000',
      help:
        'Number of applied entries after which the log is truncated; fewer if they are large. ' +
        'Lower values need less memory.',
    }),
    snapshotCatchupEntries: option({
      flag: 'snapshot-catchup-entries',
      kind: wholeNumber(0, UINT32),
      defaultText: '5000',
      help: 'Number of applied entries to keep in memory for a follower that is down.',
    }),
    unsafeNoFsync: option({
      flag: 'unsafe-no-fsync',
      kind: boolean,
      defaultText: 'false',
      help: 'Disable fsync, for tests: a crash of the machine loses acknowledged writes and votes.',
    }),
  },
  Security: {
    tlsDir: option({
      flag: 'tls-dir',
      kind: file,
      defaultText: '',
      help:
        'Path to a folder with tls.crt, tls.key and ca.crt, as `raftkv certs` creates it. ' +
        'Enables TLS on both ports, and requires certificates of members and, unless ' +
        '--client-cert-auth is false, of clients. The other options override it.',
    }),
    certFile: option({
      flag: 'cert-file',
      kind: file,
      defaultText: '',
      help:
        'Path to the TLS certificate for clients (PEM), ' +
        'followed by its intermediate certificates. Reloaded when it changes.',
    }),
    keyFile: option({
      flag: 'key-file',
      kind: file,
      defaultText: '',
      help: 'Path to the private key of --cert-file (PEM, without a passphrase).',
    }),
    clientCertAuth: option({
      flag: 'client-cert-auth',
      kind: boolean,
      defaultText: 'false',
      help:
        'Require client certificates signed by --trusted-ca-file. The common name is the user, ' +
        'unless the client sends a token.',
    }),
    trustedCaFile: option({
      flag: 'trusted-ca-file',
      kind: file,
      defaultText: '',
      help: 'Path to the CA certificates that verify client certificates. Clients then need one.',
    }),
    clientCrlFile: option({
      flag: 'client-crl-file',
      kind: file,
      defaultText: '',
      help: 'Path to the certificate revocation list for client certificates (PEM or DER).',
    }),
    clientCertAllowedHostname: option({
      flag: 'client-cert-allowed-hostname',
      kind: list,
      defaultText: '',
      help: 'Host names of which a client certificate must match at least one.',
    }),
    autoTls: option({
      flag: 'auto-tls',
      kind: boolean,
      defaultText: 'false',
      help:
        'Generate a self-signed certificate for clients on the first start. ' +
        'They cannot verify the server.',
    }),
    clientCertFile: option({
      flag: 'client-cert-file',
      kind: file,
      defaultText: '',
      help:
        "Path to the certificate with which the health check connects to this member's client " +
        'port, if it differs from --cert-file.',
    }),
    clientKeyFile: option({
      flag: 'client-key-file',
      kind: file,
      defaultText: '',
      help: 'Path to the private key of --client-cert-file.',
    }),
    peerCertFile: option({
      flag: 'peer-cert-file',
      kind: file,
      defaultText: '',
      help: 'Path to the TLS certificate for peer traffic, used as server and as client.',
    }),
    peerKeyFile: option({
      flag: 'peer-key-file',
      kind: file,
      defaultText: '',
      help: 'Path to the private key of --peer-cert-file.',
    }),
    peerClientCertAuth: option({
      flag: 'peer-client-cert-auth',
      kind: boolean,
      defaultText: 'false',
      help: 'Require peer certificates signed by --peer-trusted-ca-file. Always in production.',
    }),
    peerTrustedCaFile: option({
      flag: 'peer-trusted-ca-file',
      kind: file,
      defaultText: '',
      help: 'Path to the CA certificates that verify peer certificates. Peers then need one.',
    }),
    peerCrlFile: option({
      flag: 'peer-crl-file',
      kind: file,
      defaultText: '',
      help: 'Path to the certificate revocation list for peer certificates (PEM or DER).',
    }),
    peerCertAllowedCn: option({
      flag: 'peer-cert-allowed-cn',
      kind: list,
      defaultText: '',
      help:
        'Common names of which a peer certificate must have one. ' +
        'Then it need not name the host of its member.',
    }),
    peerCertAllowedHostname: option({
      flag: 'peer-cert-allowed-hostname',
      kind: list,
      defaultText: '',
      help:
        'Host names of which a peer certificate must match one. ' +
        'Then it need not name the host of its member.',
    }),
    peerSkipClientSanVerification: option({
      flag: 'peer-skip-client-san-verification',
      kind: boolean,
      defaultText: 'false',
      help:
        'Do not check the address of a connecting peer against the host names in its ' +
        'certificate.',
    }),
    peerAutoTls: option({
      flag: 'peer-auto-tls',
      kind: boolean,
      defaultText: 'false',
      help:
        'Generate a self-signed certificate for peers on the first start. ' +
        'Use it with --peer-secret-file.',
    }),
    peerClientCertFile: option({
      flag: 'peer-client-cert-file',
      kind: file,
      defaultText: '',
      help: 'Path to the certificate for connecting to peers, if it differs from --peer-cert-file.',
    }),
    peerClientKeyFile: option({
      flag: 'peer-client-key-file',
      kind: file,
      defaultText: '',
      help: 'Path to the private key of --peer-client-cert-file.',
    }),
    peerSecretFile: option({
      flag: 'peer-secret-file',
      kind: file,
      defaultText: '',
      help:
        'Path to a secret that all members share and prove to each other: ' +
        '`openssl rand -hex 32`. A second line can have another accepted one.',
    }),
    peerSecretOptional: option({
      flag: 'peer-secret-optional',
      kind: boolean,
      defaultText: 'false',
      help:
        'Also connect to members without a secret, ' +
        'while --peer-secret-file is introduced in a running cluster.',
    }),
    selfSignedCertValidity: option({
      flag: 'self-signed-cert-validity',
      kind: wholeNumber(1, 100),
      defaultText: '1',
      help:
        'Validity in years of the certificates that --auto-tls and --peer-auto-tls generate. ' +
        'They are renewed only at a start.',
    }),
    cipherSuites: option({
      flag: 'cipher-suites',
      kind: cipherSuites,
      defaultText: '',
      help: 'Cipher suites below TLS 1.3, by their Go names. Empty: the defaults of Node.js.',
    }),
    tlsMinVersion: option({
      flag: 'tls-min-version',
      kind: oneOf('TLS1.2', 'TLS1.3'),
      defaultText: 'TLS1.2',
      help: 'Minimum TLS version.',
    }),
    tlsMaxVersion: option({
      flag: 'tls-max-version',
      kind: oneOf('', 'TLS1.2', 'TLS1.3'),
      defaultText: '',
      help: 'Maximum TLS version. Empty: the highest supported version.',
    }),
  },
  Maintenance: {
    quotaBackendBytes: option({
      flag: 'quota-backend-bytes',
      kind: wholeNumber(),
      defaultText: '0',
      help:
        'Storage limit of the key space in bytes, the same on all members. Above it, ' +
        'only reads and deletes are accepted. ' +
        `0: ${DEFAULT_QUOTA_BYTES / GIB} GiB; negative: no limit.`,
    }),
    autoCompactionMode: option({
      flag: 'auto-compaction-mode',
      kind: oneOf('periodic', 'revision'),
      defaultText: 'periodic',
      help:
        'Interpretation of --auto-compaction-retention: ' +
        'periodic (time) or revision (number of revisions).',
    }),
    autoCompactionRetention: option({
      flag: 'auto-compaction-retention',
      kind: text,
      defaultText: null,
      help:
        'History to keep: a duration (hours without a unit) or a number of revisions. 0: all. ' +
        `Default: ${DEFAULT_RETENTION_HOURS}h, or 0 with revision.`,
    }),
    initialCorruptCheck: option({
      flag: 'initial-corrupt-check',
      kind: boolean,
      defaultText: 'false',
      help:
        'Compare the data with the other members before serving. ' +
        'The member does not start when the data differs.',
    }),
    corruptCheckTimeMs: option({
      flag: 'corrupt-check-time',
      kind: duration(0, YEAR),
      defaultText: '0s',
      help:
        'Interval at which the leader compares all data of all members, such as 12h, ' +
        'and raises the CORRUPT alarm when it differs. 0s: never.',
    }),
    compactHashCheckEnabled: option({
      flag: 'compact-hash-check-enabled',
      kind: boolean,
      defaultText: 'false',
      help:
        'Let the leader compare what the members have kept, after each compaction. ' +
        'Must be the same on all members.',
    }),
    compactHashCheckTimeMs: option({
      flag: 'compact-hash-check-time',
      kind: duration(1_000, YEAR),
      defaultText: '1m',
      help: 'Interval of the comparison that --compact-hash-check-enabled enables.',
    }),
    backupDir: option({
      flag: 'backup-dir',
      kind: backupLocation,
      defaultText: '',
      help:
        'Folder or s3://BUCKET/PREFIX/ for scheduled backups. Of the members that share it, one ' +
        'writes each backup. Use another disk than for the data. S3 needs AWS_ACCESS_KEY_ID and ' +
        'AWS_SECRET_ACCESS_KEY, and AWS_REGION or AWS_ENDPOINT_URL. Empty: no backups.',
    }),
    backupIntervalMs: option({
      flag: 'backup-interval',
      kind: duration(1_000, YEAR),
      defaultText: '24h',
      help: 'Time between two backups.',
    }),
    backupRetention: option({
      flag: 'backup-retention',
      kind: wholeNumber(0, 100_000),
      defaultText: '7',
      help: 'Number of backups to keep. 0: all. Those from before a restore are never removed.',
    }),
    restoreFrom: option({
      flag: 'restore-from',
      kind: backupLocation,
      defaultText: '',
      help:
        'Backup with which a new cluster begins: a file, or the newest one of a folder or of ' +
        's3://BUCKET/PREFIX/. It has no effect while any member has data. ' +
        'If the folder or prefix has no backup, the cluster begins empty.',
    }),
  },
  Limits: {
    maxRequestBytes: option({
      flag: 'max-request-bytes',
      kind: wholeNumber(0),
      defaultText: '1572864',
      help:
        `Maximum size of a client request in bytes, up to ${MOST_REQUEST_BYTES / MIB} MiB. ` +
        'Must be the same on all members.',
    }),
    maxTxnOps: option({
      flag: 'max-txn-ops',
      kind: wholeNumber(1, 100_000),
      defaultText: '128',
      help: 'Maximum number of operations in a transaction.',
    }),
    maxConcurrentStreams: option({
      flag: 'max-concurrent-streams',
      kind: wholeNumber(1, UINT32),
      defaultText: '4294967295',
      help: 'Maximum number of concurrent streams per client connection.',
    }),
    grpcKeepaliveMinTimeMs: option({
      flag: 'grpc-keepalive-min-time',
      kind: duration(0, DAY),
      defaultText: '0s',
      help:
        'Minimum interval between pings of a client. ' +
        'The connection of a client that pings more often is closed. 0s: no limit.',
    }),
    grpcKeepaliveIntervalMs: option({
      flag: 'grpc-keepalive-interval',
      kind: duration(0, DAY),
      defaultText: '30s',
      help: 'Interval at which the server pings idle client connections. 0s: never.',
    }),
    grpcKeepaliveTimeoutMs: option({
      flag: 'grpc-keepalive-timeout',
      kind: duration(0, DAY),
      defaultText: '10s',
      help:
        'Time to wait for the response to a ping before the connection is closed. ' +
        '0s: no limit.',
    }),
    watchProgressNotifyIntervalMs: option({
      flag: 'watch-progress-notify-interval',
      kind: duration(0, DAY),
      defaultText: '10m',
      help:
        'Interval of progress notifications for watches that request them and have no events. ' +
        `At least ${MIN_PROGRESS_INTERVAL_MS}ms; 0s: the default.`,
    }),
    shutdownGraceMs: option({
      flag: 'shutdown-grace',
      kind: duration(0, 600_000),
      defaultText: '10s',
      help:
        'Time for requests in progress to finish after SIGTERM. ' +
        'Shorter than the time after which the process is killed.',
    }),
  },
  HTTP: {
    metrics: option({
      flag: 'metrics',
      kind: oneOf('basic', 'extensive'),
      defaultText: 'basic',
      help: 'Level of detail at /metrics. extensive adds latency histograms for each gRPC method.',
    }),
    listenMetricsUrls: option({
      flag: 'listen-metrics-urls',
      kind: optionalUrls,
      defaultText: '',
      help: 'Additional URLs that serve only /metrics, /health, /livez and /readyz.',
    }),
    listenClientHttpUrls: option({
      flag: 'listen-client-http-urls',
      kind: optionalUrls,
      defaultText: '',
      help:
        'URLs to listen on for HTTP clients (JSON gateway, metrics, health). ' +
        '--listen-client-urls then serve only gRPC.',
    }),
    enableGrpcGateway: option({
      flag: 'enable-grpc-gateway',
      kind: boolean,
      defaultText: 'true',
      help: 'Serve the JSON API below /v3/.',
    }),
    console: option({
      flag: 'console',
      kind: oneOf('on', 'read-only', 'off'),
      defaultText: 'on',
      help:
        'Serve the web console at /console. Users log in as for any request. read-only: ' +
        'it offers no changes.',
    }),
    cors: option({
      flag: 'cors',
      kind: list,
      defaultText: '',
      help: 'Other origins whose web pages may send HTTP requests; "*" allows all.',
    }),
    hostWhitelist: option({
      flag: 'host-whitelist',
      kind: list,
      defaultText: '',
      help:
        'Host names that web browsers may use for this member without TLS, ' +
        'besides those in its URLs; "*" accepts any. Prevents DNS rebinding.',
    }),
  },
  Auth: {
    authToken: option({
      flag: 'auth-token',
      kind: authToken,
      defaultText: 'simple',
      help:
        'Type of authentication tokens, the same on all members: simple, ' +
        'or jwt for signed JSON Web Tokens.',
    }),
    authTokenTtlSeconds: option({
      flag: 'auth-token-ttl',
      kind: wholeNumber(1, 86_400),
      defaultText: '300',
      help: 'Time in seconds after which an unused simple token expires.',
    }),
    passwordCost: option({
      flag: 'bcrypt-cost',
      kind: wholeNumber(4, 31),
      defaultText: '10',
      help: 'Cost of hashing a password with bcrypt: each step doubles it.',
    }),
  },
  Logging: {
    logLevel: option({
      flag: 'log-level',
      kind: logLevel,
      defaultText: 'info',
      help: 'Minimum level of log messages. debug logs every message between members.',
    }),
    logFormat: option({
      flag: 'log-format',
      kind: oneOf('json', 'console'),
      defaultText: null,
      help: 'json, or console for one readable line per event. Default: console on a terminal.',
    }),
    warningUnaryRequestDurationMs: option({
      flag: 'warning-unary-request-duration',
      kind: duration(0, DAY),
      defaultText: '300ms',
      help:
        'Log a warning when a request takes longer. ' +
        `At most one warning per method in ${QUIET_MS / 1000} seconds.`,
    }),
    warningApplyDurationMs: option({
      flag: 'warning-apply-duration',
      kind: duration(0, DAY),
      defaultText: '100ms',
      help:
        'Log a warning when applying a write takes longer. ' +
        `At most one warning per kind of write in ${QUIET_MS / 1000} seconds.`,
    }),
    auditLog: option({
      flag: 'audit-log',
      kind: file,
      defaultText: '',
      help:
        'Path to the audit log: logins, changes of users, roles and members, maintenance, ' +
        'and rejected requests. SIGHUP reopens it.',
    }),
    auditLogLevel: option({
      flag: 'audit-log-level',
      kind: oneOf('changes', 'all'),
      defaultText: 'changes',
      help: 'all adds writes of keys and leases to --audit-log, without values.',
    }),
    logOutputs: option({
      flag: 'log-outputs',
      kind: list,
      defaultText: 'default',
      help:
        'Log destinations: stderr, stdout, default and systemd/journal (stderr too), ' +
        'or paths of files.',
    }),
    enableLogRotation: option({
      flag: 'enable-log-rotation',
      kind: boolean,
      defaultText: 'false',
      help: 'Rotate the files in --log-outputs according to --log-rotation-config-json.',
    }),
    logRotation: option({
      flag: 'log-rotation-config-json',
      kind: logRotation,
      defaultText:
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
      help:
        'Maximum size in MiB, maximum age in days and number of old files to keep (0: all), ' +
        'local time, and compression.',
    }),
  },
  Tracing: {
    enableDistributedTracing: option({
      flag: 'enable-distributed-tracing',
      kind: boolean,
      defaultText: 'false',
      help: 'Send traces of client calls to an OpenTelemetry collector.',
    }),
    distributedTracingAddress: option({
      flag: 'distributed-tracing-address',
      kind: hostAndPort,
      defaultText: 'localhost:4317',
      help: 'Host and port of the collector. It must accept OTLP over gRPC without TLS.',
    }),
    distributedTracingServiceName: option({
      flag: 'distributed-tracing-service-name',
      kind: text,
      defaultText: 'etcd',
      help: 'Service name in the traces. Must be the same on all members.',
    }),
    distributedTracingInstanceId: option({
      flag: 'distributed-tracing-instance-id',
      kind: text,
      defaultText: '',
      help:
        'Instance ID in the traces, such as the name of the member. ' +
        'Must be different on each member.',
    }),
    distributedTracingSamplingRate: option({
      flag: 'distributed-tracing-sampling-rate',
      kind: wholeNumber(0, 1_000_000),
      defaultText: '0',
      help: 'Calls to trace per million. Calls that the client traces are always included.',
    }),
  },
};

export const options = {
  ...groups.Member,
  ...groups.Cluster,
  ...groups['Self-managed cluster'],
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

const optionByFlag = new Map<string, Option<unknown>>(
  optionKeys.map((key) => [options[key].flag, options[key]]),
);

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
