import type { Random } from './random.js';

/** The pause before a retry doubles with each failure, from `firstMs` up to `maxMs`. */
export interface Backoff {
  readonly firstMs: number;
  readonly maxMs: number;
}

/**
 * @param retries the number of earlier pauses since the last success
 * @param random adds jitter: the pause is shortened by up to half
 */
export function backoffMs({ firstMs, maxMs }: Backoff, retries: number, random?: Random): number {
  const ms = Math.min(firstMs * 2 ** retries, maxMs);
  return ms - (random?.below(Math.ceil(ms / 2)) ?? 0);
}
