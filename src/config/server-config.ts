import { relative } from 'node:path';
import { MOST_REQUEST_BYTES } from '../lib/limits.js';
import { isLoopback } from '../lib/names.js';
import type { TlsPlan } from '../tls/port-tls.js';
import { type BackupPlan, resolveBackups, type ScheduleKey } from './backups.js';
import { ConfigError, valueOrConfigError } from './errors.js';
import { parseGoDuration } from './go-flags.js';
import { MIN_PROGRESS_INTERVAL_MS } from './groups/clients.js';
import { DEFAULT_QUOTA_BYTES, DEFAULT_RETENTION_HOURS, GIB } from './groups/maintenance.js';
import { deriveMemberId, type IdentifiedMember, identifyCluster } from './initial-cluster.js';
import { FLAG_NAMES, type OptionNames, options, type OptionValues } from './options.js';
import { peerSecretWarnings } from './peer-secret.js';
import { resolveSelfManagement, type SelfManagementConfig } from './self-management.js';
import { tlsPlans, tlsWarnings } from './tls.js';
import { advertised, hasSameUrls, type HostPort, isWildcard, parseUrl, toUrls } from './urls.js';

/**
 * The validated configuration of a server. Most fields are inherited unchanged from `OptionValues`.
 * The fields that are declared here are derived from the options.
 */
export interface ServerConfig extends Omit<OptionValues, ResolvedKey>, ProgramValues {
  readonly dataDir: string;
  readonly initialAdvertisePeerUrls: readonly HostPort[];
  readonly advertiseClientUrls: readonly HostPort[];
  /**
   * The settings that a member needs at its first start, when it has no data yet. If the options
   * for these settings are invalid, this field holds the error. The error is not thrown at once,
   * because a member that already has data does not need the settings.
   */
  readonly bootstrap: Bootstrap | ConfigError;
  /**
   * Null unless the cluster is self-managed. In a self-managed cluster, an advertised URL may have
   * a wildcard host, which the server replaces with the address of this machine.
   */
  readonly selfManagement: SelfManagementConfig | null;
  /** Null if `--host-whitelist` is not set. */
  readonly hostWhitelist: readonly string[] | null;
  readonly logFormat: 'json' | 'console';
  /** Null if there is no limit. */
  readonly quotaBytes: number | null;
  /** Null if the history is compacted only on request. */
  readonly autoCompaction: AutoCompaction | null;
  /**
   * How often the leader compares the members' data. `intervalMs` applies to the check of all data,
   * and `compactionIntervalMs` to the check that follows a compaction. Null turns a check off.
   */
  readonly comparison: {
    readonly intervalMs: number | null;
    readonly compactionIntervalMs: number | null;
  };
  /** Null if this member writes no backups. */
  readonly backups: BackupPlan | null;
  /** TLS for the client, metrics and HTTP ports. */
  readonly clientTls: TlsPlan;
  readonly peerTls: TlsPlan;
}

/** The values that only an embedded node can set. */
export interface ProgramValues {
  /** The secret itself, as an alternative to `peerSecretFile`. */
  readonly peerSecret?: string | undefined;
  /**
   * Whether the application passed a function that discovers the replicas. Such a function is an
   * alternative to listing addresses in `join`.
   */
  readonly hasDiscoverFunction?: boolean;
}

export function isSelfManaged(values: OptionValues & ProgramValues): boolean {
  return values.join.length > 0 || values.hasDiscoverFunction === true;
}

/**
 * The options that `ServerConfig` does not inherit, because it gives them a different type or
 * replaces them with other fields.
 */
type ResolvedKey =
  | 'dataDir'
  | 'initialAdvertisePeerUrls'
  | 'advertiseClientUrls'
  | 'voters'
  | 'allowBootstrap'
  | 'leaveOnStop'
  | 'hostWhitelist'
  | 'logFormat'
  | 'quotaBackendBytes'
  | 'autoCompactionMode'
  | 'autoCompactionRetention'
  | 'corruptCheckTimeMs'
  | 'compactHashCheckEnabled'
  | 'compactHashCheckTimeMs'
  | 'backupDir'
  | ScheduleKey;

type AutoCompaction =
  | { readonly mode: 'periodic'; readonly retentionMs: number }
  | { readonly mode: 'revision'; readonly retainedRevisions: number };

