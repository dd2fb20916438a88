import { type GivenByProgram, programConfig } from '../config/config.js';
import { ConfigError } from '../config/errors.js';
import { didYouMean } from '../config/names.js';
import { type OptionKey, optionList } from '../config/options.js';
import type { LoadedConfig } from '../config/server-config.js';
import type { ConsoleLogger, Logger } from '../lib/logger.js';
import { is, problemWith, rule } from '../lib/options.js';
import type { ServerOptions } from './generated/server-options.js';

/**
 * Options of `raftkv server` that startNode does not accept, because they apply only to the
 * standalone program or have another name or form in NodeOptions.
 */
const OMITTED: readonly OptionKey[] = [
  'logLevel',
  'logFormat',
  'logOutputs',
  'enableLogRotation',
  'logRotation',
  'shutdownDelayMs',
  'discoverySrv',
  'discoverySrvName',
  'initialCluster',
  'initialAdvertisePeerUrls',
  'join',
  'voters',
  'zone',
  'allowBootstrap',
];

/** Options of `raftkv server` that are at the top level of NodeOptions under the same name. */
const TOP_LEVEL = ['name', 'dataDir', 'listenPeerUrls', 'listenClientUrls'];
const OWN_NAMES = [
  ...TOP_LEVEL,
  'temporary',
  'cluster',
  'initialCluster',
  'advertisePeerUrls',
  'server',
];

/** The name becomes part of a path. */
const TEMPORARY = rule(
  "the application's name, such as 'billing', with up to 64 letters, digits, '-' and '_'",
  (value) => value === false || (typeof value === 'string' && /^[\w-]{1,64}$/.test(value)),
);

/** Maps the names that `NodeOptions.server` accepts to the keys of their options. */
export const SERVER_KEYS = new Map(
  optionList
    .filter(({ key }) => !OMITTED.includes(key) && !TOP_LEVEL.includes(key))
    .map(({ flag, key }) => [flag, key]),
);

/**
 * The options for a cluster that adds and removes its members automatically
 * (docs/how-to/self-managed.md). All options except `zone` must be the same on all replicas.
 */
export interface ClusterOptions {
  /**
   * The peer addresses of the replicas as `host:port`, including replicas that are not ready. If a
   * host name resolves to several addresses, all of them are used. If this option is a function, it
   * is called whenever the node looks for other replicas.
   */
  readonly discover: string | readonly string[] | (() => Promise<readonly string[]>);
  /**
   * A secret of at least 32 random characters. The replicas use it to authenticate each other and
   * to encrypt their traffic. To rotate the secret, add the new one as a second line of this
   * string. You can omit this option if the node has `peer-secret-file` or peer certificates, or
   * listens only on loopback. Otherwise it is required.
   */
  readonly secret?: string | undefined;
  /**
   * The number of voting members, which must be odd. A new cluster needs this many replicas. An
   * existing cluster adopts a new value when all its members are configured with it. Default: 3.
   */
  readonly voters?: number;
  /**
   * The zone, rack or machine of this replica. The cluster spreads its voters over the zones.
   * Default: the host of the advertised peer URL.
   */
  readonly zone?: string | undefined;
  /**
   * Whether this replica may create a new cluster when it finds no existing cluster. Default: true.
   */
  readonly allowBootstrap?: boolean;
}

/**
 * The options of startNode. Except for the URLs, they have the same defaults as in `raftkv server`.
 */
