import { hostname } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import { isLoopback } from '../lib/names.js';
import { ConfigError } from './errors.js';
import { type OptionKey, type OptionNames, options, type OptionValues } from './options.js';
import { type PeerPort, unprotectedPeerUrl } from './peer-secret.js';
import { type HostPort, parseUrl, tcpUrl } from './urls.js';

const PEER_PORT = 2380;

/** The settings of a replica of a self-managed cluster. */
export interface SelfManagementConfig {
  readonly voters: number;
  readonly allowsBootstrap: boolean;
  readonly leavesOnStop: boolean;
}

/** The options that a running replica reloads from its configuration file. */
export interface ReplicaOptions {
  readonly join: readonly string[];
  readonly voters: number;
}

/**
 * Parses an address at which this replica looks for other replicas: `host:port`, or a URL. An
 * address without a scheme uses the scheme of this replica's peer URLs.
 *
 * @throws ConfigError
 */
export function parseAddress(option: string, text: string, isSecure = false): HostPort {
  if (text.includes('://')) return parseUrl(option, text);
  if (!/:\d+$/.test(text)) {
    throw new ConfigError(`${option}: expected host:port such as peers:2380, found "${text}"`);
  }
  return parseUrl(option, `${isSecure ? 'https' : 'http'}://${text}`);
}

/**
 * Applies the defaults of a self-managed cluster. These defaults allow all replicas to be started
 * with the same options.
 *
 * @param values the option values, with the usual defaults already filled in
 * @throws ConfigError
 */
export function withReplicaDefaults(
  values: OptionValues,
  isGiven: (key: OptionKey) => boolean,
  names: OptionNames,
): OptionValues {
  const addresses = values.join.map((text) => parseAddress(names.join, text));
  const listenPeerUrls = isGiven('listenPeerUrls')
    ? values.listenPeerUrls
    : [defaultListenUrl(values, addresses)];
  const port = listenPeerUrls[0]?.port || PEER_PORT;
  const derivedName = port === PEER_PORT ? hostname() : `${hostname()}-${port}`;
  return {
    ...values,
    listenPeerUrls,
    name: isGiven('name') ? values.name : derivedName,
    // Do not name the directory after the host name, because a new container gets a new host name
    // but keeps the same volume.
    dataDir: values.dataDir ?? `${values.name}.raftkv`,
  };
}

function defaultListenUrl(values: OptionValues, addresses: readonly HostPort[]): HostPort {
  const like = values.initialAdvertisePeerUrls?.[0] ?? addresses[0];
  const isLocal = addresses.length > 0 && addresses.every(({ host }) => isLoopback(host));
  const hasTls = values.peerCertFile !== null || values.peerAutoTls;
  return tcpUrl(isLocal ? '127.0.0.1' : '0.0.0.0', like?.port || PEER_PORT, hasTls);
}

/**
 * Returns the settings of a replica of a self-managed cluster.
 *
 * @throws ConfigError if an unauthenticated peer could join the cluster, or if this replica listens
 *   on no peer URL
 */
export function resolveSelfManagement(
  values: OptionValues & PeerPort,
  names: OptionNames,
): SelfManagementConfig {
  if (values.listenPeerUrls.length === 0) {
    throw new ConfigError(`${names.join} needs a URL in ${names.listenPeerUrls}`);
  }
  const open = unprotectedPeerUrl(values, names);
  if (open !== null) {
    throw new ConfigError(
      `${names.join}: anybody who reaches ${open.url} could join the cluster, ` +
        `and could then read and change all data; ${open.remedy}`,
    );
  }
  const { voters, allowBootstrap: allowsBootstrap, leaveOnStop: leavesOnStop } = values;
  return { voters, allowsBootstrap, leavesOnStop };
}

/** Returns why a member without data and without addresses to join must not start, or null. */
export function bootstrapRefusal(
  { allowBootstrap, initialClusterState }: OptionValues,
  names: OptionNames,
): ConfigError | null {
  if (allowBootstrap || initialClusterState === 'existing') return null;
  return new ConfigError(
    `${names.allowBootstrap} is false, but this member has no data and no cluster to join; ` +
      `set ${names.join} or ${names.initialClusterState} existing, or allow the bootstrap`,
  );
}

/**
 * Warns about options that have no effect. Some options apply only to self-managed clusters, and
 * some apply only to clusters that are not self-managed.
 */
export function selfManagementWarnings(
  isSelfManaged: boolean,
  values: OptionValues,
  names: OptionNames,
): string[] {
  const ignored: readonly OptionKey[] = isSelfManaged
    ? ['initialCluster', 'initialClusterState', 'initialClusterToken', 'maxLearners']
    : ['voters', 'lostCluster', 'leaveOnStop'];
  const condition = `${isSelfManaged ? 'with' : 'without'} ${names.join}`;
  const isChanged = (key: OptionKey) =>
    !isDeepStrictEqual(values[key], options[key].read(undefined, ''));
  return ignored.filter(isChanged).map((key) => `${names[key]} has no effect ${condition}`);
}