/**
 * The starting point for a member without data: the members in `--initial-cluster`, and the ids
 * that are derived from those members and the cluster token. As in etcd, a member with data ignores
 * these options.
 */
export interface Bootstrap {
  /** In ascending order of their ids. */
  readonly members: readonly IdentifiedMember[];
  readonly memberId: bigint;
  readonly clusterId: bigint;
}

export interface LoadedConfig {
  readonly config: ServerConfig;
  /** One line for each likely mistake that does not prevent the member from starting. */
  readonly warnings: readonly string[];
}

/** etcd advises against a larger quota. */
const LARGE_QUOTA_BYTES = 8 * GIB;
const LARGE_REQUEST_BYTES = 10 * 1024 * 1024;
const HOUR_MS = 3_600_000;
const MIN_RETENTION_MS = 1_000;
const MAX_RETENTION_MS = 200 * 366 * 24 * HOUR_MS;
const DEFAULT_RETENTION = { periodic: `${DEFAULT_RETENTION_HOURS}h`, revision: '0' } as const;

/**
 * Derives values for the options that were not given, and checks that all options are consistent.
 * @throws ConfigError
 */
export function resolveConfig(
  values: OptionValues & ProgramValues,
  names: OptionNames,
  stderrIsTerminal: boolean,
): ServerConfig {
  checkValues(values, names);
  checkPorts(values, names);
  const dataDir = values.dataDir ?? `${values.name}.raftkv`;
  checkWalDir(dataDir, values.walDir, names);
  const isReplica = isSelfManaged(values);
  const advertise = (urls: readonly HostPort[]) => (isReplica ? urls : urls.map(advertised));
  const peerUrls = values.initialAdvertisePeerUrls ?? advertise(values.listenPeerUrls);
  const tls = tlsPlans(values, names);
  const { quotaBackendBytes } = values;
  return {
    ...values,
    dataDir,
    initialAdvertisePeerUrls: peerUrls,
    advertiseClientUrls: values.advertiseClientUrls ?? advertise(values.listenClientUrls),
    maxRequestBytes: Math.min(values.maxRequestBytes, MOST_REQUEST_BYTES),
    bootstrap: isReplica
      ? new ConfigError(
          `the member ID and the cluster ID are not known yet: with ${names.join}, ` +
            'they are assigned when the member joins a cluster',
        )
      : valueOrConfigError(() => resolveBootstrap(values, peerUrls, names)),
    selfManagement: isReplica ? resolveSelfManagement({ ...values, ...tls }, names) : null,
    hostWhitelist: values.hostWhitelist.length === 0 ? null : values.hostWhitelist,
    grpcKeepaliveIntervalMs: values.grpcKeepaliveIntervalMs || Infinity,
    grpcKeepaliveTimeoutMs: values.grpcKeepaliveTimeoutMs || Infinity,
    // As in etcd, 0 selects the default, and any interval that is too short becomes the minimum.
    watchProgressNotifyIntervalMs: Math.max(
      MIN_PROGRESS_INTERVAL_MS,
      values.watchProgressNotifyIntervalMs ||
        options.watchProgressNotifyIntervalMs.read(undefined, ''),
    ),
    logFormat: values.logFormat ?? (stderrIsTerminal ? 'console' : 'json'),
    quotaBytes: quotaBackendBytes < 0 ? null : quotaBackendBytes || DEFAULT_QUOTA_BYTES,
    autoCompaction: resolveAutoCompaction(values, names),
    comparison: {
      intervalMs: values.corruptCheckTimeMs || null,
      compactionIntervalMs: values.compactHashCheckEnabled ? values.compactHashCheckTimeMs : null,
    },
    ...resolveBackups(values, dataDir, names),
    ...tls,
  };
}

