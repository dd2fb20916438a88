import { http, limits } from './groups/clients.js';
import { cluster, consensus, member, selfManagement } from './groups/cluster.js';
import { logging, tracing } from './groups/logging.js';
import { maintenance } from './groups/maintenance.js';
import { auth, security } from './groups/security.js';
import type { Option } from './option.js';

/** The options of `raftkv server`, grouped and ordered as in the help. */
export const groups = {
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

export const options = {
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

const optionByFlag = new Map(Object.values(options).map((option) => [option.flag, option]));

export const optionFlags = [...optionByFlag.keys()];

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
