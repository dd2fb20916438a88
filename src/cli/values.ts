import { keyOf } from '../client/messages.js';
import { prefixEnd, ZERO_BYTE } from '../client/ranges.js';
import { parseGoDuration, parseGoInteger } from '../config/go-flags.js';
import { badArguments, commandError, ExitCode, Failure } from './failure.js';

/* Converts arguments and flags to the values of requests. All functions throw Failure. */

/** An integer argument. */
export function parseWholeNumber(text = ''): number {
  const value = parseGoInteger(text);
  if (value !== null) return value;
  throw commandError(`expected a whole number, found "${text}"`);
}

/** Parses a Go duration such as `1m30s`, or a number of seconds, and returns milliseconds. */
export function durationOf(name: string, text: string, leastMs = 1): number {
  const seconds = parseGoInteger(text);
  const ms = seconds === null ? parseGoDuration(text) : seconds * 1000;
  if (ms !== null && ms >= leastMs) return ms;
  const exitCode = name.startsWith('--') ? ExitCode.error : ExitCode.badArguments;
  throw new Failure(
    exitCode,
    `invalid argument "${text}" for "${name}": expected a duration such as 30s`,
  );
}

/** A time to live in whole seconds, as leases need it. */
export function ttlSecondsOf(text: string, name: string): number {
  return Math.ceil(durationOf(name, text) / 1000);
}

export function isId(text: string): boolean {
  return /^[0-9a-fA-F]{1,16}$/.test(text);
}

/** A lease or member id in hexadecimal. */
export function idOf(text = ''): bigint {
  if (isId(text)) return BigInt(`0x${text}`);
  throw badArguments(`bad ID "${text}", expecting ID in Hex`);
}

/** Ids of leases are signed. */
export function leaseOf(text?: string): bigint {
  return BigInt.asIntN(64, idOf(text));
}

export interface RangeFields {
  readonly key: string;
  readonly rangeEnd: string;
}

interface RangeFlags {
  readonly prefix: boolean;
  readonly 'from-key'?: boolean;
}

/**
 * The range for `<key> [range_end]`, --prefix and --from-key. An empty `rangeEnd` selects only the
 * key.
 */
export function rangeFields(
  flags: RangeFlags,
  [key = '', rangeEnd]: readonly string[],
): RangeFields {
  const { prefix, 'from-key': fromKey = false } = flags;
  if ((prefix && fromKey) || ((prefix || fromKey) && rangeEnd !== undefined)) {
    throw badArguments('range_end, `--prefix` and `--from-key` exclude each other, choose one');
  }
  // Keys cannot be empty, so a zero byte is the lowest key.
  if (key === '' && (prefix || fromKey)) return { key: '\0', rangeEnd: '\0' };
  const end = fromKey ? ZERO_BYTE : prefix ? prefixEnd(key) : (rangeEnd ?? '');
  return { key: keyOf(key), rangeEnd: keyOf(end) };
}

/** The flag --consistency. */
export function consistencyOf(text: string): 'linearizable' | 'serializable' {
  if (text === 'l') return 'linearizable';
  if (text === 's') return 'serializable';
  throw new Failure(ExitCode.unsupported, `unknown consistency flag "${text}"; use l or s`);
}
