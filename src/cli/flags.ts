import { keyOf } from '../client/messages.js';
import { prefixEnd, ZERO_BYTE } from '../client/ranges.js';
import { ConfigError, valueOrConfigError } from '../config/errors.js';
import { parseGoDuration, parseGoInteger } from '../config/go-flags.js';
import { boolean, type Kind, wholeNumber } from '../config/option.js';
import { checkPath } from '../config/paths.js';
import { MAX_TIMER_MS } from '../lib/clock.js';
import { badArguments, ExitCode, Failure } from './failure.js';

/* Declares flags, and converts flags and arguments to the values of requests. */

/** The declaration of a flag. All properties except `read` are yargs options. */
export interface Flag<Value = unknown> {
  /** A boolean flag needs no value on the command line. */
  readonly type: 'boolean' | 'string';
  readonly describe: string;
  /** The default value, as a user would write it. */
  readonly default?: string | boolean;
  /** The letter of the flag's short form, such as `w` for `-w`. */
  readonly alias?: string;
  /**
   * The allowed values, used only for help and completion. It is up to `read` to check the value.
   */
  readonly choices?: readonly string[];
  /**
   * Converts the flag's text to its value. If the flag is not given, this function receives the
   * default as text. If there is no default, it receives "false" for a boolean flag, and an empty
   * string for any other flag.
   * @param name the name of the flag, such as `--rev`
   * @throws Failure, ConfigError
   */
  readonly read: (text: string, name: string) => Value;
}

/** Flag declarations, keyed by the flag's name without the leading dashes. */
export type Flags = Readonly<Record<string, Flag>>;

/** The parsed values that a command receives for the flags that it has declared. */
export type Values<Declared extends Flags> = {
  readonly [Name in keyof Declared]: ReturnType<Declared[Name]['read']>;
};

/** A flag without a value. It is false unless it is given. */
export function toggle(describe: string): Flag<boolean> {
  return { type: 'boolean', describe, read: boolean.parse };
}

/** Declares a flag whose value is parsed by the function `read`. */
export function parsed<Value>(
  read: Flag<Value>['read'],
  describe: string,
  otherwise?: string,
): Flag<Value> {
  return { type: 'string', describe, read, ...(otherwise && { default: otherwise }) };
}

/**
 * A flag that accepts any text. If it is not given, its value is `otherwise` or an empty string.
 */
export function value(describe: string, otherwise?: string): Flag<string> {
  return parsed((text) => text, describe, otherwise);
}

/** A flag that names a file or directory. It has the same default as a flag from `value`. */
export function pathFlag(describe: string, otherwise?: string): Flag<string> {
  return parsed(checkPath, describe, otherwise);
}

/** A flag with an integer, in any format that Go accepts. */
export function integer(describe: string, otherwise: number): Flag<number> {
  return parsed(wholeNumber().parse, describe, String(otherwise));
}

/** A flag with a duration such as `1m30s`, or a number of seconds. Its value is in milliseconds. */
export function duration(describe: string, otherwise: string): Flag<number> {
  return parsed(
    (text, name) => Math.min(parseDuration(text, name), MAX_TIMER_MS),
    describe,
    otherwise,
  );
}

/**
 * Returns the value of each declared flag. The value is parsed from the flag's text in `given`, or
 * from its default if the flag was not given.
 *
 * @throws Failure
 */
export function readFlags<Declared extends Flags>(
  declared: Declared,
  given: ReadonlyMap<string, string>,
): Values<Declared> {
  const values = Object.entries(declared).map(([name, flag]) => {
    const text = given.get(name) ?? String(flag.default ?? (flag.type === 'boolean' ? false : ''));
    return [name, flag.read(text, `--${name}`)];
  });
  return Object.fromEntries(values) as Values<Declared>;
}

/**
 * Parses `text` in the same way as the server parses an option of this kind. If the text is
 * invalid, the command fails with the exit code for bad arguments.
 */
export function parseArgument<Value>(kind: Kind<Value>, text: string, name: string): Value {
  const value = valueOrConfigError(() => kind.parse(text, name));
  if (value instanceof ConfigError) throw badArguments(value.message);
  return value;
}

/** Parses a Go duration such as `1m30s`, or a number of seconds, and returns milliseconds. */
export function parseDuration(text: string, name: string, leastMs = 1): number {
  const seconds = parseGoInteger(text);
  const ms = seconds === null ? parseGoDuration(text) : seconds * 1000;
  if (ms !== null && ms >= leastMs) return ms;
  const exitCode = name.startsWith('--') ? ExitCode.error : ExitCode.badArguments;
  throw new Failure(exitCode, `${name}: expected a duration such as 30s, found "${text}"`);
}

/** Parses a time to live, and rounds it up to whole seconds, which is the unit that leases use. */
export function parseTtlSeconds(text: string, name: string): number {
  return Math.ceil(parseDuration(text, name) / 1000);
}

export function isId(text: string): boolean {
  return /^[0-9a-fA-F]{1,16}$/.test(text);
}

/** Parses a hexadecimal lease ID or member ID. */
export function parseId(text = ''): bigint {
  if (isId(text)) return BigInt(`0x${text}`);
  throw badArguments(`bad ID "${text}"; expected a hexadecimal number`);
}

/** Parses a hexadecimal lease ID. Lease IDs are signed 64-bit integers. */
export function parseLeaseId(text?: string): bigint {
  return BigInt.asIntN(64, parseId(text));
}

/** The flags that turn a key into a range. */
export const rangeFlags = {
  prefix: toggle('match all keys with the prefix <key>'),
  'from-key': toggle('match all keys greater than or equal to <key>'),
};

/**
 * Converts the arguments `<key> [range_end]` and the flags --prefix and --from-key to the range
 * fields of a request. If the returned `rangeEnd` is empty, the request selects a single key.
 */
export function rangeFields(
  { prefix, 'from-key': fromKey }: Partial<Values<typeof rangeFlags>>,
  [key = '', rangeEnd]: readonly string[],
) {
  if ((prefix && fromKey) || ((prefix || fromKey) && rangeEnd !== undefined)) {
    throw badArguments('range_end, `--prefix` and `--from-key` cannot be combined; choose one');
  }
  // Keys cannot be empty, so a zero byte is the lowest key.
  if (key === '' && (prefix || fromKey)) return { key: '\0', rangeEnd: '\0' };
  const end = fromKey ? ZERO_BYTE : prefix ? prefixEnd(key) : (rangeEnd ?? '');
  return { key: keyOf(key), rangeEnd: keyOf(end) };
}

/**
 * Refuses the empty prefix, which is usually an unset variable, in a command that would do harm
 * with all keys.
 *
 * @param command the start of the command line, for the error message
 * @throws Failure
 */
export function requirePrefix(
  command: string,
  { prefix }: Values<typeof rangeFlags>,
  [key]: readonly string[],
): void {
  if (!prefix || key !== '') return;
  throw badArguments(
    'the prefix is empty, so it would match all keys; ' +
      `if you mean that, use ${command} --from-key ""`,
  );
}

export const consistency = parsed(
  (text) => {
    if (text === 'l' || text === 's') return { isLinearizable: text === 'l' };
    throw new Failure(
      ExitCode.unsupported,
      `unknown consistency flag "${text}"; use l (linearizable) or s (serializable)`,
    );
  },
  'l: linearizable, s: serializable',
  'l',
);
