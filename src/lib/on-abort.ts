/**
 * One event listener per signal for any number of callbacks: Node warns about more than ten, and an
 * application may use one signal for everything.
 */
const waiting = new WeakMap<AbortSignal, Waiting>();

/**
 * Calls `listener` when `signal` is aborted, at once if it already is. Returns a function that
 * removes the listener.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  if (signal.aborted) {
    listener();
    return () => undefined;
  }
  let those = waiting.get(signal);
  if (those === undefined) {
    those = new Waiting(signal);
    waiting.set(signal, those);
  }
  return those.add(listener);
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

class Waiting {
  readonly #signal: AbortSignal;
  readonly #listeners = new Set<() => void>();
  readonly #tellAll = () => {
    for (const listener of [...this.#listeners]) listener();
  };

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  add(listener: () => void): () => void {
    if (this.#listeners.size === 0) {
      this.#signal.addEventListener('abort', this.#tellAll, { once: true });
    }
    const own = () => listener();
    this.#listeners.add(own);
    return () => {
      // AbortSignal.any() signals stay in memory as long as they have a listener.
      if (this.#listeners.delete(own) && this.#listeners.size === 0) {
        this.#signal.removeEventListener('abort', this.#tellAll);
      }
    };
  }
}
