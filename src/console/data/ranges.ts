import type { Bytes } from './bytes.js';

/** The keys from `from` up to, but not including, `to`. */
export interface Range {
  readonly from: Bytes;
  readonly to: Bytes;
}

/** A set of keys, as sorted ranges that neither overlap nor touch. */
export type Scope = readonly Range[];

/** The lowest key. */
const FIRST: Bytes = '\0';
/** Sorts after every key, because no byte is this large. */
export const END: Bytes = '\u0100';

export const ALL_KEYS: Range = { from: FIRST, to: END };

export function onlyKey(key: Bytes): Range {
  return { from: key, to: `${key}\0` };
}

export function withPrefix(prefix: Bytes): Range {
  return { from: prefix || FIRST, to: endOfPrefix(prefix) };
}

/** Returns the lowest key that sorts after all keys that begin with `prefix`, or `END`. */
export function endOfPrefix(prefix: Bytes): Bytes {
  for (let length = prefix.length; length > 0; length--) {
    const last = prefix.charCodeAt(length - 1);
    if (last < 0xff) return prefix.slice(0, length - 1) + String.fromCharCode(last + 1);
  }
  return END;
}

export function isSameRange(a: Range, b: Range): boolean {
  return a.from === b.from && a.to === b.to;
}

export function isSameScope(a: Scope, b: Scope): boolean {
  return a.length === b.length && a.every((range, at) => isSameRange(range, b[at]!));
}

export function toScope(ranges: readonly Range[]): Scope {
  const scope: Range[] = [];
  for (const range of ranges.toSorted((a, b) => (a.from < b.from ? -1 : 1))) {
    const last = scope.at(-1);
    if (range.to <= range.from) continue;
    if (last === undefined || last.to < range.from) scope.push(range);
    else if (last.to < range.to) scope[scope.length - 1] = { from: last.from, to: range.to };
  }
  return scope;
}

/** Returns the part of `scope` that lies in `range`. */
export function within(scope: Scope, range: Range): Scope {
  return scope
    .map(({ from, to }) => ({
      from: from > range.from ? from : range.from,
      to: to < range.to ? to : range.to,
    }))
    .filter(({ from, to }) => from < to);
}

export function covers(scope: Scope, keys: Range | Bytes): boolean {
  const range = typeof keys === 'string' ? onlyKey(keys) : keys;
  return scope.some(({ from, to }) => from <= range.from && range.to <= to);
}

/** A range in a request or a response, in base64. */
export interface RawRange {
  readonly key?: string;
  readonly range_end?: string;
}

export function encodeRange(range: Range): RawRange {
  const { from, to } = range;
  if (isSameRange(range, onlyKey(from))) return { key: btoa(from) };
  return { key: btoa(from), range_end: btoa(to === END ? '\0' : to) };
}

export function decodeRange({ key = '', range_end = '' }: RawRange): Range {
  const from = atob(key) || FIRST;
  const end = atob(range_end);
  if (end === '') return onlyKey(from);
  return { from, to: end === '\0' ? END : end };
}
