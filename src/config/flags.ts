import { didYouMean } from './names.js';
import { boolean, type Given } from './option.js';
import { currentName, environmentName, findOption, optionFlags } from './options.js';
import { isUnsupportedBoolean } from './unsupported.js';

/**
 * All options that were given, keyed by flag name. Former flag names are replaced by current ones.
 */
export interface GatheredOptions {
  readonly configFile?: string | undefined;
  readonly given: ReadonlyMap<string, Given>;
  /** Each warning is a single line of text. */
  readonly warnings: readonly string[];
}

/** Flags that have no entry in the option table, because they only set other options. */
const FLAGS_WITHOUT_OPTION = ['config-file', 'feature-gates'];
export const FLAGS = [...FLAGS_WITHOUT_OPTION, ...optionFlags];

/** The flags of a command line. Each name is spelled as the user typed it. */
export type FlagTexts = readonly (readonly [name: string, text: string])[];

/** Returns whether the flag is a boolean, or undefined if `raftkv server` has no such flag. */
export function isBooleanFlag(name: string): boolean | undefined {
  if (FLAGS_WITHOUT_OPTION.includes(name)) return false;
  const option = findOption(name);
  return option === undefined ? isUnsupportedBoolean(name) : option.kind === boolean;
}

/** The ETCD_* variables whose values are in use. */
export function etcdVariables({ given }: GatheredOptions): string[] {
  const places = new Set([...given.values()].map(({ place }) => place));
  return [...places].filter((place) => place.startsWith('ETCD_')).sort();
}

/**
 * Environment variables that are ignored because they are not server options:
 * - variables of the command-line client
 * - variables that Kubernetes sets for a Service named raftkv or etcd
 * - variables in etcd's container images
 * - variables that the commands `watch` and `lock` pass to the user's program
 * - the variable that `raftkv dev` passes to its members
 */
const OTHER_VARIABLES = [
  /^RAFTKV_(ENDPOINTS|DIAL_TIMEOUT|COMMAND_TIMEOUT|WRITE_OUT|HEX|WATCH_.*)$/,
  /^RAFTKV_(CACERT|CERT|CERT_DIR|KEY|INSECURE_.*|USER|PASSWORD|AUTH_JWT_TOKEN)$/,
  /^RAFTKV_STOP_WITH_STDIN$/,
  /^(RAFTKV|ETCD)_(SERVICE|PORT)(_.*)?$/,
  /^ETCD_(VERSION|VER|UNSUPPORTED_ARCH|(WATCH|LOCK)_.*)$/,
];

/**
 * Reads the environment variables RAFTKV_* and, for users migrating from etcd, ETCD_*. Returns
 * their values keyed by flag name. RAFTKV_* takes precedence. Empty values are ignored, as in etcd,
 * and unknown names only cause a warning.
 */
export function readEnvironment(environment: NodeJS.ProcessEnv): GatheredOptions {
  const etcd = new Map<string, Given>();
  const own = new Map<string, Given>();
  const warnings: string[] = [];
  for (const [place, text] of Object.entries(environment)) {
    const [, prefix, name = ''] = /^(RAFTKV|ETCD)_(.*)/.exec(place) ?? [];
    if (!prefix || !text || OTHER_VARIABLES.some((other) => other.test(place))) continue;
    const flag = currentName(name.toLowerCase().replaceAll('_', '-'));
    if (isBooleanFlag(flag) !== undefined) {
      (prefix === 'ETCD' ? etcd : own).set(flag, { place, text });
    } else {
      const known = FLAGS.map((other) => environmentName(other, prefix));
      warnings.push(`unknown environment variable ${place}${didYouMean(place, known)}`);
    }
  }
  return { given: new Map([...etcd, ...own]), warnings };
}
