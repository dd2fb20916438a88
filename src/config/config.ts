import type { Logger } from '../lib/logger.js';
import { reloading } from '../tls/reloading.js';
import { SCHEDULE_KEYS } from './backups.js';
import { checkDiscoveryFlags } from './discovery-srv.js';
import { ConfigError } from './errors.js';
import { readFeatureGates } from './feature-gates.js';
import type { FlagTexts, GatheredOptions } from './flags.js';
import { imageDefaults, VOLUME_VARIABLE } from './image.js';
import { initialClusterText } from './initial-cluster.js';
import type { Given } from './option.js';
import {
  currentName,
  FLAG_NAMES,
  mapOptions,
  type OptionKey,
  optionList,
  type OptionNames,
  options,
  type OptionValues,
} from './options.js';
import { checkPath } from './paths.js';
import {
  bootstrapRefusal,
  type ReplicaOptions,
  selfManagementWarnings,
  withReplicaDefaults,
} from './self-management.js';
import {
  configWarnings,
  isSelfManaged,
  type LoadedConfig,
  type ProgramValues,
  resolveConfig,
  type ServerConfig,
} from './server-config.js';
import { withTlsDefaults } from './tls.js';
import { removeUnsupported } from './unsupported.js';
import { toUrls } from './urls.js';
import { readEnvironment } from './variables.js';

/**
 * Merges all sources: flags override environment variables, which override the file. The defaults
 * of the container image come last.
 *
 * @throws ConfigError when a source cannot be read, or contains an unknown or unsupported option
 */
export async function gatherOptions(
  texts: FlagTexts,
  variables: NodeJS.ProcessEnv,
): Promise<GatheredOptions> {
  const flags = new Map(
    texts.map(([name, text]) => [currentName(name), { place: `--${name}`, text }]),
  );
  const environment = readEnvironment(variables);
  const named = flags.get('config-file') ?? environment.given.get('config-file');
  const path = named && checkPath(named.text, named.place);
  const file = path === undefined ? null : (await import('./file.js')).readConfigFile(path);
  const given = new Map([...(file?.given ?? []), ...environment.given, ...flags]);
  given.delete('config-file');
  const warnings = [...(file?.warnings ?? []), ...environment.warnings, ...readFeatureGates(given)];
  checkDiscoveryFlags(given);
  warnings.push(...removeUnsupported(given));
  const imageVolume = variables[VOLUME_VARIABLE] || undefined;
  const defaults = imageVolume === undefined ? [] : imageDefaults(imageVolume, given);
  return { given: new Map([...defaults, ...given]), warnings, configFile: path, imageVolume };
}

/**
 * @param stderrIsTerminal whether stderr is a terminal. This decides the default of `--log-format`.
 * @throws ConfigError
 */
export function resolveOptions(
  { given, warnings }: GatheredOptions,
  stderrIsTerminal: boolean,
): LoadedConfig {
  const loaded = resolve((key) => given.get(options[key].flag), {}, FLAG_NAMES, stderrIsTerminal);
  return { ...loaded, warnings: [...warnings, ...loaded.warnings] };
}

/**
 * Returns a function that reads `--join` and `--voters` again, so that they can be changed in the
 * configuration file without a restart. While the file is unusable, the previous values remain in
 * use.
 *
 * @param gather a function that calls `gatherOptions` again
 */
export function reloadingReplicaOptions(
  configFile: string,
  gather: () => Promise<GatheredOptions>,
  logger: Logger,
): Promise<() => Promise<ReplicaOptions>> {
  const read = async (): Promise<ReplicaOptions> => {
    const { join, selfManagement } = resolveOptions(await gather(), false).config;
    if (selfManagement === null) throw new ConfigError(`${configFile} no longer sets join`);
    return { join, voters: selfManagement.voters };
  };
  const messages = {
    reloaded: 'reloaded --join and --voters',
    failed: 'failed to reload --join and --voters, using the previous values',
  };
  return reloading({ ...messages, files: [configFile], read, create: (same) => same }, logger);
}

