/**
 * The callbacks that wait for each signal. All callbacks of a signal share one event listener,
 * because Node warns if a signal has more than ten listeners, and an application may use one signal
 * for everything.
 */
const waiting = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `listener` when `signal` is aborted, at once if it already is. Returns a function that
 * removes the listener.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  if (signal.aborted) {
    listener();
    return () => undefined;
  }
  const listeners = waiting.get(signal) ?? new Set();
  waiting.set(signal, listeners);
  if (listeners.size === 0) signal.addEventListener('abort', callListeners, { once: true });
  // The wrapper lets a caller add the same function twice.
  const own = () => listener();
  listeners.add(own);
  return () => {
    // Remove the event listener with the last callback, because a signal from AbortSignal.any()
    // stays in memory as long as it has a listener.
    if (listeners.delete(own) && listeners.size === 0) {
      signal.removeEventListener('abort', callListeners);
    }
  };
}

function callListeners(this: AbortSignal): void {
  for (const listener of [...waiting.get(this)!]) listener();
}

/** Like `onAbort`, for each of the signals that are given. */
export function onAnyAbort(
  signals: readonly (AbortSignal | undefined)[],
  listener: (signal: AbortSignal) => void,
): () => void {
  const removeListeners = signals.map((one) => one && onAbort(one, () => listener(one)));
  return () => {
    for (const removeListener of removeListeners) removeListener?.();
  };
}
