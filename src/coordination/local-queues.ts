import type { Clock } from '../lib/clock.js';
import { Limiter } from '../lib/limiter.js';

/** The largest number of calls that can have their turn in one queue at the same time. */
export const QUEUE_CAPACITY = 128;

/** The calls of one coordinator that compete for one key or lock. */
export class LocalQueue extends Limiter {
  /** The number of calls that are waiting or have their turn. */
  calls = 0;
  /** The number of calls that are waiting for an answer of the cluster. */
  #requests = 0;
  /** Since when those calls, and the calls before them, have had no answer. */
  unansweredSince: number | undefined;

  constructor(clock: Clock) {
    super(clock, QUEUE_CAPACITY);
  }

  /** Records whether the cluster answers the requests of a call that has its turn. */
  async track<T>(requests: Promise<T>): Promise<T> {
    this.#requests++;
    this.unansweredSince ??= this.clock.now();
    try {
      const result = await requests;
      this.unansweredSince = undefined;
      return result;
    } catch (thrown) {
      // The wait continues only if another call takes over.
      this.clock.defer(() => {
        if (this.#requests === 0) this.unansweredSince = undefined;
      });
      throw thrown;
    } finally {
      this.#requests--;
    }
  }
}

/**
 * If n calls compete in the cluster, each success makes all others read or write again, so their
 * cost grows with n². Such calls therefore wait in the client, and only the first ones compete.
 */
export class LocalQueues {
  readonly #queues = new Map<string, LocalQueue>();

  constructor(private readonly clock: Clock) {}

  has(name: string): boolean {
    return this.#queues.has(name);
  }

  /** Passes the queue of `name` to `call`. A queue exists only while a call uses it. */
  async use<T>(name: string, call: (queue: LocalQueue) => Promise<T>): Promise<T> {
    const queue = this.#queues.get(name) ?? new LocalQueue(this.clock);
    this.#queues.set(name, queue);
    queue.calls++;
    try {
      return await call(queue);
    } finally {
      if (--queue.calls === 0) this.#queues.delete(name);
    }
  }
}
