import { MAX_CALLS_IN_FLIGHT } from './endpoints.js';

/** A client sends several thousand calls per second, so this leaves room for a busy machine. */
const MS_PER_WAITING_CALL = 2;

/**
 * Returns a function that gives the timeout for a call that sets none. If an application starts
 * thousands of calls at once, most of them wait for the earlier ones, and get extra time for that.
 * A steady overload extends no timeout, so the number of waiting calls stays limited.
 * The function's argument is the number of calls that this call counts as.
 */
export function defaultTimeout(timeoutMs: number): (weight?: number) => number {
  let burst = 0;
  return (weight = 1) => {
    if (burst === 0) void Promise.resolve().then(() => (burst = 0));
    burst += weight;
    return timeoutMs + Math.max(0, burst - MAX_CALLS_IN_FLIGHT) * MS_PER_WAITING_CALL;
  };
}
