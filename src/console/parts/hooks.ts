import { signal } from '@preact/signals';
import { useEffect, useState } from 'preact/hooks';
import { formatError, sleep } from '../data/api.js';

const isVisible = signal(!document.hidden);
document.addEventListener('visibilitychange', () => (isVisible.value = !document.hidden));

const RETRY_MS = 2_000;

/**
 * Returns the latest value that `follow` has yielded. If `follow` has failed since then, the result
 * also contains the error message.
 *
 * `follow` starts again when one of `inputs` changes, and after a failure. It is stopped while the
 * browser tab is hidden, because each watch occupies a connection, and a browser opens only six
 * connections to a member across all tabs.
 */
export function useFollowed<Value>(
  follow: (signal: AbortSignal) => AsyncIterable<Value>,
  inputs: readonly unknown[],
) {
  const [state, setState] = useState<{ readonly value?: Value; readonly failure?: string }>({});
  const run = async (signal: AbortSignal): Promise<void> => {
    while (!signal.aborted) {
      try {
        for await (const value of follow(signal)) {
          if (signal.aborted) break;
          setState({ value });
        }
        return;
      } catch (error) {
        if (!signal.aborted) setState((last) => ({ ...last, failure: formatError(error) }));
        await sleep(RETRY_MS);
      }
    }
  };
  useEffect(() => {
    const stop = new AbortController();
    if (isVisible.value) void run(stop.signal);
    return () => stop.abort();
  }, [...inputs, isVisible.value]);
  return state;
}

/**
 * The minimum pause after a poll, as a multiple of the time that the poll took. It limits the load
 * that expensive polls put on the member.
 */
const IDLE_FACTOR = 4;

/**
 * Like `useFollowed`, but gets the value from an async function instead of an async iterable.
 *
 * @param intervalMs if set, `load` is called repeatedly, with at least this pause between calls
 */
export function useLoaded<Value>(
  load: (signal: AbortSignal) => Promise<Value>,
  inputs: readonly unknown[],
  intervalMs?: number,
) {
  return useFollowed(async function* (signal) {
    for (;;) {
      const begunAt = performance.now();
      yield await load(signal);
      if (!intervalMs) return;
      await sleep(Math.max(intervalMs, IDLE_FACTOR * (performance.now() - begunAt)));
    }
  }, inputs);
}

/**
 * Tracks an action that the user starts. The returned function `run` starts the action. If the
 * action fails, its error message is returned as `failure`.
 */
export function useAction() {
  const [state, setState] = useState<{ readonly isBusy?: true; readonly failure?: string }>({});
  const reset = (): void => setState({});
  const run = (work: () => Promise<unknown>): void => {
    setState({ isBusy: true });
    work().then(reset, (error) => setState({ failure: formatError(error) }));
  };
  return { ...state, run, reset };
}
