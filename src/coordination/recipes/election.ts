import { opPut } from '../../client/messages.js';
import type { KeyValueEvent } from '../../client/types.js';
import { asError } from '../../lib/errors.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, type Rules } from '../../lib/options.js';
import { CALL, checkArgument, checkOptions } from '../arguments.js';
import { type Context, iterate, type Operation, run, untilClosed } from '../context.js';
import { leaseLost } from '../errors.js';
import type { Call, Cancellable } from '../types.js';
import { isCreatedAt, prefixRange } from '../values.js';
import { acquire, exclusiveLock, type Lock } from './lock.js';
import { candidatesOf, isOwn, readOldest } from './own-keys.js';
import { untilEvent } from './watch.js';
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
  /** Ends the campaign or the term. `lead` then resolves. */
  readonly signal?: AbortSignal | undefined;
}

const LEAD: Rules<LeadOptions> = { value: is.string, ttlMs: is.positive, signal: is.signal };

export async function lead(
  context: Context,
  name: string,
  work: (term: LeaderTerm) => void | Promise<void>,
  options: LeadOptions = {},
): Promise<void> {
  checkArgument('the name of lead', name, is.string);
  checkArgument('the second argument of lead', work, is.function);
  checkOptions('lead', options, LEAD);
  // Throw if the coordinator is already closed. If `lead` resolved instead, a loop around it would
  // starve the event loop.
  context.signal.throwIfAborted();
  const { value = '', signal } = options;
  const isCancelled = (): boolean => context.signal.aborted || signal?.aborted === true;
  const subject = { election: context.prefix + name };
  while (!isCancelled()) {
    let lock: Lock;
    try {
      lock = await acquire(context, { ...exclusiveLock(name), kind: 'term', value }, options);
    } catch (thrown) {
      if (isCancelled()) return;
      throw thrown;
    }
    const term = new LeaderTerm(context, lock, options);
    try {
      const signals = { stop: term.signal, lost: lock.lease.signal };
      if (!term.signal.aborted) await supervise(context, subject, signals, () => work(term));
      if (!lock.lease.signal.aborted) return;
    } catch (thrown) {
      const isAborted = isAbort(thrown, term.signal);
      if (!lock.lease.signal.aborted && !(isCancelled() && isAborted)) throw thrown;
      const err = asError(thrown);
      if (!isAborted) context.logger.warn({ ...subject, err }, 'a former leader has failed');
    } finally {
      // Releasing the lock also ends the term.
      await lock.release();
    }
  }
}

/** The leadership of this client, until it is lost. */
export class LeaderTerm {
  /** The name of the election. */
  readonly name: string;
  /** The fencing token. It is greater than the token of every earlier leader. */
  readonly token: number;
  readonly #context: Context;
  readonly #lock: Lock;
  readonly #over = new AbortController();
  #value: string;

  /** @internal */
  constructor(context: Context, lock: Lock, { value = '', signal }: LeadOptions) {
    this.name = lock.name;
    this.token = lock.token;
    this.#context = untilClosed(context);
    this.#lock = lock;
    this.#value = value;
    const removeListener = signal && onAbort(signal, () => this.#over.abort(signal.reason));
    onAbort(lock.signal, () => {
      removeListener?.();
      this.#over.abort(lock.signal.reason);
    });
  }

  /** What observers see. */
  get value(): string {
    return this.#value;
  }

  /**
   * Fires when the work must stop: when the leadership is lost, before its lease can expire, when
   * the signal of `lead` fires, and when the coordinator is closed.
   */
  get signal(): AbortSignal {
    // Reading the lock's signal checks the clock, which may abort `#over`.
    void this.#lock.signal;
    return this.#over.signal;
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
    checkArgument('the value of proclaim', value, is.string);
    checkOptions('proclaim', call, CALL);
    this.throwIfLost();
    const { key, token, lease } = this.#lock;
    const txn = {
      compare: [isCreatedAt(key, token)],
      success: [opPut(key, value, { lease: lease.leaseId })],
    };
    const { succeeded } = await run(this.#context, call, ({ request }) =>
      this.#context.client.txn(txn, request),
    );
    if (!succeeded) throw leaseLost(`key ${key} was deleted`);
    this.#value = value;
  }
}

/** The leader as observers see it. */
export interface ElectedLeader {
  /** The option `value` of `lead`, or what the leader has proclaimed since. */
  readonly value: string;
  /** The fencing token of its term. */
  readonly token: number;
}

export function leader(
  context: Context,
  name: string,
  options: Cancellable = {},
): AsyncIterable<ElectedLeader | undefined> {
  checkArgument('the name of leader', name, is.string);
  checkOptions('leader', options, { signal: is.signal });
  return iterate(context, options, (operation) => observe(context, operation, name));
}

/**
 * Yields the leader, which is the owner of the oldest key. It can skip intermediate values, but
 * never the latest.
 */
async function* observe(
  context: Context,
  operation: Operation,
  name: string,
): AsyncGenerator<ElectedLeader | undefined, void, void> {
  const candidates = candidatesOf(name);
  /** The revision of the last yielded value. 0: no leader. */
  let yielded: number | null = null;
  for (;;) {
    const { header, kvs } = await readOldest(context.client, candidates, 1, operation.request);
    const [first] = kvs;
    if (yielded !== (first?.modRevision ?? 0)) {
      yield first && { value: first.value.toString('utf8'), token: first.createRevision };
    }
    yielded = first?.modRevision ?? 0;
    // The next candidate leads when the key of the leader is deleted.
    const changed = first ? { key: first.key } : prefixRange(candidates.prefix);
    const filter = { startRevision: header.revision + 1, noDelete: first === undefined };
    const isWanted = ({ kv }: KeyValueEvent) => first !== undefined || isOwn(candidates, kv);
    await untilEvent(context, operation, changed, filter, isWanted);
  }
}
