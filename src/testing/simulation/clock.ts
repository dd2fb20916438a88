import type { Clock } from '../../lib/clock.js';
import type { SeededRandom } from './random.js';
import type { Machine, Scheduler } from './scheduler.js';

export interface ClockFault {
  /** The initial time of the clock, in milliseconds. */
  readonly offsetMs: number;
  /** The speed of the clock. At 1 the clock is exact, and at 1.1 it runs ten percent too fast. */
  readonly rate: number;
  /** The mean time by which a sleep lasts longer than requested. */
  readonly jitterMs: number;
}

/**
 * The monotonic clock of one process. Sleeps that are pending when the process crashes never
 * resolve.
 */
export class SimClock implements Clock {
  readonly #boot: number;

  constructor(
    private readonly scheduler: Scheduler,
    private readonly machine: Machine,
    private readonly random: SeededRandom,
    private readonly fault: ClockFault,
  ) {
    this.#boot = machine.boot;
  }

  now(): number {
    return this.fault.offsetMs + this.scheduler.nowMs * this.fault.rate;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const lateMs = this.random.exponential(this.fault.jitterMs);
      // Sleep at least a microsecond, so that a loop of zero-length sleeps advances time.
      const delayMs = Math.max(ms, 0.001) / this.fault.rate + lateMs;
      this.scheduler.afterOn(this.machine, this.#boot, delayMs, 'timer', resolve);
    });
  }

  defer(task: () => void): void {
    this.scheduler.afterOn(this.machine, this.#boot, this.random.real(0, 0.05), 'defer', task);
  }
}

/**
 * A clock that shows the exact simulated time. It is used by clients and other code that does not
 * run on a simulated machine.
 */
export class SimulationClock implements Clock {
  constructor(private readonly scheduler: Scheduler) {}

  now(): number {
    return this.scheduler.nowMs;
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (signal?.aborted) return resolve();
      const end = (): void => {
        this.scheduler.cancel(event);
        signal?.removeEventListener('abort', end);
        resolve();
      };
      // Sleep at least a microsecond, so that a loop of zero-length sleeps advances time.
      const event = this.scheduler.after(Math.max(ms, 0.001), 'sleep', end);
      signal?.addEventListener('abort', end);
    });
  }

  defer(task: () => void): void {
    this.scheduler.after(0, 'defer', task);
  }
}
