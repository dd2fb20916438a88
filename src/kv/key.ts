/**
 * A key, or the end of a range, with one character per byte (latin1), so that string order equals
 * byte order. It must be decoded before it is displayed.
 */
export type KeyString = string;

/** One key, or a range, as `key` and `range_end` of etcd's requests describe it. */
export interface KeyRange {
  readonly key: KeyString;
  readonly rangeEnd: KeyString;
}

export function toKeyString(bytes: Uint8Array): KeyString {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('latin1');
}

export function keyToBytes(key: KeyString): Buffer {
  return Buffer.from(key, 'latin1');
}

/** The `range_end` that means all keys from `key` on. */
export const FROM_KEY: KeyString = '\0';

/**
 * Returns the exclusive end of the range that `key` and `range_end` of a request describe, or null
 * if the range has no end.
 */
export function exclusiveEnd(key: KeyString, rangeEnd: KeyString): KeyString | null {
  if (rangeEnd === '') return keyAfter(key);
  return rangeEnd === FROM_KEY ? null : rangeEnd;
}

/** The smallest key after `key`. */
export function keyAfter(key: KeyString): KeyString {
  return `${key}\0`;
}

/** A range end that is greater than every key, because no character of a key is above 0xff. */
export const NO_END: KeyString = '\u0100';

/**
 * Compares keys in byte order. A B-tree is faster with this function than with its general-purpose
 * comparison.
 */
export function compareKeys(a: KeyString, b: KeyString): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
