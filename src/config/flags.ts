import { ConfigError } from './errors.js';
import { type FlagWord, splitCommandLine } from './go-flags.js';
import { didYouMean, nearest } from './names.js';
import { boolean, type Given } from './option.js';
import { currentName, environmentName, findOption, optionKeys, options } from './options.js';
import { isUnsupportedBoolean } from './unsupported.js';

/** All options that were given, by the current name of each flag. */
export interface GatheredOptions {
  readonly given: ReadonlyMap<string, Given>;
  /** One line each. */
  readonly warnings: readonly string[];
}

/** Flags that select or stand for options. */
const FLAGS_WITHOUT_OPTION: readonly string[] = ['config-file', 'feature-gates'];
const FLAGS: readonly string[] = [
  ...FLAGS_WITHOUT_OPTION,
  ...optionKeys.map((key) => options[key].flag),
];

/**
 * Reads flags as Go's flag package does: `--name n1`, `--name=n1` and `-name n1`.
 *
 * @throws ConfigError
 */
export function parseServerFlags(argv: readonly string[]): Map<string, Given> {
  const { flags, args, dashed } = splitCommandLine(argv, {
    read: readServerFlag,
    missingValue: (word) => new ConfigError(`${word} needs a value: write ${word}=VALUE`),
  });
  const stray = dashed === null ? args[0] : '--';
  if (stray !== undefined) throw notFlag(stray);
  return new Map(
    [...flags].map(([flag, text]) => [currentName(flag), { place: `--${flag}`, text }]),
  );
}

function readServerFlag(word: string): FlagWord {
  const [, name, value] = /^--?([a-zA-Z][^=]*)(?:=([\s\S]*))?$/.exec(word) ?? [];
  if (name === undefined) throw notFlag(word);
  const isBoolean = isBooleanFlag(name);
  if (isBoolean !== undefined) return { name, isBoolean, value };
  const advice = didYouMean(name, FLAGS, '--') || '; see raftkv server --help';
  throw new ConfigError(`unknown flag ${word.replace(/=[\s\S]*/, '')}${advice}`);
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

export type EnvironmentVariables = Readonly<Record<string, string | undefined>>;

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
export function readEnvironment(environment: EnvironmentVariables): {
  given: Map<string, Given>;
  warnings: string[];
} {
  const etcd = new Map<string, Given>();
  const own = new Map<string, Given>();
  const warnings: string[] = [];
  for (const [place, text] of Object.entries(environment)) {
    const [, prefix, name = ''] = /^(RAFTKV|ETCD)_(.*)/.exec(place) ?? [];
    if (prefix === undefined || text === undefined || text === '' || OTHER_VARIABLES.test(place)) {
      continue;
    }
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
