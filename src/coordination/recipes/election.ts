import { opPut } from '../../client/messages.js';
import { onAbort } from '../../lib/on-abort.js';
import { type Context, iterate, type Operation, run } from '../context.js';
import { leaseLost } from '../errors.js';
import type { Call, LeadOptions } from '../types.js';
import { isCreatedAt, prefixRange } from '../values.js';
import { acquire, type Lock } from './lock.js';
import { exclusive } from './lock-queue.js';
import { untilEvent } from './watch.js';

export async function lead(
  context: Context,
  name: string,
  work: (term: LeaderTerm) => Promise<void>,
  options: LeadOptions = {},
): Promise<void> {
  for (;;) {
    const lock = await acquire(context, name, exclusive(name), options.value ?? '', options);
    const term = new LeaderTerm(context, lock, options);
    try {
      await work(term);
      // `work` ended because of the signal. This does not end lead().
      term.signal.throwIfAborted();
      return;
    } catch (thrown) {
      if (term.isCancelled) throw isAbort(thrown, term.signal.reason) ? term.signal.reason : thrown;
      if (!lock.signal.aborted) throw thrown;
    } finally {
      term.end();
      await lock.release();
    }
  }
}

/** Aborted work throws the reason of the signal, or an AbortError as Node's APIs do. */
function isAbort(thrown: unknown, reason: unknown): boolean {
  return thrown === reason || (thrown instanceof Error && thrown.name === 'AbortError');
}

/** The leadership of this client, until it is lost. */
export class LeaderTerm {
  readonly name: string;
  /** The fencing token: greater than that of every earlier leader. */
  readonly token: number;
  readonly #context: Context;
  readonly #lock: Lock;
  readonly #over = new AbortController();
  readonly #removeListeners: (() => void)[];
  #isCancelled = false;
  #value: string;

  constructor(context: Context, lock: Lock, { value = '', signal }: LeadOptions) {
    this.name = lock.name;
    this.token = lock.token;
    this.#context = context;
    this.#lock = lock;
    this.#value = value;
    const cancel = ({ reason }: AbortSignal): void => {
      this.#isCancelled ||= !this.#over.signal.aborted;
      this.#over.abort(reason);
    };
    this.#removeListeners = [
      ...[context.closing, ...(signal ? [signal] : [])].map((one) =>
        onAbort(one, () => cancel(one)),
      ),
      onAbort(lock.signal, () => this.#over.abort(lock.signal.reason)),
    ];
  }

  /** What observers see. */
  get value(): string {
    return this.#value;
  }

  /** Whether lead() must end, not only this term. */
  get isCancelled(): boolean {
    return this.#isCancelled;
  }

  /**
   * Fires when the leadership is lost, before its lease can expire, and when lead() is cancelled.
   */
  get signal(): AbortSignal {
    // Reading the lock's signal checks the clock, which may abort `#over`.
    void this.#lock.signal;
    return this.#over.signal;
  }

  /** See Lease.throwIfLost. */
  throwIfLost(): void {
    this.#lock.throwIfLost();
  }

  /** Changes the value that observers see. */
  async proclaim(value: string, call: Call = {}): Promise<void> {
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

  /** Called when `work` has ended. */
  end(): void {
    for (const removeListener of this.#removeListeners) removeListener();
    this.#over.abort(leaseLost(`the term in ${this.name} is over`));
  }
}

/** The leader as observers see it. Undefined: no leader. */
export type ElectedLeader = { readonly value: string; readonly token: number } | undefined;

export function leader(
  context: Context,
  name: string,
  call: Call = {},
): AsyncIterable<ElectedLeader> {
  return iterate(context, call, (operation) => observe(context, operation, name));
}

/** The owner of the oldest key leads. Can skip intermediate values, but never the latest. */
async function* observe(
  context: Context,
  operation: Operation,
  name: string,
): AsyncGenerator<ElectedLeader, void, void> {
  const range = prefixRange(exclusive(name).prefix);
  const oldest = {
    rangeEnd: range.rangeEnd,
    sortTarget: 'CREATE',
    sortOrder: 'ASCEND',
    limit: 1,
  } as const;
  /** The revision of the last yielded value. 0: no leader. */
  let yielded: number | null = null;
  for (;;) {
    const { header, kvs } = await context.client.get(range.key, oldest, operation.request);
    const [first] = kvs;
    if (yielded !== (first?.modRevision ?? 0)) {
      yield first && { value: first.value.toString('utf8'), token: first.createRevision };
    }
    yielded = first?.modRevision ?? 0;
    // The next candidate leads when the key of the leader is deleted.
    const changed = first ? { key: first.key } : range;
    await untilEvent(context, operation, changed, {
      startRevision: header.revision + 1,
      noDelete: first === undefined,
    });
  }
}
