/**
 * Maps each signal to the callbacks that wait for it. All callbacks of a signal share one event
 * listener, because Node warns if a signal has more than ten listeners, and an application may use
 * one signal for everything.
 */
const waiting = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `listener` when `signal` is aborted. If the signal is already aborted, the call happens at
 * once. Returns a function that removes the listener.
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
    // When the last callback is removed, remove the event listener too, because a signal from
    // AbortSignal.any() stays in memory as long as it has a listener.
    if (listeners.delete(own) && listeners.size === 0) {
      signal.removeEventListener('abort', callListeners);
    }
  };
}

function callListeners(this: AbortSignal): void {
  for (const listener of [...waiting.get(this)!]) listener();
}

/** Like `onAbort`, but for several signals. Entries that are undefined are skipped. */
export function onAnyAbort(
  signals: readonly (AbortSignal | undefined)[],
  listener: (signal: AbortSignal) => void,
): () => void {
  const removeListeners = signals.map(
    (signal) => signal && onAbort(signal, () => listener(signal)),
  );
  return () => {
    for (const removeListener of removeListeners) removeListener?.();
  };
}
