import os from 'node:os';
import { performance } from 'node:perf_hooks';
import timers from 'node:timers';
import { onAbort } from './on-abort.js';
import { measureRunningMs } from './pauses.js';

// An application's fake timers must not stop its calls, or the renewal of its leases.
const { clearTimeout, setImmediate, setTimeout } = timers;

/** The program's source of time. It is monotonic: changes of the wall clock do not affect it. */
export interface Clock {
  /** Milliseconds since a fixed moment, with fractions. Never decreases. */
  now(): number;
  /**
   * Resolves after at least `ms` milliseconds. If `signal` is aborted, the promise may resolve
   * immediately, or it may never resolve.
   */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  /** Runs `task` once, after everything that is already due in this turn of the event loop. */
  defer(task: () => void): void;
  /**
   * The total time for which the event loop has been busy. Simulated clocks lack this method.
   *
   * @internal
   */
  busyMs?(): number;
  /**
   * Like `now`, but does not advance while this thread is paused.
   *
   * @internal
   */
  runningMs?(): number;
}

export interface TimeoutClock extends Clock {
  /** Grows by the duration of each pause. Only differences between readings have a meaning. */
  pausedMs(): number;
}

/**
 * Returns the clock for a client's timeouts, which do not count the client's own pauses. Its sleeps
 * do count them, so check `now()` after a sleep. Never use this clock for the TTL of a lease.
 */
export function withoutPauses(clock: Clock): TimeoutClock {
  const now = () => clock.runningMs?.() ?? clock.now();
  return {
    now,
    pausedMs: () => clock.now() - now(),
    sleep: (ms, signal) => clock.sleep(ms, signal),
    defer: (task) => clock.defer(task),
  };
}

/** The longest timer delay. Node's timers fire at once if the delay is longer. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

/** The monotonic clock of the machine. */
export class SystemClock implements Clock {
  now(): number {
    return performance.now();
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (signal?.aborted) return resolve();
      const end = () => {
        clearTimeout(timer);
        removeListener?.();
        resolve();
      };
      let timer: NodeJS.Timeout;
      const wait = (leftMs: number): void => {
        if (leftMs <= MAX_TIMER_MS) timer = setTimeout(end, leftMs);
        else timer = setTimeout(() => wait(leftMs - MAX_TIMER_MS), MAX_TIMER_MS);
      };
      wait(Math.max(0, ms)); // Node.js 24 warns of a negative delay
      const removeListener = signal && onAbort(signal, end);
    });
  }

  defer(task: () => void): void {
    setImmediate(task);
  }

  busyMs(): number {
    return performance.eventLoopUtilization().active;
  }

  runningMs(): number {
    return measureRunningMs();
  }
}

/** Interval between the ticks of TickClock. */
export const TICK_MS = 100;

/** Rounds a timestamp from `performance.now()`, in ms, to the nearest multiple of TICK_MS. */
export function nearestTick(time: number): number {
  return Math.round(time / TICK_MS) * TICK_MS;
}

/**
 * A monotonic clock for the polling loops of a member. It rounds the end of each sleep to a
 * multiple of TICK_MS, so that the loops wake up together. An idle process therefore wakes up ten
 * times a second, however many loops it has. A sleep may be up to half a tick shorter or longer
 * than requested. A sleep is not rounded if it is shorter than a tick or has an abort signal.
 */
export class TickClock extends SystemClock {
  readonly #sleepers = new Map<number, (() => void)[]>();

  override sleep(ms: number, signal?: AbortSignal): Promise<void> {
    if (ms < TICK_MS || signal !== undefined) return super.sleep(ms, signal);
    const now = this.now();
    const tick = nearestTick(now + ms);
    return new Promise((resolve) => {
      const others = this.#sleepers.get(tick);
      if (others === undefined) this.#wakeAt(tick, now, [resolve]);
      else others.push(resolve);
    });
  }

  #wakeAt(tick: number, now: number, sleepers: (() => void)[]): void {
    this.#sleepers.set(tick, sleepers);
    void super.sleep(tick - now).then(() => {
      this.#sleepers.delete(tick);
      for (const wake of sleepers) wake();
    });
  }
}

/** Whether the monotonic clock stops while the machine is suspended. It does so only on Linux. */
const STANDS_STILL = process.platform === 'linux';
/**
 * BootClock.now() reads the system's uptime only when the wall clock has drifted this far from the
 * monotonic clock, because reading the uptime is slow: it takes microseconds.
 */
const DRIFT_MS = 50;

/**
 * The monotonic clock of the machine, including the time during which the machine was suspended,
 * like Linux's CLOCK_BOOTTIME. Use it in code that relies on timeouts on other machines, such as
 * the TTL of a lease. Suspended time is counted by now() but not by sleep(), so a suspension makes
 * a sleep last longer.
 */
export class BootClock extends SystemClock {
  #wallAheadMs = Date.now() - super.now();
  readonly #uptimeAheadMs = os.uptime() * 1_000 - super.now();
  #suspendedMs = 0;

  override now(): number {
    const awakeMs = super.now();
    const wallAheadMs = Date.now() - awakeMs;
    // The wall clock jumps both after a suspension and when the system time is set. The uptime
    // tells the two apart.
    if (STANDS_STILL && Math.abs(wallAheadMs - this.#wallAheadMs) > DRIFT_MS) {
      this.#wallAheadMs = wallAheadMs;
      this.#suspendedMs = Math.max(
        this.#suspendedMs,
        os.uptime() * 1_000 - awakeMs - this.#uptimeAheadMs,
      );
    }
    return awakeMs + this.#suspendedMs;
  }
}

/** Runs `task` every `intervalMs` until the returned function is called. `task` must not throw. */
export function every(clock: Clock, intervalMs: number, task: () => void): () => void {
  const over = new AbortController();
  const repeat = async (): Promise<void> => {
    for (;;) {
      await clock.sleep(intervalMs, over.signal);
      if (over.signal.aborted) return;
      task();
    }
  };
  void repeat();
  return () => over.abort();
}
