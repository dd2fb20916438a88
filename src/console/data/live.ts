import { computed, effect, signal } from '@preact/signals';
import { formatError } from './api.js';
import { loginReason } from './session.js';

/** What a page knows about a piece of data. */
export interface Reading<Value> {
  /** Missing until the first read has succeeded. */
  readonly value?: Value;
  /** When the value was last known to be true, in milliseconds since 1970. */
  readonly confirmedAt: number;
  /** Why the value may be out of date or is missing. Not set while the value is current. */
  readonly problem?: string;
}

/** Reads the current value. To report that nothing has changed, it can return `previous`. */
export type Read<Value> = (signal: AbortSignal, previous: Value | undefined) => Promise<Value>;

const INTERVAL_MS = 1_000;
/**
 * The minimum pause after a read, as a multiple of the time that the read took, and the limit of
 * that pause. It limits the load that expensive reads put on the member.
 */
const IDLE_FACTOR = 4;
const MAX_PAUSE_MS = 4_000;
/** A value is stale if the read that would confirm it takes longer than this. */
const SLOW_MS = 4_000;
/**
 * Replaces `SLOW_MS` if the value is already old when the read begins, for example because the tab
 * was in the background.
 */
const SLOW_AFTER_REST_MS = 500;

/** Whether the tab is in the background. */
export const isHidden = signal(false);
const isPaused = computed(() => isHidden.value || loginReason.value !== null);

/** Aborted to end the pauses of all sources. */
let wakeUp = new AbortController();

/** Makes all sources read now, for example because the user has changed something. */
export function refreshAll(): void {
  wakeUp.abort();
  wakeUp = new AbortController();
}

effect(() => {
  if (!isPaused.value) refreshAll();
});

/**
 * A source of live data. Everything that the console shows comes from one. While a component uses
 * the source, it repeats a short read, so it holds no connection, and each success proves that the
 * value is current. It rests while the tab is hidden or a login is needed, and keeps its value.
 */
export class Live<Value> {
  readonly reading = signal<Reading<Value>>({ confirmedAt: 0 });
  #users = 0;
  #stop = new AbortController();

  constructor(
    private readonly read: Read<Value>,
    private readonly intervalMs = INTERVAL_MS,
  ) {}

  /** Keeps the value current until the returned function is called. */
  use(): () => void {
    if (this.#users++ === 0) this.#restart();
    return () => {
      if (--this.#users === 0) this.#stop.abort();
    };
  }

  /** Takes the value from the response to a write. A read in flight could be older, so it ends. */
  set(value: Value): void {
    this.reading.value = { value, confirmedAt: Date.now() };
    if (this.#users > 0) this.#restart();
  }

  #restart(): void {
    this.#stop.abort();
    this.#stop = new AbortController();
    void this.#run(this.#stop.signal);
  }

  async #run(stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      const woken = wakeUp.signal;
      const begunAt = performance.now();
      if (!isPaused.peek()) await this.#poll(stop);
      const idleMs = Math.min(IDLE_FACTOR * (performance.now() - begunAt), MAX_PAUSE_MS);
      await sleep(Math.max(this.intervalMs, idleMs), woken);
    }
  }

  async #poll(stop: AbortSignal): Promise<void> {
    const last = this.reading.peek();
    const report = (reading: Reading<Value>): void => {
      if (!stop.aborted) this.reading.value = reading;
    };
    const reportDelay = (): void => {
      if (last.value !== undefined) report({ problem: 'Waiting for the member.', ...last });
    };
    const hasRested = Date.now() - last.confirmedAt > MAX_PAUSE_MS + SLOW_MS;
    const timer = setTimeout(reportDelay, hasRested ? SLOW_AFTER_REST_MS : SLOW_MS);
    try {
      report({ value: await this.read(stop, last.value), confirmedAt: Date.now() });
    } catch (error) {
      // The login form reports the end of a login, and the next login starts another read.
      if (loginReason.peek() === null) report({ ...last, problem: formatError(error) });
    } finally {
      clearTimeout(timer);
    }
  }
}

/** Resolves after `ms`, or as soon as `signal` is aborted. */
function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal.removeEventListener('abort', end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : ms);
    signal.addEventListener('abort', end);
  });
}
