import { isDate, isNativeError, isUint8Array } from 'node:util/types';
import { isObject } from '../lib/options.js';
import { toDate } from '../lib/this-process.js';
import { atPath, ValueProblem } from './value-problem.js';

/* `JSON.stringify` and `JSON.parse` change some values silently. These functions refuse them. */

/** @throws ValueProblem if JSON cannot store the value, or would lose a part of it */
export function stringifyExactly(value: unknown): string {
  // This comes first, because `findLoss` would not end for a value that contains itself.
  const stored = stringify(value);
  const loss = findLoss(value, '', false);
  if (loss === undefined) return stored;
  const problem =
    `JSON cannot store ${loss.what}; convert it to an array, a plain object, a string, ` +
    'a finite number or null';
  throw new ValueProblem(atPath(loss.path, problem));
}

function stringify(value: unknown): string {
  try {
    return JSON.stringify(value);
  } catch (thrown) {
    throw new ValueProblem(
      'it contains a bigint or itself, or a getter or toJSON has thrown (see error.codecError)',
      thrown,
    );
  }
}

/** @throws ValueProblem */
export function parseJson(
  stored: string,
  revive?: (name: string, value: unknown) => unknown,
): unknown {
  try {
    return JSON.parse(stored, revive);
  } catch (thrown) {
    throw new ValueProblem('it is not valid JSON', thrown);
  }
}

/** A part of a value that JSON would omit or replace. */
interface Loss {
  readonly what: string;
  readonly path: PropertyKey[];
}

const lost = (what: string): Loss => ({ what, path: [] });

/**
 * Visits a value as `JSON.stringify` does. Hot path: a replacer function would do the same, but
 * makes `JSON.stringify` several times slower.
 * @param key the argument for `toJSON`
 * @param isOptional whether the value is a property, which is omitted if it is undefined
 */
function findLoss(given: unknown, key: string | number, isOptional: boolean): Loss | undefined {
  if (typeof given === 'string' || typeof given === 'boolean' || given === null) return undefined;
  if (typeof given === 'number') return Number.isFinite(given) ? undefined : lost(String(given));
  let value: unknown = given;
  // The result of a Buffer's `toJSON` would be read back as an object.
  if (hasToJson(given) && !isUint8Array(given)) {
    if (isDate(given)) return Number.isNaN(given.getTime()) ? lost('an invalid Date') : undefined;
    value = given.toJSON(String(key));
    if (typeof value !== 'object' || value === null) return findLoss(value, key, isOptional);
  }
  if (value === undefined) return isOptional ? undefined : lost('undefined');
  if (typeof value !== 'object') return lost(`a ${typeof value}`);
  return Array.isArray(value) ? findLossInArray(value) : findLossInObject(value as object);
}

function findLossInArray(array: readonly unknown[]): Loss | undefined {
  for (let index = 0; index < array.length; index++) {
    const loss = findLoss(array[index], index, false);
    if (loss === undefined) continue;
    loss.path.unshift(index);
    return loss;
  }
  return undefined;
}

function findLossInObject(object: object): Loss | undefined {
  if (hasHiddenContent(object)) return lost(`an instance of ${object.constructor?.name}`);
  for (const name in object) {
    const loss = findLoss((object as Record<string, unknown>)[name], name, true);
    if (loss === undefined || !Object.hasOwn(object, name)) continue;
    loss.path.unshift(name);
    return loss;
  }
  return undefined;
}

function hasToJson(value: unknown): value is { toJSON(key: string): unknown } {
  return typeof (value as { toJSON?: unknown } | undefined)?.toJSON === 'function';
}

/** Whether the content of an object is not in its fields, as with a Map, an Error or a Promise. */
function hasHiddenContent(object: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(object);
  if (prototype === Object.prototype || prototype === null) return false;
  // Test environments have their own Object.prototype.
  if (Object.getPrototypeOf(prototype) === null) return false;
  if (Symbol.iterator in object || 'then' in object || isNativeError(object)) return true;
  if (Object.keys(object).length > 0) return false;
  // Its optional fields may all be unset. A built-in class has other content.
  return Symbol.toStringTag in object || hasPrivateState(prototype as object);
}

