import { ClientError, hasReason } from '../client/errors.js';
import { type Backoff, backoffMs } from '../lib/backoff.js';
import { asError } from '../lib/errors.js';
import type { Context, Operation } from './context.js';

/*
 * The client itself repeats a request while the cluster is unavailable. This file repeats what the
 * client does not: requests that the cluster has refused, and work that has failed.
 */

/** The backoff after the cluster has refused a request that nobody else would repeat. */
export const REFUSAL_BACKOFF: Backoff = { firstMs: 250, maxMs: 2_000 };

/**
 * Repeats `attempt` until it succeeds. Rejects with the signal's reason when the signal has fired.
 * @param onFailure reports a failure, or throws to end the retries
 */
export async function retry<T>(
  { context: { clock }, signal }: { readonly context: Context; readonly signal: AbortSignal },
  backoff: Backoff,
  attempt: () => T | Promise<T>,
  onFailure: (thrown: unknown, delayMs: number) => void,
): Promise<T> {
  for (let retries = 0; ; retries++) {
    signal.throwIfAborted();
    const begunAt = clock.now();
    try {
      return await attempt();
    } catch (thrown) {
      // Reset the backoff if the attempt ran for a long time before it failed.
      if (clock.now() - begunAt > backoff.maxMs) retries = 0;
      const delayMs = backoffMs(backoff, retries);
      onFailure(thrown, delayMs);
      if (!signal.aborted) await clock.sleep(delayMs, signal);
    }
  }
}

/**
 * Repeats `attempt`, and logs its error, while the cluster is overloaded or has an alarm and
 * `operation` has time left. The requests of `attempt` must be safe to repeat.
 */
export function outlastRefusals<T>(operation: Operation, attempt: () => Promise<T>): Promise<T> {
  return retry(operation, REFUSAL_BACKOFF, attempt, (thrown, delayMs) => {
    if (!isTemporary(thrown) || operation.leftMs <= delayMs) throw thrown;
    operation.context.reportRetry(asError(thrown));
  });
}

function isTemporary(thrown: unknown): boolean {
  if (hasReason(thrown, 'TOO_MANY_REQUESTS', 'NO_SPACE')) return true;
  return thrown instanceof ClientError && thrown.code === 'CLIENT_FAILED';
}
