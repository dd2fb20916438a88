/*
 * Validates the arguments of the public API at run time. The compiler does not check JavaScript
 * callers, and it does not report unknown options if the options object is passed in a variable.
 * Silently ignoring an unknown option can do harm.
 */
import { isDate, isUint8Array } from 'node:util/types';

/** The values that an argument or an option accepts. */
export interface Rule {
  /** The end of the error message, after "must be". */
  readonly expected: string;
  readonly accepts: (value: unknown) => boolean;
  /**
   * If true, an option that is explicitly set to `undefined` is rejected. Otherwise, such an option
   * gets its default value.
   */
  readonly rejectsUndefined?: boolean;
}

/** One rule for each property of `Options`. The compiler reports a property that has no rule. */
export type Rules<Options> = { readonly [Name in keyof Options]-?: Rule };

export function rule(expected: string, accepts: (value: unknown) => boolean): Rule {
  return { expected, accepts };
}

/** Commonly used validation rules. */
export const is = {
  anything: rule('anything', () => true),
  boolean: rule('true or false', (value) => typeof value === 'boolean'),
  string: rule('a string', (value) => typeof value === 'string'),
  function: rule('a function', (value) => typeof value === 'function'),
  array: rule('an array', Array.isArray),
  object: rule('an object', isObject),
  bytes: rule('a string or a Uint8Array', isBytes),
  // This check avoids `instanceof`, because test environments have their own AbortSignal class.
  signal: rule('an AbortSignal', (value) => isObject(value) && 'aborted' in value),
  number: rule('a number', (value) => typeof value === 'number' && !Number.isNaN(value)),
  positive: rule('a finite number above 0', (value) => Number.isFinite(value) && Number(value) > 0),
  integer: rule('a safe integer', Number.isSafeInteger),
  integerFrom: (least: number): Rule =>
    rule(
      `a whole number, at least ${least}`,
      (value) => Number.isSafeInteger(value) && Number(value) >= least,
    ),
  oneOf: (...values: readonly string[]): Rule =>
    rule(`one of ${values.map(describe).join(', ')}`, (value) => values.includes(value as string)),
  defined: (others: Rule): Rule => ({ ...others, rejectsUndefined: true }),
};

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** This check avoids `instanceof`, because test environments have their own Uint8Array class. */
export function isBytes(value: unknown): value is string | Uint8Array {
  return typeof value === 'string' || isUint8Array(value);
}

/**
 * Describes what is wrong with a value, for an error message. Returns null if the value is valid.
 * @param what the name of the value in the message, for example "the key of put"
 */
export function problemWith(what: string, value: unknown, { accepts, expected }: Rule) {
  return accepts(value) ? null : `${what} must be ${expected}, not ${describe(value)}`;
}

/**
 * Describes what is wrong with the options of the API call named `owner`, for an error message.
 * Returns null if they are valid.
 * @param options the options object, or `undefined` if none was passed
 */
function problemWithOptions(
  owner: string,
  options: unknown,
  rules: Readonly<Record<string, Rule>>,
): string | null {
  if (options === undefined) return null;
  if (!isObject(options)) return problemWith(`the options of ${owner}`, options, is.object);
  for (const name in options) {
    const own = Object.hasOwn(rules, name) ? rules[name] : undefined;
    if (own === undefined) {
      return (
        `${name} is not an option of ${owner}; ` +
        `the valid options are ${Object.keys(rules).join(', ')}`
      );
    }
    const value = (options as Record<string, unknown>)[name];
    if (value === undefined ? own.rejectsUndefined === true : !own.accepts(value)) {
      return `option ${name} of ${owner} must be ${own.expected}, not ${describe(value)}`;
    }
  }
  return null;
}

/**
 * Returns a function that checks the options of an API call, whose name is given as `owner`. If the
 * options are invalid, the check throws an error created by `createError`.
 */
export function optionsCheck(createError: (problem: string) => Error) {
  return (owner: string, options: unknown, rules: Readonly<Record<string, Rule>>): void => {
    const problem = problemWithOptions(owner, options, rules);
    if (problem !== null) throw createError(problem);
  };
}

/**
 * Error messages do not show strings longer than this, because long strings may contain data or
 * secrets.
 */
const MAX_SHOWN_LENGTH = 12;

function describe(value: unknown): string {
  switch (typeof value) {
    case 'string':
      return value.length <= MAX_SHOWN_LENGTH
        ? `'${value}'`
        : `this string of ${value.length} characters`;
    case 'function':
      return 'a function';
    case 'bigint':
      return `${value}n`;
    case 'object':
      if (value === null) return 'null';
      if (isDate(value)) return isNaN(value.getTime()) ? 'an invalid Date' : 'a Date';
      return Array.isArray(value) ? 'an array' : 'an object';
    default:
      return String(value);
  }
}