/** Whether the class with this prototype, or one of its bases, has a getter or a private field. */
function hasPrivateState(prototype: object): boolean {
  const base = Object.getPrototypeOf(prototype) as object | null;
  if (base === null) return false;
  const properties = Object.values(Object.getOwnPropertyDescriptors(prototype));
  // Only the source of a class shows its private fields.
  const readsPrivateField = String(prototype.constructor).includes('.#');
  const hasGetter = properties.some((property) => 'get' in property);
  return readsPrivateField || hasGetter || hasPrivateState(base);
}

/**
 * Checks that the output of a schema still has each field, item and value of the parsed JSON.
 * @throws ValueProblem
 */
export function assertNothingLost(stored: unknown, output: unknown, path: string[] = []): void {
  const kept = hasToJson(output) ? output.toJSON('') : output;
  if (stored === kept) return;
  if (kept === undefined) {
    const problem =
      'the schema drops this field, so the update would delete it; ' +
      'keep unknown fields, as z.looseObject does, or replace the value with put';
    throw new ValueProblem(atPath(path, problem));
  }
  if (typeof stored === 'object' && stored !== null) {
    const fields = Object(kept) as Record<string, unknown>;
    for (const [name, field] of Object.entries(stored)) {
      assertNothingLost(field, Object.hasOwn(fields, name) ? fields[name] : undefined, [
        ...path,
        name,
      ]);
    }
  } else if (!isSameText(stored, kept) && !isSameTime(stored, output)) {
    const problem =
      'the schema changes this value, so the update would overwrite it; ' +
      'let the schema accept it as it is, or replace the value with put';
    throw new ValueProblem(atPath(path, problem));
  }
}

/** A schema may convert between a string and the number or boolean that it spells. */
function isSameText(first: unknown, second: unknown): boolean {
  return String(first) === String(second);
}

/** A Date has no digits beyond milliseconds. */
function isSameTime(stored: unknown, output: unknown): boolean {
  if (!isDate(output) || /\.\d{3}0*[1-9]/.test(String(stored))) return false;
  return toDate(stored as string).getTime() === output.getTime();
}

/**
 * Whether two values have the same JSON, apart from the order of fields. Hot path: this is several
 * times faster than comparing their text.
 */
export function isSameJson(first: unknown, second: unknown, key: string | number = ''): boolean {
  if (first === second) return true;
  const a = hasToJson(first) ? first.toJSON(String(key)) : first;
  const b = hasToJson(second) ? second.toJSON(String(key)) : second;
  if (Array.isArray(a) && Array.isArray(b)) {
    return a.length === b.length && a.every((item, index) => isSameJson(item, b[index], index));
  }
  if (!isObject(a) || !isObject(b)) return a === b;
  const fieldsOfA = a as Record<string, unknown>;
  const fieldsOfB = b as Record<string, unknown>;
  for (const name in a) {
    if (!isSameJson(fieldsOfA[name], fieldsOfB[name], name)) return false;
  }
  for (const name in b) {
    if (fieldsOfA[name] === undefined && fieldsOfB[name] !== undefined) return false;
  }
  return true;
}

/** A number with at most 15 digits and an exponent below 100 is never rounded. */
const LONG_NUMBER = /\d[\d.]{15}|\de[+-]?\d{3}/i;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|\d[\d.e+-]*/gi;
/** This many digits identify each floating-point number. */
const MAX_FLOAT_DIGITS = 17;

/**
 * Checks that the numbers in valid JSON keep their values when it is parsed and written again.
 * @throws ValueProblem
 */
export function assertNoRounding(stored: string): void {
  if (!LONG_NUMBER.test(stored)) return;
  for (const [token] of stored.matchAll(STRING_OR_NUMBER)) {
    if (token.startsWith('"') || !LONG_NUMBER.test(token) || !isRounded(token)) continue;
    throw new ValueProblem(
      'JavaScript would round one of its numbers; store that number as a string, ' +
        'or update the key with the text codec',
    );
  }
}

function isRounded(literal: string): boolean {
  const number = Number(literal);
  const digits = significantDigits(literal);
  if (digits === significantDigits(String(number))) return false;
  if (/^\d+$/.test(literal) || digits.length > MAX_FLOAT_DIGITS) return true;
  // Some languages print a float with more digits than it needs: 0.1 as 0.10000000000000001.
  return digits !== significantDigits(number.toPrecision(digits.length));
}

function significantDigits(literal: string): string {
  const [mantissa = ''] = literal.split(/e/i);
  return /[1-9](?:\d*[1-9])?/.exec(mantissa.replace('.', ''))?.[0] ?? '';
}
