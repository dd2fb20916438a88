import { compare } from '../client/messages.js';
import { exactText, prefixRange } from '../client/ranges.js';
import type { Bytes, KeyValue, Txn } from '../client/types.js';
import { catchRejection } from '../lib/errors.js';
import { formatPaddedId } from '../lib/ids.js';
import { isBytes } from '../lib/options.js';
import { checkText } from './arguments.js';
import type { Codec } from './codecs.js';
import { CoordinationError } from './errors.js';
import type { Entry, Key, Prefix } from './types.js';
import { ValueProblem } from './value-problem.js';

/** The part of a codec that readers need. */
export type Decoder<T> = Pick<Codec<T>, 'decode'>;
/** The part of a codec that writers need. */
export type Encoder<Input> = Pick<Codec<Input>, 'encode'>;

/** @throws CoordinationError COORDINATION_BAD_VALUE, with the key in its message */
export function encodeValue<T>(key: Key, value: T, codec: Encoder<T>): Bytes {
  try {
    const stored = catchRejection(codec.encode(value));
    if (!isBytes(stored)) {
      throw new ValueProblem('the codec returned neither a string nor a Uint8Array');
    }
    if (typeof stored !== 'string' || stored.isWellFormed()) return stored;
    throw new ValueProblem(
      'it contains half a surrogate pair, which UTF-8 cannot store; ' +
        'cut strings between characters, and use the bytes codec for binary data',
    );
  } catch (thrown) {
    throw badValue(`the value for ${keyText(key)} cannot be encoded`, thrown);
  }
}

/** @throws CoordinationError COORDINATION_BAD_VALUE, with the key in its message */
export function decodeValue<T>(kv: KeyValue, codec: Decoder<T>): T {
  try {
    return catchRejection(codec.decode(kv.value));
  } catch (thrown) {
    const what = `the value of ${keyText(kv.key)} at revision ${kv.modRevision} cannot be decoded`;
    throw badValue(what, thrown, kv);
  }
}

/**
 * Like `decodeValue`, for a value that will be changed and written back.
 * @throws CoordinationError COORDINATION_BAD_VALUE
 */
export function decodeForUpdate<T, Input>(kv: KeyValue, codec: Codec<T, Input>): T {
  const value = decodeValue(kv, codec);
  try {
    codec.assertUpdatable?.(kv.value, value);
  } catch (thrown) {
    throw badValue(`the value of ${keyText(kv.key)} cannot be updated`, thrown, kv);
  }
  return value;
}

/** Decodes the result of a write. If the codec rejects it, the error has `maybeApplied`. */
export function decodeAfterWrite<T>(write: string, decode: () => T): T {
  try {
    return decode();
  } catch (thrown) {
    if (!(thrown instanceof CoordinationError)) throw thrown;
    const message = `${write} was applied, but ${thrown.message}`;
    const { code, codecError } = thrown;
    throw new CoordinationError(code, message, { maybeApplied: true, codecError });
  }
}

/** Only the message of a ValueProblem is known not to quote the value. */
function badValue(what: string, thrown: unknown, stored?: KeyValue): CoordinationError {
  const isOurs = ValueProblem.is(thrown);
  const why = isOurs ? thrown.message : 'the codec has thrown an error (see error.codecError)';
  const codecError = isOurs ? (thrown.original ?? thrown) : thrown;
  const place = stored && { key: keyText(stored.key), revision: stored.modRevision };
  return new CoordinationError('COORDINATION_BAD_VALUE', `${what}: ${why}`, {
    codecError,
    ...place,
  });
}

/** @throws CoordinationError COORDINATION_BAD_VALUE */
export function toEntry<T>(kv: KeyValue, codec: Decoder<T>): Entry<T> {
  const entry = {
    key: keyText(kv.key),
    value: decodeValue(kv, codec),
    revision: kv.modRevision,
    createRevision: kv.createRevision,
    version: kv.version,
  };
  return kv.lease === 0n ? entry : { ...entry, lease: formatPaddedId(kv.lease) };
}

/** Like `toEntry`, but returns the error if the codec rejects the value. */
export function toEntryOrError<T>(kv: KeyValue, codec: Decoder<T>): Entry<T> | CoordinationError {
  try {
    return toEntry(kv, codec);
  } catch (thrown) {
    if (thrown instanceof CoordinationError) return thrown;
    throw thrown;
  }
}

/** A key or a range of keys. */
export interface KeySelector {
  readonly key: Bytes;
  /** If absent, only `key` is selected. */
  readonly rangeEnd?: Bytes;
}

export { prefixRange };

/**
 * Converts a key or a `{ prefix }` to the key range of a request.
 * @throws CoordinationError COORDINATION_BAD_ARGUMENT
 */
export function toRange(keys: Key | Prefix): KeySelector {
  if (typeof keys === 'object' && 'prefix' in keys) {
    checkText('a prefix', keys.prefix);
    return prefixRange(keys.prefix);
  }
  checkText('a key', keys);
  return { key: keys };
}

/** Adding this to a byte gives half a surrogate pair, which no UTF-8 key contains. */
const BINARY_KEY_OFFSET = 0xdc00;

/** Returns a different string for each key. {@link Key} describes the strings of binary keys. */
export function keyText(key: Key): string {
  if (typeof key === 'string') return key;
  const text = exactText(key);
  if (text !== undefined) return text;
  const escape = (byte: number) => (byte < 0x80 ? byte : BINARY_KEY_OFFSET + byte);
  return Array.from(key, (byte) => String.fromCharCode(escape(byte))).join('');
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
