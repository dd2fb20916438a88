import Denque from 'denque';
import type { Clock } from './clock.js';
import { Deadlines } from './deadlines.js';
import { onAbort } from './on-abort.js';

/** Deadlines are rounded up to a multiple of this, because each expiry checks all waiters. */
const PRECISION_MS = 50;

interface Waiter {
  readonly weight: number;
  /** Null once the waiter has entered or given up. */
  settle: ((hasEntered: boolean) => void) | null;
}

/** Limits the total weight of concurrent tasks. Further tasks wait, and enter in order. */
export class Limiter {
  /** The number of tasks that have left so far. */
  departures = 0;
  readonly #waiters = new Denque<Waiter>();
  /** Created by the first waiter, because each lock has a limiter, and most have no waiters. */
  #deadlines: Deadlines | undefined;
  /** Negative if the last task that entered was heavier than the remaining capacity. */
  #free: number;

  constructor(
    protected readonly clock: Clock,
    capacity: number,
  ) {
    this.#free = capacity;
  }

  get hasWaiters(): boolean {
    return this.#waiters.length > 0;
  }

  /** Enters if that is possible without waiting. A task that has entered must call `leave`. */
  tryEnter(weight: number): boolean {
    if (this.#free <= 0) return false;
    this.#free -= weight;
    return true;
  }

  /** Resolves to false if the deadline passes or the signal fires before the task can enter. */
  async enter(weight: number, deadline: number, signal?: AbortSignal): Promise<boolean> {
    if (this.tryEnter(weight)) return true;
    if (signal?.aborted) return false;
    const deadlines = (this.#deadlines ??= new Deadlines(this.clock));
    return new Promise((resolve) => {
      const settle = (hasEntered: boolean): void => {
        waiter.settle = null;
        deadlines.delete(timer);
        removeListener?.();
        while (this.#waiters.peekFront()?.settle === null) this.#waiters.shift();
        resolve(hasEntered);
      };
      const giveUp = () => settle(false);
      const waiter: Waiter = { weight, settle };
      const timer = deadlines.add({
        deadline: Math.ceil(deadline / PRECISION_MS) * PRECISION_MS,
        onDeadline: giveUp,
      });
      const removeListener = signal && onAbort(signal, giveUp);
      this.#waiters.push(waiter);
    });
  }

  /** Lets all waiting calls of `enter` resolve to false. */
  dismissWaiters(): void {
    while (this.#waiters.length > 0) this.#waiters.peekFront()?.settle?.(false);
  }

  leave(weight: number): void {
    if (weight > 0) this.departures++;
    this.#free += weight;
    const waiters = this.#waiters;
    for (let first = waiters.peekFront(); first; first = waiters.peekFront()) {
      if (!this.tryEnter(first.weight)) return;
      first.settle?.(true);
    }
  }
}
