/** How a wait ended. */
export type WaitEnd = 'applied' | 'late' | 'stopped';

interface Waiter {
  readonly index: number;
  /**
   * The wait also ends when an entry with a later term than this is applied; see
   * `RaftNode.readIndex`.
   */
  readonly term: number;
  /** The clock reading (ms) at which the wait times out. */
  readonly deadline: number;
  readonly resume: (end: WaitEnd) => void;
}

/**
 * Holds each waiting read until the state machine has applied the entry at the read index.
 *
 * Invariant: each waiter is resumed exactly once, even if it is added after the member stopped.
 */
export class AppliedWaiters {
  #waiting: Waiter[] = [];
  #isClosed = false;

  get size(): number {
    return this.#waiting.length;
  }

  add(waiter: Waiter): void {
    if (this.#isClosed) waiter.resume('stopped');
    else this.#waiting.push(waiter);
  }

  onApplied(appliedIndex: number, appliedTerm: number): void {
    this.#release(({ index, term }) => index <= appliedIndex || term < appliedTerm, 'applied');
  }

  expire(now: number): void {
    this.#release((waiter) => waiter.deadline <= now, 'late');
  }

  failAll(): void {
    this.#isClosed = true;
    this.#release(() => true, 'stopped');
  }

  #release(isDue: (waiter: Waiter) => boolean, end: WaitEnd): void {
    if (!this.#waiting.some(isDue)) return;
    const due = this.#waiting.filter(isDue);
    this.#waiting = this.#waiting.filter((waiter) => !isDue(waiter));
    for (const waiter of due) waiter.resume(end);
  }
}