function checkValues(values: OptionValues, names: OptionNames): void {
  const { name, heartbeatIntervalMs, electionTimeoutMs, logOutputs } = values;
  if (!/^[^\s,=/\\\0]+$/.test(name)) {
    throw new ConfigError(
      `${names.name}: expected a name without spaces, commas, "=" or slashes, found "${name}"`,
    );
  }
  if (electionTimeoutMs < 5 * heartbeatIntervalMs) {
    throw new ConfigError(
      `${names.electionTimeoutMs} ${electionTimeoutMs} ms is too short for ` +
        `${names.heartbeatIntervalMs} ${heartbeatIntervalMs} ms; ` +
        `the timeout must be at least 5 times the interval (${5 * heartbeatIntervalMs} ms)`,
    );
  }
  if (values.enableLogRotation && logOutputs.every(isStream)) {
    throw new ConfigError(
      `${names.enableLogRotation} needs a log file, ` +
        `but ${names.logOutputs} is ${logOutputs.join()}; add a file`,
    );
  }
}

/** The names inside the data directory that the member reserves for its own databases. */
const RESERVED = /^(raft|raft-1|kv-[01]|lock)([/\\]|$)/;

/**
 * The Raft log may be stored inside the data directory, but not under one of the reserved names.
 *
 * @throws ConfigError
 */
export function checkWalDir(dataDir: string, walDir: string | null, names = FLAG_NAMES): void {
  if (walDir === null) return;
  const path = relative(dataDir, walDir);
  if (path !== '' && !RESERVED.test(path)) return;
  const problem = path === '' ? 'is the same as' : 'is a path reserved for the files of';
  throw new ConfigError(
    `${names.walDir} ${walDir} ${problem} ${names.dataDir} ${dataDir}; ` + 'use another directory',
  );
}

/** Whether an entry of `--log-outputs` is a stream, not a file. */
export function isStream(output: string): boolean {
  return ['default', 'stderr', 'stdout', 'systemd/journal'].includes(output);
}

const LISTEN_KEYS = [
  'listenPeerUrls',
  'listenClientUrls',
  'listenMetricsUrls',
  'listenClientHttpUrls',
] as const;

function checkPorts(values: OptionValues, names: OptionNames): void {
  const all = LISTEN_KEYS.flatMap((key) => values[key].map((at) => ({ key, at })));
  for (const [position, { key, at }] of all.entries()) {
    const other = all
      .slice(position + 1)
      .find((later) => later.key !== key && isSamePort(at, later.at));
    if (other === undefined) continue;
    throw new ConfigError(
      `${names[key]} ${at.url} and ${names[other.key]} ${other.at.url} use the same port; ` +
        'give each its own port',
    );
  }
}

function isSamePort(a: HostPort, b: HostPort): boolean {
  if (a.socketPath !== null || b.socketPath !== null) return a.socketPath === b.socketPath;
  return (
    a.port !== 0 &&
    a.port === b.port &&
    (a.host === b.host || isWildcard(a.host) || isWildcard(b.host))
  );
}

function resolveBootstrap(
  values: OptionValues,
  peerUrls: readonly HostPort[],
  names: OptionNames,
): Bootstrap {
  const { name, initialCluster, initialClusterToken, listenPeerUrls } = values;
  if (initialCluster instanceof ConfigError) throw initialCluster;
  const ownUrls = toUrls(peerUrls);
  const members = initialCluster ?? [{ name, peerURLs: ownUrls }];
  const own = members.find((member) => member.name === name);
  if (own === undefined) {
    const listed = members.map((member) => member.name).join(', ');
    throw new ConfigError(
      `${names.name} ${name} is not in ${names.initialCluster} (${listed}); ` +
        `use one of these names, or add ${name}`,
    );
  }
  if (!hasSameUrls(own.peerURLs, ownUrls)) {
    throw new ConfigError(
      `${names.initialCluster} has ${name}=${own.peerURLs.join()}, ` +
        `but ${names.initialAdvertisePeerUrls} is ${ownUrls.join()}; make them equal`,
    );
  }
  if (listenPeerUrls.length === 0 && members.length > 1) {
    throw new ConfigError(
      `${names.listenPeerUrls} is empty, but the cluster has other members; add a peer URL`,
    );
  }
  const memberId = deriveMemberId(ownUrls, initialClusterToken);
  return { ...identifyCluster(members, initialClusterToken), memberId };
}

/** All URLs to listen on, except those for peers. */
export function clientSideUrls(config: ServerConfig): HostPort[] {
  return [...config.listenClientUrls, ...config.listenMetricsUrls, ...config.listenClientHttpUrls];
}

