import type { Clock } from './clock.js';
import { onAnyAbort } from './on-abort.js';

/** A condition variable: the caller waits for a notification, then checks its predicate again. */
export class Condition {
  #waiters: (() => void)[] = [];

  /** Resolves at the next notifyAll. Check the predicate again afterwards. */
  wait(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve));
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
      // Do not keep the waiter until the next notification, which may never come.
      const index = this.#waiters.indexOf(wake);
      if (index >= 0) this.#waiters.splice(index, 1);
      wake();
    };
    void clock.sleep(timeoutMs, over.signal).then(giveUp);
    const removeListeners = onAnyAbort(signals, giveUp);
    while (!over.signal.aborted && !isDone()) {
      await new Promise<void>((resolve) => this.#waiters.push((wake = resolve)));
    }
    removeListeners();
    over.abort(null);
  }

  /** Wakes all current waiters. */
  notifyAll(): void {
    if (this.#waiters.length === 0) return;
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const wake of waiters) wake();
  }
}
