import { MessageChannel } from 'node:worker_threads';
import tinyqueue from 'tinyqueue';
import { asError } from '../../lib/errors.js';
import type { SeededRandom } from './random.js';

/** The package exports the class itself, but its types declare a property `default`. */
const TinyQueue = tinyqueue as unknown as typeof tinyqueue.default;

/**
 * A machine that runs one process at a time. `boot` is the number of the current process, and grows
 * with each start. Pending events of an earlier process are dropped, so its sleeps, disk operations
 * and RPCs do not complete.
 */
export class Machine {
  status: 'down' | 'up' | 'paused' = 'down';
  boot = 0;

  constructor(
    /** Position in the cluster, from 0. */
    readonly index: number,
    readonly name: string,
  ) {}

  /** Starts a new process. */
  start(): void {
    if (this.status !== 'down') {
      throw new Error(`${this.name} is ${this.status}, expected it to be down`);
    }
    this.boot++;
    this.status = 'up';
  }

  /** Stops the process at once. */
  crash(): void {
    this.status = 'down';
  }

  /** A subclass that can pause receives here the events that are due during a pause. */
  postpone?(event: SimEvent): void;

  /** Whether the process with the number `boot` is still running. */
  runs(boot: number): boolean {
    return this.status !== 'down' && this.boot === boot;
  }
}

/** If one event schedules more than this many new events, the scheduler assumes an endless loop. */
const MAX_CALLS_PER_EVENT = 200_000;
/**
 * The number of events after which the scheduler yields to Node's event loop, so that Node can
 * report unhandled rejections and receive signals.
 */
const EVENTS_PER_TURN = 128;

/**
 * Whether fake timers have replaced process.nextTick. Jest and Vitest use @sinonjs/fake-timers,
 * which adds the property `clock` to each function that it replaces.
 */
function isNextTickFake(): boolean {
  const { nextTick } = process as { nextTick: object };
  return 'clock' in nextTick;
}

/** Works like setImmediate, but uses a MessageChannel, which fake timers do not intercept. */
class TurnChannel {
  readonly #channel = new MessageChannel();
  #task: () => void = () => {};

  constructor() {
    const { port1, port2 } = this.#channel;
    // Send the message to the other port and back. If it went only one way, Deno would deliver
    // consecutive messages without running promise continuations between them.
    port2.on('message', () => port2.postMessage(null));
    port1.on('message', () => this.#task());
  }

  /** Runs `task` in the next turn of the event loop. Only one task can wait at a time. */
  inNextTurn(task: () => void): void {
    this.#task = task;
    this.#channel.port1.postMessage(null);
  }

  close(): void {
    this.#channel.port1.close();
  }
}

/**
 * Simulates time. The scheduler runs events one by one in chronological order, and lets all promise
 * continuations of an event run before the next event. Nothing depends on the real machine, so the
 * seed determines the whole run.
 */
export class Scheduler {
  /** Simulated milliseconds since the start. */
  nowMs = 0;
  /**
   * Called after each event and all its continuations have run. It receives the event's machine.
   */
  afterEvent: (machine: Machine | null) => void = () => {};
  protected readonly heap = new TinyQueue<SimEvent>([], earliestFirst);
  #sequence = 0;
  #callsOfThisEvent = 0;
  #running = false;
  #failure: Error | null = null;

  /** @param trace is called before each event with a line of text that describes the event */
  constructor(
    private readonly random: SeededRandom,
    private readonly trace?: (line: string) => void,
  ) {}

  /** Schedules an event that belongs to no machine, such as a fault or the action of a client. */
  after(delayMs: number, label: string, run: () => void): SimEvent {
    return this.afterOn(null, null, delayMs, label, run);
  }

  /**
   * Schedules an event for the process with the number `boot` on `machine`. The event is dropped if
   * that process has ended by the time the event is due.
   */
  afterOn(
    machine: Machine | null,
    boot: number | null,
    delayMs: number,
    label: string,
    run: () => void,
  ): SimEvent {
    if (!(delayMs >= 0)) {
      throw new RangeError(`delay of '${label}' is ${delayMs}, expected 0 or more milliseconds`);
    }
    if (++this.#callsOfThisEvent > MAX_CALLS_PER_EVENT) {
      const failure = new Error(
        `one event led to more than ${MAX_CALLS_PER_EVENT} others: ` +
          `'${label}' is probably in an endless loop`,
      );
      this.fail(failure);
      throw failure;
    }
    const event: SimEvent = {
      timeMs: this.nowMs + delayMs,
      tie: this.random.word(),
      sequence: this.#sequence++,
      machine,
      boot,
      label,
      run,
    };
    this.heap.push(event);
    return event;
  }

