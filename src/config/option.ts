import { voterCountProblem } from '../lib/voters.js';
import { CIPHER_SUITES } from '../tls/cipher-suites.js';
import { ConfigError, valueOrConfigError } from './errors.js';
import { formatGoDuration, parseGoDuration, parseGoInteger, splitList } from './go-flags.js';
import { type InitialMember, parseInitialCluster } from './initial-cluster.js';
import { didYouMean } from './names.js';
import { checkPath } from './paths.js';
import { type HostPort, parseS3Url, parseUrls } from './urls.js';

/** UINT32 and DAY are used to define the allowed ranges of options. */
export const UINT32 = 2 ** 32 - 1;
export const DAY = 86_400_000;

/**
 * An option of `raftkv server`. Its flag, environment variable, configuration file key, help and
 * documentation are all derived from this definition.
 */
export interface Definition {
  /**
   * The name of the flag. If etcd has the same option, the names must match. By default, the name
   * is the option's key in kebab case and without the unit: `shutdownGraceMs` becomes
   * `shutdown-grace`.
   */
  readonly flag?: string;
  readonly kind: Kind<unknown>;
  /**
   * The default value, as a user would write it. If `defaultText` is null, the option has no fixed
   * default: its value is null, and `resolveConfig` may derive a value from other options. If
   * `defaultText` is omitted, the default is false for a boolean and the empty string otherwise.
   */
  readonly defaultText?: string | null;
  readonly help: string;
}

/** Maps the key of each option to its definition. */
export type Definitions = Readonly<Record<string, Definition>>;

/** The unparsed value of an option, and the place where it was given. */
export interface Given {
  /**
   * Where the value was given, as shown in messages. Examples: `--data-dir`, `RAFTKV_DATA_DIR`,
   * `n1.yaml:4: data-dir`.
   */
  readonly place: string;
  readonly text: string;
}

/** Converts the text of an option to its value. */
export interface Kind<T> {
  /** Describes the expected value in the help, such as `path`. Choices are separated by `|`. */
  readonly label: string;
  /**
   * Set if the value names a file, a folder or a peer. Such a flag is never empty, because an unset
   * variable in a script would silently move the data or turn a protection off.
   */
  readonly isNeverEmpty?: true;
  /**
   * @param option the name of the option, for error messages
   * @throws ConfigError
   */
  readonly parse: (text: string, option: string) => T;
}

/**
 * Creates a `Kind` that reports every invalid text with the same error message.
 *
 * @param expected a description of the valid values, for the error message
 * @param read a function that parses the text, and returns undefined if the text is invalid
 */
function checked<T>(
  label: string,
  expected: string,
  read: (text: string) => T | undefined,
): Kind<T> {
  return {
    label,
    parse(given, name) {
      const value = read(given);
      if (value !== undefined) return value;
      const isAmbiguous = /^[+-]?0[\d_]+$/.test(given) && parseGoInteger(given) === null;
      const advice = isAmbiguous ? '; remove the leading zero, which can mean an octal number' : '';
      throw new ConfigError(`${name}: expected ${expected}, found "${given}"${advice}`);
    },
  };
}

function inRange(value: number | null, least: number, most: number) {
  return value !== null && value >= least && value <= most ? value : undefined;
}

export const text: Kind<string> = { label: 'text', parse: (given) => given };

export const path: Kind<string> = { label: 'path', isNeverEmpty: true, parse: checkPath };

/** An empty text means no file. */
export const file: Kind<string | null> = {
  ...path,
  parse: (given, name) => checkPath(given, name) || null,
};

