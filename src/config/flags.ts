import { boolean, type Given } from './option.js';
import { findOption, optionFlags } from './options.js';
import { isUnsupportedBoolean } from './unsupported.js';

/**
 * All options that were given, keyed by flag name. Former flag names are replaced by current ones.
 */
export interface GatheredOptions {
  readonly configFile?: string | undefined;
  /** The path of the volume, if this process runs in the container image. */
  readonly imageVolume?: string | undefined;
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

export function isNeverEmpty(name: string): boolean {
  return name === 'config-file' || findOption(name)?.kind.isNeverEmpty === true;
}

/** The ETCD_* variables whose values are in use. */
export function etcdVariables({ given }: GatheredOptions): string[] {
  const places = new Set([...given.values()].map(({ place }) => place));
  return [...places].filter((place) => place.startsWith('ETCD_')).sort();
}
