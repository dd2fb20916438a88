/**
 * A key or a range end, stored as a string with one character per byte (latin1), so that string
 * order equals byte order. The string must be decoded before it is displayed.
 */
export type KeyString = string;

/**
 * A single key or a range of keys. The fields have the same meaning as `key` and `range_end` in
 * etcd's requests.
 */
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

/** The special value of `range_end` that selects all keys greater than or equal to `key`. */
export const FROM_KEY: KeyString = '\0';

/**
 * Takes the `key` and `range_end` fields of a request, and returns the exclusive end of their
 * range. Returns null if the range includes all keys from `key` onwards.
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
