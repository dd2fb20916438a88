import { ConfigError } from './errors.js';
import { didYouMean, nearest } from './names.js';
import { boolean, type Given } from './option.js';
import { currentName, environmentName, findOption, optionFlags } from './options.js';
import { isUnsupportedBoolean } from './unsupported.js';

/** All options that were given, by the current name of each flag. */
export interface GatheredOptions {
  readonly configFile?: string | undefined;
  readonly given: ReadonlyMap<string, Given>;
  /** One line each. */
  readonly warnings: readonly string[];
}

/** Flags that select or stand for options. */
const FLAGS_WITHOUT_OPTION = ['config-file', 'feature-gates'];
const FLAGS = [...FLAGS_WITHOUT_OPTION, ...optionFlags];

/**
 * Reads flags as Go's flag package does: `--name n1`, `--name=n1` and `-name n1`.
 *
 * @throws ConfigError
 */
export function parseServerFlags(argv: readonly string[]): Map<string, Given> {
  const given = new Map<string, Given>();
  const rest = [...argv];
  let stray: string | undefined;
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    if (word === '--') throw notFlag(word);
    if (word === '-' || !word.startsWith('-')) {
      // Reported last: a wrong flag explains it better.
      stray ??= word;
      continue;
    }
    const [, name, value] = /^--?([a-zA-Z][^=]*)(?:=([\s\S]*))?$/.exec(word) ?? [];
    if (name === undefined) throw notFlag(word);
    const isBoolean = isBooleanFlag(name);
    if (isBoolean === undefined) {
      const advice = didYouMean(name, FLAGS, '--') || '; see raftkv server --help';
      throw new ConfigError(`unknown flag ${word.replace(/=[\s\S]*/, '')}${advice}`);
    }
    // A boolean takes a value only after `=`.
    const text = value ?? (isBoolean ? 'true' : rest.shift());
    if (text === undefined) throw new ConfigError(`${word} needs a value: write ${word}=VALUE`);
    given.set(currentName(name), { place: `--${name}`, text });
  }
  if (stray !== undefined) throw notFlag(stray);
  return given;
}

function notFlag(word: string): ConfigError {
  return new ConfigError(
    `"${word}" is not a flag: raftkv server takes only flags, such as --name n1`,
  );
}

/** Undefined when `raftkv server` has no such flag. */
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
 * Variables of the command-line client, those that Kubernetes sets for a Service with the name
 * raftkv or etcd, those of images of etcd, and those that `watch` and `lock` set for the program
 * that they run.
 */
const OTHER_VARIABLES = new RegExp(
  [
    '^RAFTKV_(ENDPOINTS|DIAL_TIMEOUT|COMMAND_TIMEOUT|WRITE_OUT|HEX|WATCH_.*)$',
    '^RAFTKV_(CACERT|CERT|CERT_DIR|KEY|INSECURE_.*|USER|PASSWORD|AUTH_JWT_TOKEN)$',
    '^(RAFTKV|ETCD)_(SERVICE|PORT)(_.*)?$',
    '^ETCD_(VERSION|VER|UNSUPPORTED_ARCH|(WATCH|LOCK)_.*)$',
  ].join('|'),
);

/**
 * Reads the variables RAFTKV_* and, for those who replace etcd, ETCD_*, by flag name. RAFTKV_* have
 * precedence. Ignores empty values, as etcd does. Unknown names only cause a warning.
 */
export function readEnvironment(environment: NodeJS.ProcessEnv): GatheredOptions {
  const etcd = new Map<string, Given>();
  const own = new Map<string, Given>();
  const warnings: string[] = [];
  for (const [place, text] of Object.entries(environment)) {
    const [, prefix, name = ''] = /^(RAFTKV|ETCD)_(.*)/.exec(place) ?? [];
    if (!prefix || !text || OTHER_VARIABLES.test(place)) continue;
    const flag = currentName(name.toLowerCase().replaceAll('_', '-'));
    if (isBooleanFlag(flag) !== undefined) {
      (prefix === 'ETCD' ? etcd : own).set(flag, { place, text });
    } else {
      const meant = nearest(environmentName(flag), FLAGS.map(environmentName))?.replace(
        'RAFTKV',
        prefix,
      );
      warnings.push(
        'unknown environment variable ' +
          `${place}${meant === undefined ? '' : `; did you mean ${meant}?`}`,
      );
    }
  }
  return { given: new Map([...etcd, ...own]), warnings };
}
