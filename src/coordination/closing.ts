import type { Clock } from '../lib/clock.js';
import { Condition } from '../lib/condition.js';
import type { Logger } from '../lib/logger.js';
import { onAbort } from '../lib/on-abort.js';
import { is, type Rules } from '../lib/options.js';
import { closed } from './errors.js';

/** A slow `close()` logs what it is waiting for after FIRST_REPORT_MS, and then every REPORT_MS. */
const FIRST_REPORT_MS = 1_000;
const REPORT_MS = 10_000;
const MAX_REPORTED_NAMES = 20;

/** The options of {@link Coordinator.close}, and of every `close` method that waits for work. */
export interface CloseOptions {
  /**
   * If true, `close` fires the signals of running work and does not wait for it, so another client
   * can begin while that work is still running. This also ends the wait of an earlier call.
   */
  readonly force?: boolean | undefined;
}

export const CLOSE: Rules<CloseOptions> = { force: is.boolean };

interface Hold {
  readonly name: string;
  /** Whether the work ends by itself, so that closing should let it finish. */
  readonly isFinite?: boolean | undefined;
  /** True for a lock without a callback, which the application may never release. */
  readonly isManual?: boolean | undefined;
}

/**
 * Closes a coordinator, or one of its jobs, assignments or elections, in three steps:
 *
 * 1. `begun` fires, and background work stops. Finite work continues and can make any call, but its
 *    signal fires after a grace period.
 * 2. `interrupted` fires when the finite work that was running in step 1 has ended. This ends all
 *    waiting calls, and no lock can be acquired any more. Renewals, reads and writes continue.
 * 3. `ended` fires when all work has ended and all locks are released, except for manual locks
 *    that have had a grace period since step 2. All other calls end, and the remaining leases are
 *    revoked.
 *
 * Invariant: unless closing is forced, it passes no lock to another client while a callback runs.
 */
export class Closing {
  /**
   * The open leases, the lease revocations in flight, and the children. Step 3 calls `close` on
   * each of them and waits for the result. These `close` methods must not reject.
   */
  readonly open = new Set<{ close(): Promise<void> }>();
  readonly #begun = new AbortController();
  readonly #interrupted = new AbortController();
  readonly #ended = new AbortController();
  /** The reason of all three signals is the same COORDINATION_CLOSED error. */
  readonly begun: AbortSignal = this.#begun.signal;
  readonly interrupted: AbortSignal = this.#interrupted.signal;
  readonly ended: AbortSignal = this.#ended.signal;
  /** The closing of the whole coordinator. */
  readonly root: Closing;
  readonly #holds = new Set<Hold>();
  readonly #changed = new Condition();
  /** Work that begins after step 1 is left out, because it could postpone step 2 forever. */
  readonly #finiteHolds = new Set<Hold>();
  readonly #manualHolds = new Set<Hold>();
  #isGraceOver = false;
  /** Steps 2 and 3 wait for the work of all of these. */
  #group: readonly Closing[] = [this];
  #isForced = false;
  #end: Promise<void> | undefined;

  constructor(
    private readonly settings: Readonly<{ clock: Clock; logger: Logger; graceMs: number }>,
    private readonly name: string,
    private readonly onClosed: () => void,
    private readonly parent?: Closing,
  ) {
    this.root = parent ?? this;
  }

  /** Makes coordinators wait for each other, because the work of one may call another. */
  static join(group: readonly Closing[]): void {
    for (const closing of group) closing.#group = group;
    for (const closing of group) closing.#changed.notifyAll();
  }

  /** Whether work is running that ends by itself, and that began before step 1. */
  get hasFiniteWork(): boolean {
    return this.#finiteHolds.size > 0;
  }

  /** Returns the closing of a part that can be closed alone, and that also closes with this one. */
  child(name: string): Closing {
    const entry = { close: () => child.close({ force: true }) };
    const onClosed = (): void => {
      removeListener();
      this.open.delete(entry);
    };
    const child: Closing = new Closing(this.settings, name, onClosed, this);
    const removeListener = onAbort(this.begun, () => void child.close());
    this.open.add(entry);
    return child;
  }

  /** Whether `other` is this closing or one of its children. */
  covers(other: Closing): boolean {
    return other === this || other.root === this;
  }

