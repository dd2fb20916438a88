import { opPut } from '../../client/messages.js';
import { asError } from '../../lib/errors.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, type Rules } from '../../lib/options.js';
import { checkCall, TEXT } from '../arguments.js';
import type { CloseOptions } from '../closing.js';
import { type Context, iterate, run, untilClosed } from '../context.js';
import { isUnrecoverable, keyLost } from '../errors.js';
import { outlastRefusals } from '../retry.js';
import type { Call, Cancellable } from '../types.js';
import { ifCreatedAt } from '../values.js';
import { acquire, type Lock } from './lock.js';
import { exclusiveLock, hasMode } from './lock-kinds.js';
import { readOldest } from './own-keys.js';
import { newKeyFilter, untilEvent } from './watch.js';
import { callBack, isAbort, Participant, supervise } from './work.js';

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
   * Receives the same errors as the coordinator's logger: what the work throws, and the errors of
   * requests that the cluster refuses. The candidate campaigns again after a backoff.
   */
  readonly onError?: ((error: Error) => void) | undefined;
}

const LEAD: Rules<LeadOptions> = { value: TEXT, ttlMs: is.positive, onError: is.function };

/** This replica's participation in an election. It campaigns or leads until it is closed. */
export class Candidate implements AsyncDisposable {
  readonly #runner: CandidateRunner;

  /** @internal */
  constructor(
    context: Context,
    name: string,
    work: (term: LeaderTerm) => unknown,
    options: LeadOptions = {},
  ) {
    checkCall('lead', { name, work }, options, LEAD);
    this.#runner = new CandidateRunner(context, name, work, options);
  }

  /**
   * Whether this replica has a term whose signal has not fired. That can change at any moment, so
   * use it for display, and protect writes with the fencing token.
   */
  get isLeader(): boolean {
    return this.#runner.latestTerm?.signal.aborted === false;
  }

  /**
   * Stops campaigning. A leader aborts its work, waits for it as {@link Coordinator.close} does,
   * and then resigns.
   */
  close(options?: CloseOptions): Promise<void> {
    return this.#runner.close(options);
  }

  /** Calls {@link Candidate.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

class CandidateRunner extends Participant {
  latestTerm: LeaderTerm | undefined;

  constructor(
    context: Context,
    name: string,
    private readonly work: (term: LeaderTerm) => unknown,
    private readonly options: LeadOptions,
  ) {
    super(context, 'election', name);
    const { value = '', ttlMs } = options;
    const wanted = { ...exclusiveLock(name), value, work: 'endless' } as const;
    this.repeat(async ({ signal }) => {
      const lock = await acquire(this.context, wanted, { ttlMs, signal, timeoutMs: Infinity });
      // Releasing the lock also ends the term.
      await this.#lead(lock, value).finally(() => lock.release());
    });
  }

  onFailure(err: Error): void {
    const { context, name: election } = this;
    context.logger.warn({ election, err }, "a campaign or a leader's work has failed");
    callBack(context, { election }, () => this.options.onError?.(err));
  }

  /** Resolves when the term is over and its work has ended. Rejects if the work fails before. */
  async #lead(lock: Lock, value: string): Promise<void> {
    const { context, name, work } = this;
    const { signal: stop, token } = lock;
    const lost = lock.ownLease.signal;
    const term = new LeaderTerm(context, lock, value);
    this.latestTerm = term;
    try {
      stop.throwIfAborted();
      await supervise(context, { kind: 'election', name, token }, { stop, lost }, () => work(term));
      await new Promise<void>((resolve) => onAbort(stop, resolve));
    } catch (thrown) {
      if (isUnrecoverable(thrown)) void this.close();
      if (!stop.aborted) throw thrown;
      if (!isAbort(thrown, stop)) this.onFailure(asError(thrown));
    }
  }
}

/** One period during which this client is the leader. */
export class LeaderTerm {
  /** The name of the election. */
  readonly name: string;
  /**
   * The leader's key, relative to the namespace of the election. During the term, its create
   * revision is `token`, which {@link Coordinator.txn} can check.
   */
  readonly key: string;
  /** The fencing token. It is greater than the token of every earlier leader. */
  readonly token: number;
  readonly #context: Context;
  readonly #lock: Lock;
  #value: string;

  /** @internal */
  constructor(context: Context, lock: Lock, value: string) {
    this.name = lock.name;
    this.key = lock.key;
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
   * Fires when the work must stop. This happens when the leadership is lost, and when the candidate
   * or its coordinator is closed. If the lease cannot be renewed, this signal fires before the
   * lease can expire on the server.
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
    if (!succeeded) throw keyLost(key);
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
 * is the candidate with the oldest key, unless a read-write lock is ahead of it. If changes follow
 * each other quickly, the iterator may skip some of them, but it always yields the latest state.
 */
export function leader(
  context: Context,
  name: string,
  options: Cancellable = {},
): AsyncIterable<ElectedLeader | undefined> {
  checkCall('leader', { name }, options, { signal: is.signal });
  const candidates = exclusiveLock(name).blockers;
  const newCandidate = newKeyFilter(candidates);
  return iterate(context, options, async function* (operation) {
    /** Identifies the last yield. A replaced store can have another value at the same revision. */
    let yielded: string | undefined;
    const read = () => readOldest(context.client, candidates, 1, operation.series);
    for (;;) {
      const { header, kvs } = await outlastRefusals(operation, read);
      const [oldest] = kvs;
      const first = oldest && hasMode(name, oldest, 'read', 'write') ? undefined : oldest;
      const current = first ? `${first.modRevision} ${first.value.toString()}` : 'nobody';
      if (yielded !== current) {
        yield first && { value: first.value.toString(), token: first.createRevision };
      }
      yielded = current;
      // Wait until the oldest key changes or is deleted. If there is none, wait for a new one.
      await untilEvent(operation, header.revision + 1, oldest ? { key: oldest.key } : newCandidate);
    }
  });
}
