import type { Clock } from './clock.js';
import { SeededMap } from './seeded-map.js';

/**
 * Deadlines are checked at least this often. A single long sleep could end too late, because a
 * sleep does not count the time during which the machine is suspended.
 */
const LONGEST_SLEEP_MS = 1_000;

/** An operation that ends at its deadline unless it completes earlier. */
export interface Bounded {
  /**
   * The deadline, measured on the clock that was passed to the `Deadlines` constructor, or Infinity
   * if there is no deadline. It may be extended while the operation is pending.
   */
  readonly deadline: number;
  onDeadline(): void;
}

/** Watches any number of deadlines with one timer, because a timer per call would be slow. */
export class Deadlines<T extends Bounded = Bounded> {
  readonly #pending = new SeededMap<number, T>();
  #lastId = 0;
  #wakeAt = Infinity;
  #sleeping: AbortController | null = null;
  #isIdleCheckDue = false;

  constructor(readonly clock: Clock) {}

  get pending(): readonly T[] {
    return [...this.#pending.values()];
  }

  /** Starts to watch the operation's deadline. Returns an ID for delete(). The ID is never 0. */
  add(item: T): number {
    const id = ++this.#lastId;
    this.#pending.set(id, item);
    if (item.deadline < this.#wakeAt) void this.#sleepUntil(item.deadline);
    return id;
  }

  /** Removes an operation that has completed. Ignores an unknown ID. */
  delete(id: number): void {
    if (!this.#pending.delete(id) || this.#pending.size > 0 || this.#isIdleCheckDue) return;
    this.#isIdleCheckDue = true;
    this.clock.defer(() => this.#stopTimerIfIdle());
  }

  #endSleep(): void {
    // Pass null as the abort reason. Without a reason, abort() creates an error with a stack trace,
    // which is too slow for this hot path.
    this.#sleeping?.abort(null);
    this.#sleeping = null;
  }

  /**
   * Stops the timer when nothing is pending, because the timer would keep an otherwise finished
   * program alive. This check is deferred to the next turn of the event loop, so that operations
   * that follow each other directly can share one timer.
   */
  #stopTimerIfIdle(): void {
    this.#isIdleCheckDue = false;
    if (this.#pending.size > 0) return;
    this.#endSleep();
    this.#wakeAt = Infinity;
  }

  async #sleepUntil(wakeAt: number): Promise<void> {
    this.#endSleep();
    const sleeping = new AbortController();
    this.#sleeping = sleeping;
    const now = this.clock.now();
    this.#wakeAt = Math.min(wakeAt, now + LONGEST_SLEEP_MS);
    await this.clock.sleep(Math.min(wakeAt - now, LONGEST_SLEEP_MS), sleeping.signal);
    if (this.#sleeping === sleeping) this.#wake();
  }

  #wake(): void {
    this.#sleeping = null;
    this.#wakeAt = Infinity;
    const now = this.clock.now();
    for (const [id, item] of [...this.#pending]) {
      if (item.deadline > now || !this.#pending.delete(id)) continue;
      item.onDeadline();
    }
    let next = Infinity;
    for (const item of this.#pending.values()) next = Math.min(next, item.deadline);
    if (next < this.#wakeAt) void this.#sleepUntil(next);
  }
}
