import { useEffect, useState } from 'preact/hooks';
import { messageOf } from '../data/api.js';

export interface Loaded<Value> {
  /** The latest value; null before the first. */
  readonly value: Value | null;
  readonly failure: string | null;
  readonly reload: () => void;
}

/**
 * The pause between two loads, as a multiple of the time of a load. Many leases need many requests.
 */
const PAUSE = 4;

/** Time between two attempts to load or to follow something. */
const RETRY_MS = 2_000;

/**
 * Loads a value when the component appears, and again when one of `inputs` changes, or after a
 * failure.
 *
 * @param intervalMs if set, the value is also polled, at most this often
 */
export function useLoaded<Value>(
  load: (signal: AbortSignal) => Promise<Value>,
  inputs: readonly unknown[],
  intervalMs = 0,
): Loaded<Value> {
  const [value, setValue] = useState<Value | null>(null);
  const [failure, setFailure] = useState<string | null>(null);
  const [round, setRound] = useState(0);
  useEffect(() => {
    const stop = new AbortController();
    let timer = 0;
    const run = async (): Promise<void> => {
      const begunAt = performance.now();
      let pauseMs = intervalMs;
      try {
        const loaded = await load(stop.signal);
        if (stop.signal.aborted) return;
        setValue(() => loaded);
        setFailure(null);
      } catch (error) {
        if (!stop.signal.aborted) setFailure(messageOf(error));
        pauseMs = Math.max(intervalMs, RETRY_MS);
      }
      if (pauseMs === 0 || stop.signal.aborted) return;
      timer = setTimeout(
        () => void run(),
        Math.max(pauseMs, PAUSE * (performance.now() - begunAt)),
      );
    };
    void run();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [...inputs, round]);
  return { value, failure, reload: () => setRound((last) => last + 1) };
}

/**
 * Runs `follow` while the component is mounted, and restarts it when it ends or fails. It is
 * suspended while the page is hidden, because a browser opens only six connections to a member
 * across all tabs.
 */
export function useFollowed(
  follow: (signal: AbortSignal) => Promise<void>,
  inputs: readonly unknown[],
): void {
  useEffect(() => {
    let stop = new AbortController();
    const run = async ({ signal }: AbortController): Promise<void> => {
      while (!signal.aborted) {
        await follow(signal);
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    };
    const onVisibility = (): void => {
      stop.abort();
      if (document.visibilityState === 'hidden') return;
      stop = new AbortController();
      void run(stop);
    };
    onVisibility();
    document.addEventListener('visibilitychange', onVisibility);
    return () => {
      document.removeEventListener('visibilitychange', onVisibility);
      stop.abort();
    };
  }, inputs);
}
