/**
 * A key, or the end of a range, with one character per byte (latin1). So the order of the strings
 * is the order of the bytes. Must be decoded before it is shown.
 */
export type Key = string;

/** One key, or a range, as `key` and `range_end` of etcd's requests describe it. */
export interface KeyRange {
  readonly key: Key;
  readonly rangeEnd: Key;
}

export function keyOf(bytes: Uint8Array): Key {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('latin1');
}

export function bytesOf(key: Key): Buffer {
  return Buffer.from(key, 'latin1');
}

/** The `range_end` that means all keys from `key` on. */
export const FROM_KEY: Key = '\0';

/**
 * The exclusive end of the range that `key` and `range_end` of a request describe; null: no end.
 */
export function endOf(key: Key, rangeEnd: Key): Key | null {
  if (rangeEnd === '') return keyAfter(key);
  return rangeEnd === FROM_KEY ? null : rangeEnd;
}

/** The smallest key after `key`. */
export function keyAfter(key: Key): Key {
  return `${key}\0`;
}

/** The larger of two ends of ranges; null: no end. */
export function laterEnd(a: Key | null, b: Key | null): Key | null {
  if (a === null || b === null) return null;
  return a > b ? a : b;
}

/** Byte order. Faster in a tree than a general comparison of strings. */
export function compareKeys(a: Key, b: Key): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
