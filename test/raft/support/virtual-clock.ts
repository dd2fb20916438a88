import type { Clock } from '../../../src/lib/clock.js';

interface Sleeper {
  readonly until: number;
  readonly wake: () => void;
}

/** The monotonic clock of a simulated member. It advances only when a test calls advance(). */
export class VirtualClock implements Clock {
  #nowMs = 0;
  #sleepers: Sleeper[] = [];
  #deferred: (() => void)[] = [];

  now(): number {
    return this.#nowMs;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((wake) => this.#sleepers.push({ until: this.#nowMs + ms, wake }));
  }

  defer(task: () => void): void {
    this.#deferred.push(task);
  }

  /**
   * Advances the time and then wakes up all sleeps that are due. A large step simulates a paused
   * process.
   */
  advance(ms: number): void {
    this.#nowMs += ms;
    const due = this.#sleepers.filter((sleeper) => sleeper.until <= this.#nowMs);
    this.#sleepers = this.#sleepers.filter((sleeper) => sleeper.until > this.#nowMs);
    for (const sleeper of due) sleeper.wake();
  }

  /** Runs deferred tasks. Returns false if there are none. */
  runDeferred(): boolean {
    const tasks = this.#deferred;
    this.#deferred = [];
    for (const task of tasks) task();
    return tasks.length > 0;
  }

  /** Called at a crash: the sleeps never resolve. The time continues. */
  forgetSleepers(): void {
    this.#sleepers = [];
    this.#deferred = [];
  }
}
