import { compare } from '../client/messages.js';
import { prefixRange } from '../client/ranges.js';
import type { Bytes, KeyValue } from '../client/types.js';
import { asError } from '../lib/errors.js';
import { formatPaddedId } from '../lib/ids.js';
import { CoordinationError } from './errors.js';
import type { Encoding, Entry, Key } from './types.js';

/** @throws CoordinationError COORDINATION_BAD_VALUE */
export function encodeValue(value: unknown, encoding: Encoding): Bytes {
  if (encoding === 'json') {
    const text = jsonOf(value);
    if (text === undefined) throw badValue(`${typeof value} has no JSON`);
    return text;
  }
  if (value instanceof Uint8Array) return value;
  if (encoding === 'utf8' && typeof value === 'string') return value;
  const wanted = encoding === 'utf8' ? 'a string' : 'a Uint8Array';
  const given = value === null ? 'null' : typeof value;
  throw badValue(
    `a value with encoding ${encoding} must be ${wanted}, not ${given}; ` +
      `encoding 'json' accepts other values`,
  );
}

function jsonOf(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch (cause) {
    throw badValue(`a value has no JSON: ${asError(cause).message.split('\n')[0] ?? ''}`, cause);
  }
}

/** @throws CoordinationError COORDINATION_BAD_VALUE, which names the key */
export function decodeValue<T>(kv: KeyValue, encoding: Encoding): T {
  if (encoding === 'bytes') return kv.value as T;
  const text = kv.value.toString('utf8');
  if (encoding === 'utf8') return text as T;
  try {
    return JSON.parse(text) as T;
  } catch (cause) {
    throw badValue(
      `the value of ${kv.key.toString()} at revision ${kv.modRevision} is no JSON`,
      cause,
    );
  }
}

function badValue(why: string, cause?: unknown): CoordinationError {
  return new CoordinationError('COORDINATION_BAD_VALUE', why, { cause });
}

/** @param keysOnly the response contains no value */
export function toEntry<T>(kv: KeyValue, encoding: Encoding, keysOnly = false): Entry<T> {
  const value = keysOnly ? emptyValue<T>(kv, encoding) : decodeValue<T>(kv, encoding);
  const entry = {
    key: kv.key.toString('utf8'),
    value,
    revision: kv.modRevision,
    createRevision: kv.createRevision,
    version: kv.version,
  };
  return kv.lease === 0n ? entry : { ...entry, lease: formatPaddedId(kv.lease) };
}

function emptyValue<T>(kv: KeyValue, encoding: Encoding): T {
  switch (encoding) {
    case 'utf8':
      return '' as T;
    case 'json':
      return undefined as T;
    case 'bytes':
      return kv.value.subarray(0, 0) as T;
  }
}

/** A key or a range of keys. */
export interface KeySelector {
  readonly key: Bytes;
  /** Absent: only `key`. */
  readonly rangeEnd?: Bytes;
}

export { prefixRange };

/** Converts `key` or `{ prefix }`. */
export function rangeOf(keys: Key | { readonly prefix: Key }): KeySelector {
  return typeof keys === 'object' && 'prefix' in keys ? prefixRange(keys.prefix) : { key: keys };
}

export function keyText(key: Key): string {
  return typeof key === 'string' ? key : Buffer.from(key).toString('utf8');
}

/** True if `key` has this create revision. 0: the key does not exist. */
export function isCreatedAt(key: Bytes, revision: number) {
  return compare(key, 'createRevision', '=', revision);
}