export interface NodeOptions {
  /**
   * The name of the member. The name must appear in `initialCluster`, if that option is set. With
   * the `cluster` option, the default is the host name, followed by the peer port unless the port
   * is 2380.
   */
  readonly name?: string;
  /**
   * Path to the data directory, which is created if it does not exist. Required unless `temporary`
   * is set.
   *
   * **Setting it promises that this member will return with these files.** In a container, the
   * directory must be on a persistent volume. The member stays in the cluster when it stops, and
   * keeps its vote unless another replica takes it. So scaling from three replicas to one loses the
   * majority.
   */
  readonly dataDir?: string | undefined;
  /**
   * With `cluster`, set this to the name of your application instead of setting `dataDir`, if the
   * data may be lost when all replicas stop, as with locks and caches. The member then leaves the
   * cluster when its last node is closed. Its data is in the system's temporary directory, which
   * must survive a crash, and is deleted after the member has left. A replica finds its data by
   * this name, so keep it the same in all releases, and different from other applications.
   */
  readonly temporary?: string | false | undefined;
  /** The peer URLs of all members, by name. Default: only this member. */
  readonly initialCluster?: Readonly<Record<string, string>>;
  /**
   * Set this instead of `initialCluster` to find the other replicas and manage the membership
   * automatically.
   */
  readonly cluster?: ClusterOptions;
  /**
   * Peer URLs to advertise. The default is this member's entry in `initialCluster`. If `cluster` is
   * set, the default is the address of this machine.
   */
  readonly advertisePeerUrls?: readonly string[];
  /**
   * URLs to listen on for peers. The default is `advertisePeerUrls`, but a single-member cluster
   * does not listen for peers by default.
   *
   * If `cluster` is set, the default is to listen on all addresses of this machine. If every
   * address in `discover` is a loopback address, the default is loopback instead. The port is taken
   * from `advertisePeerUrls` or, failing that, from `discover`. If neither has a port, it is 2380.
   */
  readonly listenPeerUrls?: readonly string[];
  /** URLs to listen on for clients that connect over the network. Default: none. */
  readonly listenClientUrls?: readonly string[];
  /**
   * A pino logger, `console`, or an object like one of them. Default: errors and important
   * warnings go to `process.emitWarning`.
   */
  readonly logger?: Logger | ConsoleLogger;
  /** Aborting this signal cancels the start, or closes the node if it has already started. */
  readonly signal?: AbortSignal;
  /**
   * Other options of `raftkv server`, named as in its configuration file (config/README.md):
   * `{ 'backup-dir': '/backups', 'backup-interval': '1h' }`. A duration can also be a number of
   * milliseconds. An unknown name is an error.
   */
  readonly server?: ServerOptions;
}

/**
 * The options that decide how the member runs. All nodes that share a member must agree on them.
 * The options of `server` are at the top level here, under their keys.
 */
export type SharedNodeOptions = Omit<NodeOptions, 'logger' | 'signal' | 'server'> & GivenByProgram;

/** Describes the member that a node wants to start or connect to. */
export interface MemberPlan {
  /** The options of the member, with `dataDir` resolved to an absolute path. */
  readonly options: SharedNodeOptions & { readonly dataDir: string };
  /** True if the application has set `temporary` instead of `dataDir`. */
  readonly isTemporary: boolean;
}

/**
 * The default peer URL of a single-member cluster. As in `raftkv server`, the member id and the
 * cluster id are derived from this URL.
 */
const LONE_PEER_URL = 'http://localhost:2380';

/** @throws ConfigError */
export function nodeConfig(options: SharedNodeOptions): LoadedConfig {
  const { name, initialCluster, advertisePeerUrls, cluster, temporary, ...others } = options;
  // A Raft log in `walDir` would remain after the temporary data has been deleted.
  if (others.walDir !== undefined && temporary) {
    throw new ConfigError('server.wal-dir needs dataDir; remove wal-dir, or replace temporary');
  }
  if (cluster !== undefined) {
    const urls = { initialAdvertisePeerUrls: advertisePeerUrls, listenClientUrls: [] };
    return replicaConfig(cluster, { ...urls, ...others, name, initialCluster });
  }
  if (others.dataDir === undefined) {
    throw new ConfigError('dataDir is required, unless cluster and temporary are set');
  }
  const advertised = advertisePeerUrls ?? [initialCluster?.[name ?? ''] ?? LONE_PEER_URL];
  const isAlone = initialCluster === undefined || Object.keys(initialCluster).length === 1;
  const urls = {
    initialAdvertisePeerUrls: advertised,
    listenPeerUrls: isAlone ? [] : advertised,
    listenClientUrls: [],
  };
  return programConfig({ ...urls, ...others, name, initialCluster }, optionName);
}