  /**
   * Makes closing wait for a lock or a piece of work, until the returned function is called or
   * `over` fires.
   */
  waitFor(hold: Hold, over: AbortSignal): () => void {
    const releaseParent = this.parent?.waitFor(hold, over);
    const release = (): void => {
      this.#holds.delete(hold);
      this.#finiteHolds.delete(hold);
      this.#manualHolds.delete(hold);
      this.#notifyGroup();
    };
    this.#holds.add(hold);
    if (hold.isManual) this.#manualHolds.add(hold);
    if (hold.isFinite && !this.begun.aborted) this.#finiteHolds.add(hold);
    const removeListener = onAbort(over, release);
    return () => {
      removeListener();
      release();
      releaseParent?.();
    };
  }

  /**
   * Calls `stop` when work that is starting now has had its grace period, or closing is forced.
   * Returns a function that cancels this.
   */
  afterGrace(stop: (reason: unknown) => void): () => void {
    const { clock, graceMs } = this.settings;
    let isCancelled = false;
    const stopWork = (): void => {
      if (!isCancelled) stop(this.begun.reason);
    };
    const removeListeners = [
      onAbort(this.begun, () => void clock.sleep(graceMs, this.ended).then(stopWork)),
      onAbort(graceMs > 0 ? this.ended : this.begun, stopWork),
    ];
    return () => {
      isCancelled = true;
      for (const removeListener of removeListeners) removeListener();
    };
  }

  /** Performs the three steps, once. Never rejects. */
  async close(options?: CloseOptions): Promise<void> {
    this.#isForced ||= options?.force === true;
    this.#changed.notifyAll();
    if (!this.begun.aborted) this.#end = this.#run();
    // A listener of `begun` can call this method before `#end` is set.
    await Promise.resolve();
    return this.#end;
  }

  /**
   * Like `close`, but does not wait for the work of the other coordinators in its group, because
   * that work may be the caller. Their node completes the closing.
   */
  async closeOwnPart(options?: CloseOptions): Promise<void> {
    const closing = this.close(options);
    while (!this.ended.aborted && !this.#isForced) {
      if (this.#holds.size === 0 && this.#group.some((part) => part.#holds.size > 0)) return;
      await this.#changed.wait();
    }
    await closing;
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.settings;
    const reason = closed(this.name);
    this.#begun.abort(reason);
    if (!this.parent?.begun.aborted) void this.#reportHolds();
    const mustWait = (count: (part: Closing) => number) =>
      !this.#isForced && this.#group.some((part) => count(part) > 0);
    while (mustWait((part) => part.#finiteHolds.size)) await this.#changed.wait();
    this.#interrupted.abort(reason);
    if (this.#manualHolds.size > 0) void this.#endGrace();
    while (mustWait((part) => part.#awaitedHolds)) await this.#changed.wait();
    if (this.#manualHolds.size > 0 && !this.#isForced) {
      const fields = describe(this.#manualHolds);
      logger.warn(fields, 'close() releases locks that were still held after closeGraceMs');
    }
    this.#ended.abort(reason);
    this.#changed.notifyAll();
    // The calls that were just aborted may revoke their leases as they clean up. Yield to the event
    // loop so that these revocations are in `open` before the loop below waits for them.
    await new Promise<void>((resolve) => clock.defer(resolve));
    while (this.open.size > 0) await Promise.all([...this.open].map((child) => child.close()));
    this.onClosed();
  }

  get #awaitedHolds(): number {
    return this.#holds.size - (this.#isGraceOver ? this.#manualHolds.size : 0);
  }

  async #endGrace(): Promise<void> {
    await this.settings.clock.sleep(this.settings.graceMs, this.ended);
    this.#isGraceOver = true;
    this.#notifyGroup();
  }

  #notifyGroup(): void {
    for (const part of this.#group) part.#changed.notifyAll();
  }

  async #reportHolds(): Promise<void> {
    const { clock, logger } = this.settings;
    await clock.sleep(FIRST_REPORT_MS, this.ended);
    while (!this.ended.aborted) {
      const fields = describe(this.#holds);
      if (fields.count > 0) {
        logger.warn(fields, 'close() is waiting for work to end or locks to be released');
      }
      await clock.sleep(REPORT_MS, this.ended);
    }
  }
}

function describe(holds: ReadonlySet<Hold>) {
  const names = [...new Set([...holds].map(({ name }) => name))];
  return { holds: names.slice(0, MAX_REPORTED_NAMES), count: names.length };
}
