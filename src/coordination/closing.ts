import type { Clock } from '../lib/clock.js';
import { Condition } from '../lib/condition.js';
import type { Logger } from '../lib/logger.js';
import { onAbort } from '../lib/on-abort.js';
import { closed } from './errors.js';

/**
 * Closes a coordinator in three steps:
 *
 * 1. `begun` fires. This ends all waiting calls, and aborts the signal of each lock.
 * 2. The application releases its locks. Meanwhile, lease renewals, reads and writes continue.
 * 3. `ended` fires. All other calls end, and the remaining leases are revoked.
 *
 * Invariant: no lock passes to another client until the application has released it or the grace
 * period has ended.
 */
export class Closing {
  /**
   * The open leases and the lease revocations in flight. Step 3 of closing calls `close` on each of
   * them and waits for the result. These `close` methods must not reject.
   */
  readonly open = new Set<{ close(): Promise<void> }>();
  readonly #begun = new AbortController();
  readonly #ended = new AbortController();
  /** Fires in step 1. Its reason is a COORDINATION_CLOSED error. */
  readonly begun: AbortSignal = this.#begun.signal;
  /** Fires in step 3, with the same reason as `begun`. */
  readonly ended: AbortSignal = this.#ended.signal;
  /**
   * What step 2 waits for: held locks, and running work from `lead`, `once`, `job` and `assign`.
   */
  readonly #held = new Set<{ readonly name: string }>();
  readonly #changed = new Condition();

  constructor(
    private readonly clientClosed: AbortSignal,
    private readonly clock: Clock,
    private readonly logger: Logger,
    private readonly graceMs: number,
  ) {}

  /**
   * Registers a lock or a piece of work under `name`, so that step 2 of closing waits for it. The
   * wait ends when the returned function is called, or when `leaseEnded` signals that the lease was
   * closed or lost.
   */
  waitFor(name: string, leaseEnded: AbortSignal): () => void {
    const held = { name };
    const release = (): void => {
      this.#held.delete(held);
      this.#changed.notifyAll();
    };
    this.#held.add(held);
    const removeListener = onAbort(leaseEnded, release);
    return () => {
      removeListener();
      release();
    };
  }

  /** Performs the three steps. It must be called only once, and never rejects. */
  async run(): Promise<void> {
    const reason = closed();
    this.#begun.abort(reason);
    if (this.#held.size > 0 && this.graceMs > 0) await this.#untilReleased();
    this.#ended.abort(reason);
    // The calls that were just aborted may revoke their leases as they clean up. Yield to the event
    // loop so that these revocations are in `open` before the loop below waits for them.
    await new Promise<void>((resolve) => this.clock.defer(resolve));
    while (this.open.size > 0) await Promise.all([...this.open].map((one) => one.close()));
  }

  async #untilReleased(): Promise<void> {
    const { clock, graceMs, clientClosed } = this;
    // Stop waiting if the client closes, because locks can then be neither renewed nor released.
    await this.#changed.waitUntil(() => this.#held.size === 0, clock, graceMs, clientClosed);
    if (this.#held.size === 0 || clientClosed.aborted) return;
    const fields = { holds: [...this.#held].map(({ name }) => name), closeGraceMs: graceMs };
    this.logger.warn(fields, 'work is still running after closeGraceMs and will lose its locks');
  }
}
