import { opPut } from '../../client/messages.js';
import { asError } from '../../lib/errors.js';
import { is, type Rules } from '../../lib/options.js';
import { checkCall } from '../arguments.js';
import { type Context, iterate, run, untilClosed } from '../context.js';
import { leaseLost } from '../errors.js';
import type { Call, Cancellable } from '../types.js';
import { ifCreatedAt } from '../values.js';
import { acquire, exclusiveLock, type Lock } from './lock.js';
import { candidateKeys, readOldest } from './own-keys.js';
import { newKeyFilter, untilEvent } from './watch.js';
import { isAbort, supervise } from './work.js';

/** The options of {@link Coordinator.lead}. */
export interface LeadOptions {
  /** The value that observers see. Default: empty. */
  readonly value?: string | undefined;
  /**
   * How long other candidates wait after the leader has crashed, in milliseconds. The server
   * enforces a minimum. Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
  /**
   * When this signal fires, the client stops campaigning, or steps down if it is the leader. `lead`
   * then resolves.
   */
  readonly signal?: AbortSignal | undefined;
}

const LEAD: Rules<LeadOptions> = { value: is.string, ttlMs: is.positive, signal: is.signal };

export async function lead(
  context: Context,
  name: string,
  work: (term: LeaderTerm) => void | Promise<void>,
  options: LeadOptions = {},
): Promise<void> {
  checkCall('lead', { name, work }, options, LEAD);
  // Throw if the coordinator is already closed. Otherwise `lead` would resolve immediately, and an
  // application that calls `lead` in a loop would starve the event loop.
  context.signal.throwIfAborted();
  const { value = '', signal } = options;
  const isCancelled = (): boolean => context.signal.aborted || signal?.aborted === true;
  const subject = { election: context.prefix + name };
  const wanted = { ...exclusiveLock(name), kind: 'term', value, stop: signal } as const;
  while (!isCancelled()) {
    const lock = await acquire(context, wanted, options).catch((thrown: unknown) => {
      if (!isCancelled()) throw thrown;
    });
    if (!lock) return;
    const term = new LeaderTerm(context, lock, value);
    try {
      const signals = { stop: term.signal, lost: lock.ownLease.signal };
      if (!term.signal.aborted) await supervise(context, subject, signals, () => work(term));
      if (!lock.ownLease.signal.aborted) return;
    } catch (thrown) {
      const isAborted = isAbort(thrown, term.signal);
      if (!lock.ownLease.signal.aborted && !(isCancelled() && isAborted)) throw thrown;
      const err = asError(thrown);
      if (!isAborted) context.logger.warn({ ...subject, err }, "a former leader's work has failed");
    } finally {
      // Releasing the lock also ends the term.
      await lock.release();
    }
  }
}

/** One period during which this client is the leader. */
export class LeaderTerm {
  /** The name of the election. */
  readonly name: string;
  /** The fencing token. It is greater than the token of every earlier leader. */
  readonly token: number;
  readonly #context: Context;
  readonly #lock: Lock;
  #value: string;

  /** @internal */
  constructor(context: Context, lock: Lock, value: string) {
    this.name = lock.name;
    this.token = lock.token;
    this.#context = untilClosed(context);
    this.#lock = lock;
    this.#value = value;
  }

  /** The value that observers of the election see. */
  get value(): string {
    return this.#value;
  }

  /**
   * Fires when the work must stop. This happens when the leadership is lost, when the signal passed
   * to `lead` fires, and when the coordinator is closed. If the lease cannot be renewed, this
   * signal fires before the lease can expire on the server.
   */
  get signal(): AbortSignal {
    return this.#lock.signal;
  }

  /** See {@link Lease.throwIfLost}. */
  throwIfLost(): void {
    this.#lock.throwIfLost();
  }

  /**
   * Changes the value that observers see.
   * @throws {@link CoordinationError} `COORDINATION_LEASE_LOST` if the term is over
   */
  async proclaim(value: string, call: Call = {}): Promise<void> {
    checkCall('proclaim', { value }, call);
    this.throwIfLost();
    const { key, token, ownLease: lease } = this.#lock;
    const txn = ifCreatedAt(key, token, opPut(key, value, { lease: lease.leaseId }));
    const { succeeded } = await run(this.#context, call, (operation) => operation.txn(txn));
    if (!succeeded) throw leaseLost(`key ${key} was deleted`);
    this.#value = value;
  }
}

/** The leader as observers see it. */
export interface ElectedLeader {
  /**
   * The value that the leader last passed to `proclaim`. If it has not called `proclaim`, this is
   * the `value` option that it passed to `lead`.
   */
  readonly value: string;
  /** The fencing token of the leader's term. */
  readonly token: number;
}

/**
 * Yields the current leader, and yields again whenever the leader or its value changes. The leader
 * is the candidate with the oldest key. If changes follow each other quickly, the iterator may skip
 * some of them, but it always yields the latest state.
 */
export function leader(
  context: Context,
  name: string,
  options: Cancellable = {},
): AsyncIterable<ElectedLeader | undefined> {
  checkCall('leader', { name }, options, { signal: is.signal });
  const candidates = candidateKeys(name);
  const newCandidate = newKeyFilter(candidates);
  return iterate(context, options, async function* (operation) {
    /**
     * The mod revision that the leader's key had at the last yield. It is 0 before the first yield,
     * and undefined if the last yield reported that there is no leader.
     */
    let yielded: number | undefined = 0;
    for (;;) {
      const { header, kvs } = await readOldest(context.client, candidates, 1, operation.request);
      const [first] = kvs;
      if (yielded !== first?.modRevision) {
        yield first && { value: first.value.toString(), token: first.createRevision };
      }
      yielded = first?.modRevision;
      // If there is a leader, wait until its key changes or is deleted. Otherwise wait for a new
      // candidate.
      await untilEvent(operation, header.revision + 1, first ? { key: first.key } : newCandidate);
    }
  });
}
