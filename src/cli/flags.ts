import { parseGoInteger } from '../config/go-flags.js';
import type { Failure } from './failure.js';
import { commandError } from './failure.js';
import { durationOf } from './values.js';

/** The declaration of a flag. Except for `read`, these are the options of yargs. */
export interface Flag<Value = unknown> {
  /** A boolean needs no value on the command line. */
  readonly type: 'boolean' | 'string';
  readonly describe: string;
  /** The default value, as a user would write it. */
  readonly default?: string | boolean;
  /** The letter of the short form. */
  readonly alias?: string;
  /** For help and completion. `read` checks the value. */
  readonly choices?: readonly string[];
  /**
   * Converts the flag's text to its value. If the flag is not given, it receives the default, or
   * else `false` or an empty string.
   * @param name such as `--rev`
   * @throws Failure
   */
  readonly read: (text: string, name: string) => Value;
}

/** Flag declarations, keyed by the flag's name without the leading dashes. */
export type Flags = Readonly<Record<string, Flag>>;

/** What a command receives for the flags that it has declared. */
export type Values<Declared extends Flags> = {
  readonly [Name in keyof Declared]: ReturnType<Declared[Name]['read']>;
};

/** A flag without a value. It is false unless it is given. */
export function toggle(describe: string): Flag<boolean> {
  return { type: 'boolean', describe, read: booleanOf };
}

/** A flag with a value that `read` converts. */
export function parsed<Value>(
  read: Flag<Value>['read'],
  describe: string,
  otherwise?: string,
): Flag<Value> {
  const flag: Flag<Value> = { type: 'string', describe, read };
  return otherwise === undefined ? flag : { ...flag, default: otherwise };
}

/** A flag with any text. Without a default, it is empty unless it is given. */
export function value(describe: string, otherwise?: string): Flag<string> {
  return parsed((text) => text, describe, otherwise);
}

/** A flag with an integer, in any format that Go accepts. */
export function integer(describe: string, otherwise: number): Flag<number> {
  return parsed(integerOf, describe, String(otherwise));
}

/** A flag with a duration such as `1m30s`, or a number of seconds. Its value is in milliseconds. */
export function duration(describe: string, otherwise: string): Flag<number> {
  return parsed((text, name) => durationOf(name, text), describe, otherwise);
}

/** Converts the texts of the given flags, and the defaults of the others. @throws Failure */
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

/** Reads a boolean as Go does. @throws Failure */
function booleanOf(text: string, name: string): boolean {
  if (/^(1|t|true)$/i.test(text)) return true;
  if (/^(0|f|false)$/i.test(text)) return false;
  throw invalid(text, name, 'true or false');
}

function integerOf(text: string, name: string): number {
  const number = parseGoInteger(text);
  if (number === null) throw invalid(text, name, 'a whole number');
  return number;
}

function invalid(text: string, name: string, expected: string): Failure {
  const message = `invalid argument "${text}" for "${name}": expected ${expected}`;
  return commandError(message);
}
