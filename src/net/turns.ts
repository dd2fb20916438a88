import { performance } from 'node:perf_hooks';
import { asError } from '../lib/errors.js';
import { Fifo } from '../lib/fifo.js';

/** How long tasks run before the event loop continues with timers, disks and peers. */
const TURN_MS = 10;
/** How long one task runs while others wait. */
const SLICE_MS = 2;

/**
 * Works until it is done, or until `performance.now()` has reached `deadline`. Must not throw.
 *
 * @returns true if work remains. Then it is called again in a later slice
 */
export type Task = (deadline: number) => boolean;

/**
 * Divides the time of the event loop among clients, so that no input of theirs delays heartbeats,
 * however many connections it comes from.
 *
 * A task runs at once while the turn has time left. Otherwise it waits. New tasks and unfinished
 * ones alternate, so a client that asks for little does not wait for a round of all busy ones.
 *
 * Invariant: tasks never run inside each other, and a new task runs at once only if none waits.
 */
export class Turns {
  /** The time of all tasks since the last pause. */
  #spentMs = 0;
  #isRunning = false;
  #isScheduled = false;
  #isNewNext = true;
  readonly #new = new Fifo<Task>();
  readonly #unfinished = new Fifo<Task>();

  run(task: Task): void {
    if (this.#isRunning || this.#isScheduled) {
      this.#new.push(task);
    } else {
      this.#runSlice(task, TURN_MS);
    }
    this.#schedule();
  }

  /** Runs all steps of a generator. Resolves to its result, or rejects with its error. */
  finish<T>(steps: Iterator<void, T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.run((deadline) => {
        try {
          let next = steps.next();
          for (; !next.done; next = steps.next()) if (performance.now() >= deadline) return true;
          resolve(next.value);
        } catch (thrown) {
          reject(asError(thrown));
        }
        return false;
      });
    });
  }

  get #waiting(): number {
    return this.#new.length + this.#unfinished.length;
  }

  #runSlice(task: Task, sliceMs: number): void {
    const begunAt = performance.now();
    this.#isRunning = true;
    if (task(begunAt + sliceMs)) this.#unfinished.push(task);
    this.#isRunning = false;
    this.#spentMs += performance.now() - begunAt;
  }

  #schedule(): void {
    if (this.#isScheduled || (this.#waiting === 0 && this.#spentMs < TURN_MS)) return;
    this.#isScheduled = true;
    setImmediate(() => this.#nextTurn());
  }

  #nextTurn(): void {
    this.#spentMs = 0;
    while (this.#waiting > 0 && this.#spentMs < TURN_MS) {
      const isNew = this.#unfinished.length === 0 || (this.#isNewNext && this.#new.length > 0);
      this.#isNewNext = !isNew;
      this.#runSlice((isNew ? this.#new : this.#unfinished).shift() as Task, SLICE_MS);
    }
    this.#isScheduled = false;
    this.#schedule();
  }
}
