/**
 * A link in a ring. The ring of a signal begins with a link that has no listener. A Set would be
 * slower, and would keep removed listeners in memory until a full collection (see `SeededMap`).
 */
class Link {
  previous: Link = this;
  next: Link = this;

  constructor(public listener: (() => void) | undefined) {}
}

/**
 * Maps each signal to the callbacks that wait for it. All callbacks of a signal share one event
 * listener, because Node warns if a signal has more than ten listeners, and an application may use
 * one signal for everything.
 */
const waiting = new WeakMap<AbortSignal, Link>();

/**
 * Calls `listener` when `signal` is aborted. If the signal is already aborted, the call happens at
 * once. Returns a function that removes the listener.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  if (signal.aborted) {
    listener();
    return () => undefined;
  }
  let ring = waiting.get(signal);
  if (ring === undefined) waiting.set(signal, (ring = new Link(undefined)));
  if (ring.next === ring) signal.addEventListener('abort', callListeners);
  const link = new Link(listener);
  link.previous = ring.previous;
  link.next = ring;
  ring.previous = ring.previous.next = link;
  return () => {
    const { previous, next } = link;
    if (next === link) return;
    previous.next = next;
    next.previous = previous;
    link.previous = link.next = link;
    link.listener = undefined;
    // When the last callback is removed, remove the event listener too, because a signal from
    // AbortSignal.any() stays in memory as long as it has a listener.
    if (previous === next) signal.removeEventListener('abort', callListeners);
  };
}

function callListeners(this: AbortSignal): void {
  const listeners = [];
  for (let link = waiting.get(this)?.next; link?.listener; link = link.next) {
    listeners.push(link.listener);
  }
  // A minor collection keeps the values of a WeakMap alive, even if their keys are garbage.
  waiting.delete(this);
  for (const listener of listeners) listener();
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
