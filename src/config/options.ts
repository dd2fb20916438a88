import { http, limits } from './groups/clients.js';
import { cluster, consensus, member, selfManagement } from './groups/cluster.js';
import { logging, tracing } from './groups/logging.js';
import { maintenance } from './groups/maintenance.js';
import { auth, security } from './groups/security.js';
import { boolean, type Definition, type Kind } from './option.js';

/** The options of `raftkv server`, grouped and ordered as in the help. */
const groups = {
  Member: member,
  Cluster: cluster,
  'Self-managed cluster': selfManagement,
  Consensus: consensus,
  Security: security,
  Maintenance: maintenance,
  Limits: limits,
  HTTP: http,
  Auth: auth,
  Logging: logging,
  Tracing: tracing,
};

const definitions = {
  ...member,
  ...cluster,
  ...selfManagement,
  ...consensus,
  ...security,
  ...maintenance,
  ...limits,
  ...http,
  ...auth,
  ...logging,
  ...tracing,
};

export type OptionKey = keyof typeof definitions;

/**
 * The values of all options, each parsed on its own. `resolveConfig` later checks that they are
 * consistent with each other.
 */
export type OptionValues = {
  readonly [Key in OptionKey]: (typeof definitions)[Key] extends {
    kind: Kind<infer Value>;
    defaultText?: infer Default;
  }
    ? Value | Extract<Default, null>
    : never;
};

/** A definition with its defaults filled in. */
interface Option<Value = unknown> extends Required<Definition> {
  readonly key: OptionKey;
  /** The heading under which the help lists this option. */
  readonly group: string;
  /**
   * @param place where the text comes from, for error messages
   * @throws ConfigError
   */
  readonly read: (text: string | undefined, place: string) => Value;
}

function toOption(group: string, key: OptionKey): Option {
  const {
    flag = key
      .replace(/(Ms|Seconds)$/, '')
      .replaceAll(/[A-Z]/g, '-$&')
      .toLowerCase(),
    kind,
    defaultText = kind === boolean ? 'false' : '',
    help,
  }: Definition = definitions[key];
  const read = (text = defaultText, place: string) =>
    text === null ? null : kind.parse(text, place);
  return { key, group, flag, kind, defaultText, help, read };
}

/** All options, in the order in which `--help` lists them. */
export const optionList = Object.entries(groups).flatMap(([group, members]) =>
  Object.keys(members).map((key) => toOption(group, key as OptionKey)),
);

export const optionFlags = optionList.map(({ flag }) => flag);

/** Returns an object with a property for each option. */
export function mapOptions<T>(convert: (option: Option) => T) {
  const entries = optionList.map((option) => [option.key, convert(option)]);
  return Object.fromEntries(entries) as Record<OptionKey, T>;
}

export const options = mapOptions((option) => option) as {
  readonly [Key in OptionKey]: Option<OptionValues[Key]>;
};

/**
 * How each option is named in messages: either as a flag (`--data-dir`) or as a `startNode` option
 * (`dataDir`).
 */
export type OptionNames = Readonly<Record<OptionKey, string>>;

export const FLAG_NAMES: OptionNames = mapOptions(({ flag }) => `--${flag}`);

/** Names of flags and keys in earlier versions of etcd. */
const FORMER_NAMES = new Map([
  ['log-output', 'log-outputs'],
  ['snapshot-catch-up-entries', 'snapshot-catchup-entries'],
]);

/** Returns the current name of a flag. Before etcd 3.6, many flags began with `experimental-`. */
export function currentName(flag: string): string {
  const name = flag.replace(/^experimental-/, '');
  return FORMER_NAMES.get(name) ?? name;
}

/** @param flag the flag's current name, or one of its former names */
export function findOption(flag: string): Option | undefined {
  const name = currentName(flag);
  return optionList.find((option) => option.flag === name);
}

/** Returns the environment variable for a flag, such as RAFTKV_DATA_DIR for `--data-dir`. */
export function environmentName(flag: string, prefix = 'RAFTKV'): string {
  return `${prefix}_${flag.toUpperCase().replaceAll('-', '_')}`;
}
