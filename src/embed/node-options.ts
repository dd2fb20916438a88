import { programConfig } from '../config/config.js';
import { ConfigError } from '../config/errors.js';
import { didYouMean } from '../config/names.js';
import { type OptionKey, optionKeys, type OptionValues } from '../config/options.js';
import type { LoadedConfig } from '../config/server-config.js';
import type { HostPort } from '../config/urls.js';
import type { Logger } from '../lib/logger.js';

/** Options of `raftkv server` that concern only the program. */
type ProgramOption =
  | 'logLevel'
  | 'logFormat'
  | 'logOutputs'
  | 'enableLogRotation'
  | 'logRotation'
  | 'discoverySrv'
  | 'discoverySrvName';

/** How an application writes the value of an option. */
type Written<T> = T extends readonly HostPort[]
  ? readonly string[]
  : T extends ConfigError | null
    ? never
    : T extends string | number | boolean | readonly string[]
      ? T
      : string;

/**
 * The options of `raftkv server` in camel case. Times are in milliseconds. config/README.md
 * describes them.
 */
type ServerOptions = {
  readonly [
    Key in Exclude<OptionKey, ProgramOption | 'initialCluster' | 'initialAdvertisePeerUrls'>
  ]?: Written<OptionValues[Key]>;
};

/** The options of startNode. The defaults are those of `raftkv server`, except for the URLs. */
export interface NodeOptions extends ServerOptions {
  /** Must be one of the names in `initialCluster`. */
  readonly name: string;
  /** Path to the data directory. Created if it does not exist. */
  readonly dataDir: string;
  /** The peer URLs of all members, by name. Default: only this member. */
  readonly initialCluster?: Readonly<Record<string, string>>;
  /** Peer URLs to advertise. Default: the entry in `initialCluster`. */
  readonly advertisePeerUrls?: readonly string[];
  /**
   * URLs to listen on for peers. Default: `advertisePeerUrls`, and none in a single-member cluster.
   */
  readonly listenPeerUrls?: readonly string[];
  /** URLs to listen on for other clients. Default: none. */
  readonly listenClientUrls?: readonly string[];
  /**
   * A pino logger or a compatible object. Default: errors and important warnings go to
   * `process.emitWarning`, and other lines are discarded.
   */
  readonly logger?: Logger;
  /** Cancels the start, or closes the node after the start. */
  readonly signal?: AbortSignal;
}

/** The options that decide how the member runs. Plain data, which can be sent to a thread. */
export type MemberOptions = Omit<NodeOptions, 'logger' | 'signal'>;

/** The ids of a single member are derived from this URL, as in `raftkv server`. */
const LONE_PEER_URL = 'http://localhost:2380';

/** @throws ConfigError */
export function nodeConfig(options: MemberOptions): LoadedConfig {
  const { name, initialCluster, advertisePeerUrls, ...others } = options;
  const unknown = Object.keys(others).find((key) => !optionKeys.includes(key as OptionKey));
  if (unknown !== undefined) {
    throw new ConfigError(
      `${unknown} is not an option of startNode${didYouMean(unknown, optionKeys)}`,
    );
  }
  const advertised = advertisePeerUrls ?? [initialCluster?.[name] ?? LONE_PEER_URL];
  const isAlone = initialCluster === undefined || Object.keys(initialCluster).length === 1;
  const urls = {
    initialAdvertisePeerUrls: advertised,
    listenPeerUrls: isAlone ? [] : advertised,
    listenClientUrls: [],
  };
  return programConfig({ ...urls, ...others, name, initialCluster }, nameOf);
}

/** All names are the same as in ServerConfig, except for one. */
function nameOf(key: OptionKey): string {
  return key === 'initialAdvertisePeerUrls' ? 'advertisePeerUrls' : key;
}
