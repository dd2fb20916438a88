import { compare } from '../client/messages.js';
import { prefixRange, toBuffer } from '../client/ranges.js';
import type { Bytes, KeyValue, Txn } from '../client/types.js';
import { catchRejection, messageOf } from '../lib/errors.js';
import { formatPaddedId } from '../lib/ids.js';
import { isBytes } from '../lib/options.js';
import type { Codec } from './codecs.js';
import { CoordinationError } from './errors.js';
import type { Entry, Key, Prefix } from './types.js';

/** The part of a codec that readers need. */
export type Decoder<T> = Pick<Codec<T>, 'decode'>;
/** The part of a codec that writers need. */
export type Encoder<Input> = Pick<Codec<Input>, 'encode'>;

/** @throws CoordinationError COORDINATION_BAD_VALUE, with the key in its message */
export function encodeValue<T>(key: Key, value: T, codec: Encoder<T>): Bytes {
  try {
    const stored = catchRejection(codec.encode(value));
    if (isBytes(stored)) return stored;
    throw new TypeError('the codec returned neither a string nor a Uint8Array');
  } catch (cause) {
    throw badValue(`the value for ${keyText(key)} cannot be encoded`, cause);
  }
}

/** @throws CoordinationError COORDINATION_BAD_VALUE, with the key in its message */
export function decodeValue<T>({ key, value, modRevision }: KeyValue, codec: Decoder<T>): T {
  try {
    return catchRejection(codec.decode(value));
  } catch (cause) {
    const what = `the value of ${key.toString()} at revision ${modRevision} cannot be decoded`;
    throw badValue(what, cause);
  }
}

/** Decodes the result of a write. If the codec rejects it, the error has `maybeApplied`. */
export function decodeAfterWrite<T>(write: string, decode: () => T): T {
  try {
    return decode();
  } catch (thrown) {
    if (!(thrown instanceof CoordinationError)) throw thrown;
    const message = `${write} was applied, but ${thrown.message}`;
    throw new CoordinationError(thrown.code, message, { maybeApplied: true, cause: thrown.cause });
  }
}

function badValue(what: string, cause: unknown): CoordinationError {
  const [why = ''] = messageOf(cause).split('\n');
  return new CoordinationError('COORDINATION_BAD_VALUE', `${what}: ${why}`, { cause });
}

/** @throws CoordinationError COORDINATION_BAD_VALUE */
export function toEntry<T>(kv: KeyValue, codec: Decoder<T>): Entry<T> {
  const entry = {
    key: kv.key.toString(),
    value: decodeValue(kv, codec),
    revision: kv.modRevision,
    createRevision: kv.createRevision,
    version: kv.version,
  };
  return kv.lease === 0n ? entry : { ...entry, lease: formatPaddedId(kv.lease) };
}

/** A key or a range of keys. */
export interface KeySelector {
  readonly key: Bytes;
  /** If absent, only `key` is selected. */
  readonly rangeEnd?: Bytes;
}

export { prefixRange };

/** Converts a key or a `{ prefix }` to the key range of a request. */
export function toRange(keys: Key | Prefix): KeySelector {
  return typeof keys === 'object' && 'prefix' in keys ? prefixRange(keys.prefix) : { key: keys };
}

export function keyText(key: Key): string {
  return typeof key === 'string' ? key : toBuffer(key).toString();
}

/**
 * Returns a comparison that is true if the create revision of `key` equals `revision`. If
 * `revision` is 0, the comparison is true if the key does not exist.
 */
export function isCreatedAt(key: Bytes, revision: number) {
  return compare(key, 'createRevision', '=', revision);
}

/** Like `isCreatedAt`, but compares the revision of the key's last change. */
export function isModifiedAt(key: Bytes, revision = 0) {
  return compare(key, 'modRevision', '=', revision);
}

export type Operations = NonNullable<Txn['success']>;

/** Returns a transaction that executes `success` if `key` was created at `revision`. */
export function ifCreatedAt(key: Bytes, revision: number, ...success: Operations): Txn {
  return { compare: [isCreatedAt(key, revision)], success };
}