/** @param direct values that are used without parsing, and override the parsed options */
function resolve(
  find: (key: OptionKey) => Given | undefined,
  direct: Partial<OptionValues> & ProgramValues,
  names: OptionNames,
  stderrIsTerminal = false,
): LoadedConfig {
  const parsed = mapOptions(({ key, read }) =>
    read(find(key)?.text, find(key)?.place ?? names[key]),
  );
  const values = { ...(parsed as OptionValues), ...direct };
  const isGiven = (key: OptionKey) => key in direct || find(key) !== undefined;
  const schedule = SCHEDULE_KEYS.find(isGiven);
  if (schedule !== undefined && values.backupDir === null) {
    throw new ConfigError(
      `${names[schedule]} is set, but no backups are written without ${names.backupDir}; ` +
        `set ${names.backupDir} to a folder or to s3://BUCKET/PREFIX/`,
    );
  }
  const isReplica = isSelfManaged(values);
  const secured = withTlsDefaults(values, isGiven);
  const completed = isReplica ? withReplicaDefaults(secured, isGiven, names) : secured;
  const resolved = resolveConfig(completed, names, stderrIsTerminal);
  const refusal = isReplica ? null : bootstrapRefusal(values, names);
  const config = refusal ? { ...resolved, bootstrap: refusal } : resolved;
  const ignored = selfManagementWarnings(isReplica, values, names);
  return { config, warnings: [...configWarnings(config, names), ...ignored] };
}

/**
 * The options of an embedded node. Lists are given as arrays, and durations in milliseconds. A list
 * of members is given as an object that maps each member's name to its URL.
 */
export type GivenByProgram = Readonly<Partial<Record<OptionKey, unknown>>>;

/**
 * Returns the configuration of an embedded node. The checks and defaults are the same as for
 * `raftkv server`.
 *
 * @throws ConfigError
 */
export function programConfig(
  given: GivenByProgram,
  formatName: (key: OptionKey) => string,
  program: ProgramValues = {},
): LoadedConfig {
  const names = mapOptions(({ key }) => formatName(key));
  // Values are normally converted to flag syntax and then parsed. Empty lists skip these steps,
  // because a flag cannot express an empty list of URLs.
  const emptyLists = Object.fromEntries(
    Object.entries(given).filter(([, value]) => Array.isArray(value) && value.length === 0),
  );
  const find = (key: OptionKey) => {
    if (given[key] === undefined || key in emptyLists) return undefined;
    return { place: names[key], text: asText(given[key], options[key].kind.label, names[key]) };
  };
  return resolve(find, { ...emptyLists, ...program }, names);
}

/** Converts a value to the text of a flag. */
function asText(value: unknown, label: string, name: string): string {
  if (typeof value === 'number') return label === 'duration' ? `${value}ms` : String(value);
  if (typeof value === 'string' || typeof value === 'boolean') return String(value);
  if (Array.isArray(value)) return value.join();
  if (typeof value === 'object' && value !== null) {
    return Object.entries(value)
      .map(([member, url]) => `${member}=${String(url)}`)
      .join();
  }
  throw new ConfigError(
    `${name}: expected a string, number, boolean, array or object, found ${String(value)}`,
  );
}

/** The value of an option, and where it comes from. */
export interface EffectiveOption {
  readonly flag: string;
  /**
   * The value as it would be written on the command line. It is null if the option was not given
   * and has no fixed default. The help describes what applies in that case.
   */
  readonly value: string | null;
  /** For example `--name`, `RAFTKV_NAME`, `n1.yaml:4: name` or `default`. */
  readonly source: string;
}

/** Returns all options, in the order in which `--help` lists them. */
export function effectiveOptions(
  { given }: GatheredOptions,
  config: ServerConfig,
): EffectiveOption[] {
  return optionList.map(({ key, flag, defaultText }) => {
    const found = given.get(flag);
    if (found !== undefined) return { flag, value: found.text, source: found.place };
    // Omit the options of the backup schedule if `--backup-dir` is not set. The output can be used
    // as a configuration file, and a file that sets these options without `--backup-dir` is
    // rejected.
    const isOmitted = config.backups === null && SCHEDULE_KEYS.some((other) => other === key);
    const value = isOmitted ? null : (derivedValue(key, config) ?? defaultText);
    return { flag, value, source: 'default' };
  });
}

function derivedValue(key: OptionKey, config: ServerConfig): string | null {
  switch (key) {
    case 'name':
    case 'dataDir':
    case 'certFile':
    case 'keyFile':
    case 'trustedCaFile':
    case 'peerCertFile':
    case 'peerKeyFile':
    case 'peerTrustedCaFile':
      return config[key];
    case 'clientCertAuth':
    case 'peerClientCertAuth':
      return String(config[key]);
    case 'listenClientUrls':
    case 'listenPeerUrls':
    case 'initialAdvertisePeerUrls':
    case 'advertiseClientUrls':
      return toUrls(config[key]).join();
    case 'initialCluster':
      return config.bootstrap instanceof ConfigError
        ? null
        : initialClusterText(config.bootstrap.members);
    default:
      return null;
  }
}
