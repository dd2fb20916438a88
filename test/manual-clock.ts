import type { TestContext } from 'node:test';
import type { Clock } from '../src/lib/clock.js';

interface Sleeper {
  until: number;
  readonly wake: () => void;
}

/** Turns of the event loop before each step of time. */
const TURNS = 5;

/** A clock that only the test advances. */
export class ManualClock implements Clock {
  #nowMs = 1_000;
  #sleepers: Sleeper[] = [];
  /** Called at each step of time. */
  onStep: () => void = () => undefined;

  now(): number {
    return this.#nowMs;
  }

  sleep(ms: number, giveUp?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (giveUp?.aborted) return resolve();
      const end = () => {
        this.#sleepers = this.#sleepers.filter((one) => one !== sleeper);
        giveUp?.removeEventListener('abort', end);
        resolve();
      };
      const sleeper = { until: this.#nowMs + Math.max(ms, 0), wake: end };
      this.#sleepers.push(sleeper);
      giveUp?.addEventListener('abort', end);
    });
  }

  defer(task: () => void): void {
    setImmediate(task);
  }

  get sleepers(): number {
    return this.#sleepers.length;
  }

  /** Advances the time and ends each sleep at its time. */
  async run(ms: number): Promise<void> {
    const end = this.#nowMs + ms;
    await settle();
    for (;;) {
      const next = Math.min(end, ...this.#sleepers.map((sleeper) => sleeper.until));
      this.#nowMs = Math.max(this.#nowMs, next);
      this.#wake();
      await settle();
      if (this.#nowMs >= end && !this.#sleepers.some((sleeper) => sleeper.until <= end)) return;
    }
  }

  /** Advances the time in one step, and ends the sleeps that are due. */
  tick(ms: number): void {
    this.jump(ms);
    this.#wake();
  }

  /** Simulates a paused process: the time advances, but sleeps have not ended when this returns. */
  jump(ms: number): void {
    this.#nowMs += ms;
  }

  /**
   * Simulates a suspended machine: the time advances, and running sleeps take longer by the same
   * time.
   */
  suspend(ms: number): void {
    this.#nowMs += ms;
    for (const sleeper of this.#sleepers) sleeper.until += ms;
  }

  #wake(): void {
    this.onStep();
    for (const sleeper of this.#sleepers.filter((one) => one.until <= this.#nowMs)) sleeper.wake();
  }
}

/** Runs everything that does not need time to pass. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < TURNS; turn++) await new Promise((resolve) => setImmediate(resolve));
}

/**
 * For code without a Clock: until the end of the test, performance.now() advances only with the
 * returned clock.
 */
export function stopTime(t: TestContext): ManualClock {
  const clock = new ManualClock();
  clock.jump(performance.now() - clock.now());
  const now = performance.now.bind(performance);
  performance.now = () => clock.now();
  t.after(() => (performance.now = now));
  return clock;
}
