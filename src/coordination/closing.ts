import type { Client } from '../client/client.js';
import type { Clock } from '../lib/clock.js';
import { Condition } from '../lib/condition.js';
import type { Logger } from '../lib/logger.js';
import { onAbort } from '../lib/on-abort.js';
import { closed } from './errors.js';

/** A lock, a leadership, a claim of `once`, a job, or the items of `assign`. */
interface Held {
  readonly name: string;
}

/**
 * Closes a coordinator in three steps:
 *
 * 1. `begun` fires. Waiting calls end, and the signals of locks tell their owners to stop.
 * 2. The owners release their locks. Meanwhile leases are renewed, and reads and writes work.
 * 3. `ended` fires. All other calls end, and the remaining leases are revoked.
 *
 * Invariant: no lock passes to another client until its owner has released it or the grace period
 * has ended.
 */
export class Closing {
  /** What step 3 waits for: open leases and revocations in flight. `close` must not reject. */
  readonly open = new Set<{ close(): Promise<void> }>();
  readonly #begun = new AbortController();
  readonly #ended = new AbortController();
  readonly #held = new Set<Held>();
  readonly #changed = new Condition();

  constructor(
    private readonly client: Pick<Client, 'closed'>,
    private readonly clock: Clock,
    private readonly logger: Logger,
    private readonly graceMs: number,
  ) {}

  /** Fires with COORDINATION_CLOSED. */
  get begun(): AbortSignal {
    return this.#begun.signal;
  }

  /** Fires with the same reason as `begun`. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** Makes step 2 wait for `held` until `over` fires, which means that it was released or lost. */
  waitFor(held: Held, over: AbortSignal): void {
    this.#held.add(held);
    onAbort(over, () => {
      this.#held.delete(held);
      this.#changed.notifyAll();
    });
  }

  /** Call it once. Never rejects. */
  async run(): Promise<void> {
    const reason = closed();
    this.#begun.abort(reason);
    if (this.#held.size > 0 && this.graceMs > 0) await this.#untilReleased();
    this.#ended.abort(reason);
    // The calls that were just aborted may still have leases to revoke, so let them run first.
    await new Promise<void>((resolve) => this.clock.defer(resolve));
    while (this.open.size > 0) await Promise.all([...this.open].map((one) => one.close()));
  }

  async #untilReleased(): Promise<void> {
    const over = new AbortController();
    const giveUp = (): void => {
      over.abort(null);
      this.#changed.notifyAll();
    };
    void this.clock.sleep(this.graceMs, over.signal).then(giveUp);
    // Stop waiting if the client closes, because locks can then be neither renewed nor released.
    const removeListener = onAbort(this.client.closed, giveUp);
    while (this.#held.size > 0 && !over.signal.aborted) await this.#changed.wait();
    removeListener();
    over.abort(null);
    if (this.#held.size === 0 || this.client.closed.aborted) return;
    const fields = { holds: [...this.#held].map(({ name }) => name), closeGraceMs: this.graceMs };
    this.logger.warn(fields, 'work has outlasted closeGraceMs and loses its locks');
  }
}