/** Returns the bootstrap settings, which a member without data needs. @throws ConfigError */
export function requireBootstrap({ bootstrap }: Pick<ServerConfig, 'bootstrap'>): Bootstrap {
  if (bootstrap instanceof ConfigError) throw bootstrap;
  return bootstrap;
}

function resolveAutoCompaction(values: OptionValues, names: OptionNames): AutoCompaction | null {
  const { autoCompactionMode: mode } = values;
  const text = values.autoCompactionRetention ?? DEFAULT_RETENTION[mode];
  const name = names.autoCompactionRetention;
  const isNumber = /^\d{1,15}$/.test(text);
  if (mode === 'revision') {
    if (!isNumber) {
      throw new ConfigError(`${name}: expected a number of revisions, found "${text}"`);
    }
    return Number(text) === 0 ? null : { mode, retainedRevisions: Number(text) };
  }
  const retentionMs = isNumber ? Number(text) * HOUR_MS : parseGoDuration(text);
  if (retentionMs === 0) return null;
  if (retentionMs !== null && retentionMs >= MIN_RETENTION_MS && retentionMs <= MAX_RETENTION_MS) {
    return { mode, retentionMs };
  }
  throw new ConfigError(
    `${name}: expected a duration such as 30m or 24h (at least ${MIN_RETENTION_MS / 1000}s), ` +
      `a number of hours, or 0, found "${text}"`,
  );
}

/** Finds settings that are valid but likely to be mistakes. */
export function* configWarnings(config: ServerConfig, names: OptionNames): Iterable<string> {
  const { authToken, quotaBytes, maxRequestBytes } = config;
  yield* advertisedUrlWarnings(config, names);
  yield* tlsWarnings(config, names);
  yield* peerSecretWarnings(config, names);
  if (quotaBytes !== null && quotaBytes > LARGE_QUOTA_BYTES) {
    yield (
      `${names.quotaBackendBytes} ${quotaBytes} is above ${LARGE_QUOTA_BYTES / GIB} GiB; ` +
      'with that much data, members take a long time to start and to join the cluster'
    );
  }
  if (authToken.kind === 'jwt' && authToken.unknown.length > 0) {
    yield `${names.authToken}: jwt has no option ${authToken.unknown.join(', ')}; remove it`;
  }
  if (config.unsafeNoFsync) {
    yield `${names.unsafeNoFsync}: a crash of the machine loses acknowledged writes and votes`;
  }
  if (maxRequestBytes === MOST_REQUEST_BYTES) {
    yield `${names.maxRequestBytes}: requests above ${maxRequestBytes} bytes are always rejected`;
  } else if (maxRequestBytes > LARGE_REQUEST_BYTES) {
    yield (
      `${names.maxRequestBytes} ${maxRequestBytes}: ` +
      `requests above ${LARGE_REQUEST_BYTES / 2 ** 20} MiB delay all other requests`
    );
  }
}

/**
 * Warns about advertised URLs that other machines cannot reach. Such URLs are the most common
 * mistake that people make when they set up their first cluster.
 */
function* advertisedUrlWarnings(config: ServerConfig, names: OptionNames): Iterable<string> {
  const members = config.bootstrap instanceof ConfigError ? [] : config.bootstrap.members;
  const spansMachines = members
    .flatMap(({ peerURLs }) => peerURLs.map((url) => parseUrl('', url)))
    .some(({ host, socketPath }) => socketPath === null && !isLoopback(host) && !isWildcard(host));
  for (const key of ['initialAdvertisePeerUrls', 'advertiseClientUrls'] as const) {
    for (const { url, host, port, socketPath } of config[key]) {
      const name = `${names[key]} ${url}`;
      if (isWildcard(host) && config.selfManagement === null) {
        yield `${name} is a wildcard address; use the address of this machine`;
      } else if (spansMachines && isLoopback(host)) {
        yield (
          `${name} is a loopback address, but the cluster has members on other machines; ` +
          'use an address that they can reach'
        );
      }
      const isForPeers = key === 'initialAdvertisePeerUrls' && members.length > 1;
      if (isForPeers && port === 0 && socketPath === null) {
        yield `${name} has port 0, so other members cannot connect; set the port`;
      }
    }
  }
}
