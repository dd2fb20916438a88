import type { RefObject } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { formatError, isOutcomeUnknown } from '../data/api.js';
import { Live, type Read, type Reading, refreshAll } from '../data/live.js';

/**
 * Returns the latest reading of a source, and keeps it current while the component is shown.
 *
 * @param isNeeded false lets the source rest
 */
export function useLive<Value>(live: Live<Value>, isNeeded = true): Reading<Value> {
  useEffect(() => (isNeeded ? live.use() : undefined), [live, isNeeded]);
  return live.reading.value;
}

/** Like `useLive`, for a source that only this component needs. New `inputs` replace it. */
export function useRead<Value>(
  read: Read<Value>,
  inputs: readonly unknown[] = [],
  intervalMs?: number,
): Reading<Value> {
  return useLive(useMemo(() => new Live(read, intervalMs), inputs));
}

/** Like `useRead`, for a value that must not change once it has been read. */
export function useReadOnce<Value>(
  read: (signal: AbortSignal) => Promise<Value>,
  inputs: readonly unknown[],
): Reading<Value> {
  return useRead(async (signal, previous) => previous ?? read(signal), inputs);
}

/** Whether the user has scrolled an element into view. */
export function useIsInView(element: RefObject<Element | null>): boolean {
  const [isInView, setIsInView] = useState(false);
  useEffect(() => {
    const observer = new IntersectionObserver((all) => setIsInView(all.at(-1)!.isIntersecting));
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, []);
  return isInView;
}

/**
 * Tracks an action that the user starts with `run`. If it fails, `failure` has the message. In any
 * case, all live data is read again, so that the page shows the effect at once.
 */
export function useAction() {
  const [state, setState] = useState<{ readonly isBusy?: true; readonly failure?: string }>({});
  const reset = (): void => setState({});
  const fail = (error: unknown): void => {
    const doubt = isOutcomeUnknown(error) ? ' The outcome is unknown.' : '';
    setState({ failure: formatError(error) + doubt });
  };
  const run = (work: () => Promise<unknown>): void => {
    if (state.isBusy) return;
    setState({ isBusy: true });
    void work().then(reset, fail).then(refreshAll);
  };
  return { ...state, run, reset };
}
