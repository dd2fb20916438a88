import { onAbort } from '../lib/on-abort.js';

/** Settles like `work`, but resolves to null when the time is up or the signal is aborted. */
export function within<T>(timeoutMs: number, work: Promise<T>, signal?: AbortSignal) {
  let timer: NodeJS.Timeout;
  let removeListener: (() => void) | undefined;
  return new Promise<T | null>((resolve, reject) => {
    timer = setTimeout(resolve, timeoutMs, null);
    removeListener = signal && onAbort(signal, () => resolve(null));
    work.then(resolve, reject);
  }).finally(() => {
    clearTimeout(timer);
    removeListener?.();
  });
}