/** @throws ConfigError if an option is unknown, or in the wrong place */
export function toSharedOptions(options: NodeOptions): SharedNodeOptions {
  const { server = {}, temporary = false, ...given } = options;
  const problem =
    problemWith('option server of startNode', server, is.object) ??
    problemWith('option temporary of startNode', temporary, TEMPORARY);
  if (problem !== null) throw new ConfigError(problem);
  if (given.dataDir === '') {
    throw new ConfigError('dataDir is empty; set it to the path of a persistent directory');
  }
  if (temporary && given.dataDir !== undefined) {
    throw new ConfigError(
      'dataDir and temporary exclude each other; remove temporary to keep the data in ' +
        `${given.dataDir}, or remove dataDir if the data may be lost when all replicas stop`,
    );
  }
  const unknown = Object.keys(given).find((name) => !OWN_NAMES.includes(name));
  if (unknown !== undefined) throw unknownOption('', unknown);
  const entries = Object.entries(server).map(([flag, value]: [string, unknown]) => {
    const key = SERVER_KEYS.get(flag);
    if (key === undefined) throw unknownOption('server.', flag);
    return [key, value] as const;
  });
  return { ...given, ...(temporary && { temporary }), ...Object.fromEntries(entries) };
}

function unknownOption(prefix: string, name: string): ConfigError {
  const meant = optionList.find(({ key, flag }) => key === name || flag === name);
  const known = [
    ...OWN_NAMES,
    ...Object.values(NAMES),
    ...[...SERVER_KEYS.values()].map(optionName),
  ];
  const hint =
    meant && SERVER_KEYS.has(meant.flag)
      ? `; pass it as server: { '${meant.flag}': ... }`
      : didYouMean(meant ? optionName(meant.key) : prefix + name, known);
  return new ConfigError(`${prefix}${name} is not an option of startNode${hint}`);
}

function replicaConfig(cluster: ClusterOptions, given: GivenByProgram): LoadedConfig {
  const { discover, secret, voters, zone, allowBootstrap, ...others } = cluster;
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) {
    const known = ['discover', 'secret', 'voters', 'zone', 'allowBootstrap'];
    const hint = OWN_NAMES.includes(unknown)
      ? `; pass ${unknown} beside cluster`
      : didYouMean(unknown, known);
    throw new ConfigError(`cluster.${unknown} is not an option${hint}`);
  }
  const hasDiscoverFunction = typeof discover === 'function';
  if (!hasDiscoverFunction && !discover?.length) {
    throw new ConfigError(
      'cluster.discover: expected host:port, a list of such addresses, or a function',
    );
  }
  const join = hasDiscoverFunction ? undefined : discover;
  const values = { ...given, join, voters, zone, allowBootstrap };
  const nameInCluster = (key: OptionKey) =>
    key === 'peerSecretFile' && given.peerSecretFile === undefined
      ? 'cluster.secret'
      : optionName(key);
  return programConfig(values, nameInCluster, { peerSecret: secret, hasDiscoverFunction });
}

/** The options whose names in NodeOptions differ from their names in ServerConfig. */
const NAMES: Partial<Record<OptionKey, string>> = {
  initialAdvertisePeerUrls: 'advertisePeerUrls',
  join: 'cluster.discover',
  voters: 'cluster.voters',
  zone: 'cluster.zone',
  allowBootstrap: 'cluster.allowBootstrap',
};

/** The name under which an application knows a property of SharedNodeOptions. */
export function optionName(key: string): string {
  const [flag] = [...SERVER_KEYS].find(([, other]) => other === key) ?? [];
  return flag === undefined ? (NAMES[key as OptionKey] ?? key) : `server.${flag}`;
}
