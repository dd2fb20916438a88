import type { TestContext } from 'node:test';
import type { Clock } from '../../src/lib/clock.js';
import { onAbort } from '../../src/lib/on-abort.js';

/** Turns of the event loop before each step of time. */
const TURNS = 5;

/** A clock that only the test advances. */
export class ManualClock implements Clock {
  #nowMs = 1_000;
  #pausedMs = 0;
  /** The function that ends each sleep, with its time. */
  readonly #sleepers = new Map<() => void, number>();
  /** Called at each step of time. */
  onStep: () => void = () => undefined;

  now(): number {
    return this.#nowMs;
  }

  runningMs(): number {
    return this.#nowMs - this.#pausedMs;
  }

  sleep(ms: number, giveUp?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (giveUp?.aborted) return resolve();
      const end = () => {
        this.#sleepers.delete(end);
        removeListener?.();
        resolve();
      };
      this.#sleepers.set(end, this.#nowMs + Math.max(ms, 0));
      const removeListener = giveUp && onAbort(giveUp, end);
    });
  }

  defer(task: () => void): void {
    setImmediate(task);
  }

  get sleepers(): number {
    return this.#sleepers.size;
  }

  /** Advances the time and ends each sleep at its time. */
  async run(ms: number): Promise<void> {
    const end = this.#nowMs + ms;
    await settle();
    const next = () => Math.min(...this.#sleepers.values());
    do {
      this.#nowMs = Math.max(this.#nowMs, Math.min(end, next()));
      this.tick(0);
      await settle();
    } while (this.#nowMs < end || next() <= end);
  }

  /** Advances the time in one step, and ends the sleeps that are due. */
  tick(ms: number): void {
    this.jump(ms);
    this.onStep();
    for (const [end, untilMs] of this.#sleepers) if (untilMs <= this.#nowMs) end();
  }

  /** Simulates a paused process: the time advances, but sleeps have not ended when this returns. */
  jump(ms: number): void {
    this.#nowMs += ms;
  }

  /** Simulates a blocked event loop. Unlike `tick`, this does not advance `runningMs`. */
  pause(ms: number): void {
    this.#pausedMs += ms;
    this.tick(ms);
  }

  /**
   * Simulates a suspended machine: the time advances, and running sleeps take longer by the same
   * time.
   */
  suspend(ms: number): void {
    this.#nowMs += ms;
    for (const [end, untilMs] of this.#sleepers) this.#sleepers.set(end, untilMs + ms);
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