/** A path or an `s3://` URL. An empty string means that no location is set. */
export const backupLocation: Kind<string | null> = {
  label: 'path|URL',
  isNeverEmpty: true,
  parse(given, name) {
    if (!given.includes('://')) return file.parse(given, name);
    if (/\s$/.test(given)) {
      throw new ConfigError(`${name}: the URL ends with a space or a line ending; remove it`);
    }
    if (parseS3Url(given)) return given;
    // The error does not repeat the URL, because such a URL often contains a secret.
    throw new ConfigError(
      `${name}: expected a path or s3://BUCKET/PREFIX/, found a different kind of URL; ` +
        'put the address of the object store in AWS_ENDPOINT_URL_S3, ' +
        'and the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    );
  },
};

export const hostAndPort = checked(
  'host:port',
  'a host and a port such as localhost:4317',
  (given) => /^\S+:\d+$/.exec(given)?.[0],
);

export const boolean = checked('true|false', 'true or false', (given) => {
  if (/^(1|t|true)$/i.test(given)) return true;
  return /^(0|f|false)$/i.test(given) ? false : undefined;
});

export function wholeNumber(least = -Infinity, most = Number.MAX_SAFE_INTEGER): Kind<number> {
  const bounds = least === -Infinity ? '' : ` from ${least} to ${most}`;
  return checked('number', `a whole number${bounds}`, (given) =>
    inRange(parseGoInteger(given), least, most),
  );
}

/**
 * Parses a size, given either as a number of bytes or as a Kubernetes quantity such as `4Gi` or
 * `500M`. A quantity may be followed by the letter `B`, as in `4GiB`.
 */
export function size(leastBytes = -Infinity): Kind<number> {
  return checked('size', 'a size such as 1048576, 512Mi, 4GiB or 2GB', (given) => {
    const [, number, prefix = 'B', binary] =
      /^(\d+(?:\.\d+(?! ?B?$))?) ?(?:([kKMGT])(i)?B?|B)$/.exec(given) ?? [];
    const unitBytes = (binary ? 1024 : 1000) ** 'BKMGT'.indexOf(prefix.toUpperCase());
    const bytes = parseGoInteger(given) ?? Math.round(Number(number) * unitBytes);
    return inRange(bytes, leastBytes, Number.MAX_SAFE_INTEGER);
  });
}

export const voterCount: Kind<number> = {
  label: 'number',
  parse(given, name) {
    const voters = wholeNumber().parse(given, name);
    const problem = voterCountProblem(voters);
    if (problem !== null) throw new ConfigError(`${name}: ${problem}`);
    return voters;
  },
};

/**
 * A zone name may be as long as a DNS name, so that a host name can be used as a zone name. An
 * empty string means that no zone is set.
 */
export const zoneName = checked(
  'text',
  'a name such as eu-west-1a with at most 253 characters (letters, digits and any of "._-:/")',
  (given) => /^[\w.:/-]{0,253}$/.exec(given)?.[0],
);

/** Parses a duration such as `10s`, and returns it in milliseconds. */
export function duration(leastMs: number, mostMs: number, read = parseGoDuration): Kind<number> {
  const bounds = `from ${formatGoDuration(leastMs)} to ${formatGoDuration(mostMs)}`;
  return checked('duration', `a duration such as 500ms, 10s or 2h, ${bounds}`, (given) =>
    inRange(read(given), leastMs, mostMs),
  );
}

/**
 * Parses a number of milliseconds or a duration. It is used for `--heartbeat-interval` and
 * `--election-timeout`, which etcd takes in milliseconds.
 */
export function milliseconds(leastMs: number, mostMs: number): Kind<number> {
  const read = (given: string) => parseGoInteger(given) ?? parseGoDuration(given);
  return { ...duration(leastMs, mostMs, read), label: 'milliseconds' };
}

export function oneOf<T extends string>(...choices: readonly T[]): Kind<T> {
  const shown = choices.filter((choice) => choice !== '');
  return checked(shown.join('|'), shown.join(' or '), (given) =>
    choices.find((choice) => choice === given),
  );
}

/**
 * Parses a log level. As in etcd, the level may be written in upper case. `panic` is treated as
 * `fatal`, because raftkv logs nothing at the level `panic`.
 */
export const logLevel: Kind<'debug' | 'info' | 'warn' | 'error' | 'fatal'> = {
  label: 'debug|info|warn|error|panic|fatal',
  parse(given, name) {
    const level = given
      .toLowerCase()
      .replace(/^d?panic/, 'fatal')
      .replace('warning', 'warn');
    return oneOf('debug', 'info', 'warn', 'error', 'fatal').parse(level, name);
  },
};

export const urls: Kind<readonly HostPort[]> = {
  label: 'URLs',
  parse: (given, name) => parseUrls(name, given),
};

/** An empty text means no URLs. */
export const optionalUrls: Kind<readonly HostPort[]> = {
  ...urls,
  parse: (given, name) => (given === '' ? [] : parseUrls(name, given)),
};

/**
 * Returns a parse error instead of throwing it. A member that already has data ignores
 * `--initial-cluster`, so an invalid value must not keep such a member from starting.
 */
export const initialCluster: Kind<readonly InitialMember[] | ConfigError> = {
  label: 'name=URL,name=URL,...',
  isNeverEmpty: true,
  parse: (given, name) => valueOrConfigError(() => parseInitialCluster(given, name)),
};

export const list: Kind<readonly string[]> = {
  label: 'one,two,...',
  parse: (given, name) => (given === '' ? [] : splitList(given, name)),
};

/** Addresses or names of other machines. */
export const hosts: Kind<readonly string[]> = { ...list, isNeverEmpty: true };

export const paths: Kind<readonly string[]> = {
  ...list,
  isNeverEmpty: true,
  parse: (given, name) => list.parse(given, name).map((entry) => checkPath(entry, name)),
};

export const cipherSuites: Kind<readonly string[]> = {
  ...list,
  parse(given, name) {
    const suites = list.parse(given, name);
    const unknown = suites.find((suite) => !CIPHER_SUITES.includes(suite));
    if (unknown === undefined) return suites;
    throw new ConfigError(
      `${name}: unknown cipher suite "${unknown}"${didYouMean(unknown, CIPHER_SUITES)}`,
    );
  },
};

/**
 * The options of lumberjack, the library that etcd uses to rotate logs. `maxsize` is in MiB,
 * `maxage` in days, and `maxbackups` is the number of old files to keep (0 keeps all).
 */
const DEFAULT_ROTATION = {
  maxsize: 100,
  maxage: 0,
  maxbackups: 0,
  localtime: false,
  compress: false,
};
export type LogRotation = Readonly<typeof DEFAULT_ROTATION>;

export const logRotation = checked(
  'JSON',
  `JSON such as ${JSON.stringify(DEFAULT_ROTATION)}`,
  (given): LogRotation | undefined => {
    try {
      // Convert to lower case, because etcd reads this option with Go's JSON decoder, which ignores
      // the case of keys.
      const found = JSON.parse(given.toLowerCase() || '{}') as object;
      const isValid = Object.entries(found).every(
        ([key, value]) => typeof value === typeof DEFAULT_ROTATION[key as keyof LogRotation],
      );
      return isValid ? { ...DEFAULT_ROTATION, ...found } : undefined;
    } catch {
      return undefined;
    }
  },
);
