import type { Clock } from './clock.js';
import { onAnyAbort } from './on-abort.js';

/** A condition variable: the caller waits for a notification, then checks its predicate again. */
export class Condition {
  #waiters = new Set<() => void>();

  /** Resolves at the next notifyAll. Check the predicate again afterwards. */
  wait(): Promise<void> {
    return new Promise((resolve) => this.#waiters.add(resolve));
  }

  /**
   * Resolves as soon as `isDone` returns true, the timeout expires, or one of the signals is
   * aborted. `isDone` is called at the start and after each notification.
   */
  async waitUntil(
    isDone: () => boolean,
    clock: Clock,
    timeoutMs: number,
    ...signals: (AbortSignal | undefined)[]
  ): Promise<void> {
    const over = new AbortController();
    let wake = (): void => undefined;
    const giveUp = (): void => {
      over.abort(null);
      this.#waiters.delete(wake);
      wake();
    };
    void clock.sleep(timeoutMs, over.signal).then(giveUp);
    const removeListeners = onAnyAbort(signals, giveUp);
    while (!over.signal.aborted && !isDone()) {
      await new Promise<void>((resolve) => this.#waiters.add((wake = resolve)));
    }
    removeListeners();
    over.abort(null);
  }

  /** Wakes all current waiters. */
  notifyAll(): void {
    if (this.#waiters.size === 0) return;
    const waiters = this.#waiters;
    this.#waiters = new Set();
    for (const wake of waiters) wake();
  }
}