  /**
   * Schedules an event that reaches `machine` from outside. The event goes to whichever process is
   * running when it arrives.
   */
  arriveAt(machine: Machine, delayMs: number, label: string, run: () => void): SimEvent {
    return this.afterOn(machine, null, delayMs, label, run);
  }

  cancel(event: SimEvent): void {
    event.run = null;
  }

  /** Ends the run with `failure` after the current event. Only the first failure is kept. */
  fail(failure: Error): void {
    this.#failure ??= failure;
  }

  /** Adds a line to the trace. */
  note(text: string): void {
    this.trace?.(`${this.nowMs.toFixed(3).padStart(12)}  ${text}`);
  }

  get tracing(): boolean {
    return this.trace !== undefined;
  }

  /**
   * Runs events until `done` returns true (checked after each event), until the simulated time
   * reaches `limitMs`, or until no event is left. Resolves to whether `done` has returned true.
   * Rejects if an event throws an error, or if an error is passed to `fail`.
   */
  run(limitMs: number, done: () => boolean = () => false): Promise<boolean> {
    if (this.#running) throw new Error('the scheduler is running already');
    this.#running = true;
    const turns = new TurnChannel();
    return new Promise<boolean>((resolve, reject) => {
      let last: SimEvent | null = null;
      let events = 0;
      const step = (): void => {
        try {
          if (last) this.afterEvent(last.machine);
          if (this.#failure) throw this.#failure;
          if (done()) return resolve(true);
          last = this.#next(limitMs);
          if (last === null) return resolve(false);
          this.#happen(last);
        } catch (error) {
          reject(asError(error));
          return;
        }
        // The next event must run after all promise continuations of this one. Queuing a nextTick
        // callback from a microtask ensures that, because such a callback runs after all other
        // microtasks. Waiting for a turn of the event loop works too, but takes longer.
        if (++events % EVENTS_PER_TURN === 0 || isNextTickFake()) turns.inNextTurn(step);
        else void Promise.resolve().then(() => process.nextTick(step));
      };
      turns.inNextTurn(step);
    }).finally(() => {
      this.#running = false;
      turns.close();
    });
  }

  /**
   * Returns the next event that is due by `limitMs`, and advances the time to that event. Skips
   * events that were cancelled or whose process has ended.
   */
  #next(limitMs: number): SimEvent | null {
    for (;;) {
      const event = this.heap.peek();
      if (event === undefined || event.timeMs > limitMs) {
        this.nowMs = Math.max(this.nowMs, Math.min(limitMs, event?.timeMs ?? this.nowMs));
        return null;
      }
      this.heap.pop();
      this.nowMs = event.timeMs;
      if (event.run === null) continue;
      if (event.machine === null) return event;
      if (event.machine.status === 'down') continue;
      if (event.boot !== null && event.boot !== event.machine.boot) continue;
      if (event.machine.status === 'up') return event;
      event.machine.postpone?.(event);
    }
  }

  #happen(event: SimEvent): void {
    this.#callsOfThisEvent = 0;
    if (this.trace) this.note(`${event.machine?.name ?? '-'} ${event.label}`);
    event.run?.();
  }
}

/** An event at a moment of simulated time. */
export interface SimEvent {
  timeMs: number;
  /** A random number that decides the order of events with the same time. */
  tie: number;
  /** Decides the order of events with the same time and the same `tie`. */
  readonly sequence: number;
  /** The machine on which the event happens, or null if the event belongs to no machine. */
  readonly machine: Machine | null;
  /**
   * The process that the event belongs to. If null, the event goes to whichever process runs at
   * that time, as network messages do.
   */
  readonly boot: number | null;
  readonly label: string;
  /** Null if the event was cancelled. */
  run: (() => void) | null;
}

function earliestFirst(a: SimEvent, b: SimEvent): number {
  return a.timeMs - b.timeMs || a.tie - b.tie || a.sequence - b.sequence;
}
