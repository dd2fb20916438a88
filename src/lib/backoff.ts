import type { Random } from './random.js';

/**
 * Exponential backoff. The delay before a retry doubles with each failure, from `firstMs` up to
 * `maxMs`.
 */
export interface Backoff {
  readonly firstMs: number;
  readonly maxMs: number;
}

/**
 * Returns the delay before the next retry.
 *
 * @param retries the number of retries since the last success
 * @param random if given, the delay is shortened by a random amount, by at most half
 */
export function backoffMs({ firstMs, maxMs }: Backoff, retries: number, random?: Random): number {
  const ms = Math.min(firstMs * 2 ** retries, maxMs);
  return ms - (random?.below(Math.ceil(ms / 2)) ?? 0);
}
