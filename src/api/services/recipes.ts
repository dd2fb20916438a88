import { MEMBER, type Owner } from '../../admission/callers.js';
import { ChannelError } from '../../client/channel.js';
import { compare, opDelete, opPut, opTxn } from '../../client/messages.js';
import { toBuffer } from '../../client/ranges.js';
import type { Txn, TxnResponse } from '../../client/types.js';
import {
  enqueue,
  exclusive,
  keyIn,
  type QueuePosition,
  type QueueRules,
  type QueueStore,
  waitForOwnership,
} from '../../coordination/recipes/lock-queue.js';
import { isCreatedAt, type KeySelector, prefixRange } from '../../coordination/values.js';
import { asOfNow, type Credentials } from '../../kv/auth/permissions.js';
import { type KeyString, keyToBytes, toKeyString } from '../../kv/key.js';
import type { Clock } from '../../lib/clock.js';
import { asError } from '../../lib/errors.js';
import type { Logger } from '../../lib/logger.js';
import { type Gathered, joined } from '../../lib/parts.js';
import type { KeyChange, LeaseId, MemberApi } from '../../member/api.js';
import { KVService, LeaseService, type RequestOp } from '../../rpc/generated/etcdserverpb.js';
import {
  type CallBudget,
  type CallContext,
  type CallStatus,
  CANCELLED,
  MEMBER_BUDGET,
  TOO_MANY_REQUESTS,
  type UnaryHandler,
} from '../../rpc/handlers.js';
import type { Input } from '../../rpc/message.js';
import type { Method } from '../../rpc/service.js';
import { Status } from '../../rpc/status.js';
import { SERVER_STOPPED, StatusError, toStatus } from '../errors.js';
import { LocalCall, type LocalServices } from '../local-services.js';
import { unary } from './handler.js';

/*
 * The Lock and Election services run etcd's client-side algorithms for locks and elections
 * ("recipes") inside the member. The recipes call the other services with the permissions of the
 * caller, and use the same keys as Go's package `concurrency`.
 */

/**
 * The estimated memory usage of a call that waits for a lock or an election, including the watch
 * that the call creates.
 */
const RECIPE_BYTES = 16 * 1024;
const NAME_COPIES = 4;
/**
 * If a call specifies no lease, a lease with this TTL is granted for it. As in etcd, that lease is
 * not renewed automatically.
 */
const DEFAULT_TTL_SECONDS = 60;
/** The limits for releases that may outlive their call, when the budget no longer counts them. */
const MAX_RELEASES = 1000;
const MAX_RELEASE_BYTES = 2048;
const RETRY_MS = 100;

export interface RecipeParts {
  readonly member: MemberApi;
  readonly services: LocalServices;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Gives a recipe access to the key-value store on behalf of one client call. */
export class RecipeStore implements QueueStore {
  /**
   * The budget for the requests that the recipe makes. They never wait for room, because the
   * member could then refuse a call that has already written.
   */
  readonly budget: CallBudget;
  #caller: Credentials | null;
  #largestBytes = 0;
  /** If true, `txn` retries, because a refusal would tell the client that nothing was applied. */
  hasWritten = false;

  /** @param signal aborts any wait in `untilEvent` or `untilDeleted` */
  constructor(
    private readonly parts: RecipeParts,
    private readonly context: Pick<CallContext, 'budget' | 'caller' | 'remainingMs'>,
    private readonly signal: AbortSignal,
  ) {
    const { budget, caller = null } = context;
    this.#caller = caller;
    this.budget = {
      ...MEMBER_BUDGET,
      owner: budget.owner,
      requestBytes: budget.requestBytes,
      untilCancelled: (callback) => budget.untilCancelled(callback),
      onQueued: (remove) => budget.onQueued(remove, false),
    };
  }

  /** Returns a store whose requests continue after the client's call has ended. */
  detached(owner: Owner = this.budget.owner): RecipeStore {
    const caller = this.#caller;
    const context = { budget: { ...MEMBER_BUDGET, owner }, caller, remainingMs: Infinity };
    return new RecipeStore(this.parts, context, this.signal);
  }

  get isUpToDate(): boolean {
    return this.parts.member.isUpToDate;
  }

  /** Calls a method of the member, unless the client's call has ended. */
  async call<Request, Response>(
    method: Method<Request, Response>,
    request: Input<Request>,
  ): Promise<Response> {
    const { services, clock } = this.parts;
    const { budget, remainingMs } = this.context;
    const bytes = toBuffer(method.request.encode(request));
    this.#charge(bytes);
    if (budget.isCancelled) throw new StatusError(CANCELLED);
    const response = await new Promise<Uint8Array>((resolve, reject) => {
      services.unary(
        method.path,
        bytes,
        new LocalCall(clock, this.budget, this.#caller, remainingMs),
        (failure, reply) => {
          if (failure) reject(new ChannelError(failure.code, failure.message));
          else resolve(joined(reply as Gathered));
        },
      );
    });
    // As for a watch, the token only has to be current for the first access to keys.
    if (method.service === KVService.Txn.service) this.#caller &&= asOfNow(this.#caller);
    // A waiting call keeps the responses of its transactions, with the values of other candidates.
    if (method.path === KVService.Txn.path) this.#charge(response);
    return method.response.decode(toBuffer(response));
  }

  /** Charges the call for its largest message, encoded and decoded. */
  #charge({ length }: Uint8Array): void {
    if (length <= this.#largestBytes) return;
    this.context.budget.charge(2 * (length - this.#largestBytes));
    this.#largestBytes = length;
  }

  async txn(txn: Txn): Promise<TxnResponse> {
    for (;;) {
      try {
        return (await this.call(KVService.Txn, txn)) as TxnResponse;
      } catch (thrown) {
        if (!this.hasWritten || !isRefusal(thrown)) throw thrown;
      }
      await this.parts.clock.sleep(RETRY_MS, this.signal);
    }
  }

  /** Executes `request` only if `key` still exists and was created at `createRevision`. */
  changeIfCreatedAt(
    key: Buffer,
    createRevision: number,
    request: Input<RequestOp>,
  ): Promise<TxnResponse> {
    return this.txn({ compare: [isCreatedAt(key, createRevision)], success: [request] });
  }

  untilDeleted(
    range: KeySelector,
    startRevision: number,
    isLast: (key: Buffer) => boolean,
  ): Promise<void> {
    return this.untilEvent(
      range,
      startRevision,
      ({ isDelete, key }) => isDelete && isLast(keyToBytes(key)),
    );
  }

  /**
   * Resolves after the first event for which `isLast` returns true, or when a compaction ends the
   * watch. Rejects when the caller loses the permission to read the keys.
   *
   * This method calls `member.watch` directly instead of using the Watch service, so that it sees
   * an event in the same turn of the event loop. When a lock changes hands, the requests of the old
   * and the new owner can then share one disk write.
   */
  untilEvent(
    { key, rangeEnd = '' }: KeySelector,
    startRevision: number,
    isLast: (event: KeyChange) => boolean,
  ): Promise<void> {
    const { signal } = this;
    const caller = this.#caller;
    const { member } = this.parts;
    const range = { key: toKeyString(toBuffer(key)), rangeEnd: toKeyString(toBuffer(rangeEnd)) };
    const checkPermission = () =>
      member.auth.permissionsFor(caller && asOfNow(caller))?.checkRead(range);
    let stop = (): void => undefined;
    return new Promise<void>((resolve, reject) => {
      const onAbort = () => reject(new StatusError(CANCELLED));
      if (signal.aborted) return onAbort();
      checkPermission();
      const watch = member.watch(
        { ...range, startRevision, prevKv: false, noPut: false, noDelete: false },
        {
          onEvents: (events) => {
            if (events.some(isLast)) resolve();
            return true;
          },
          onCompacted: () => resolve(),
          onFailed: reject,
        },
      );
      const stopListening = member.auth.onChanged(() => {
        try {
          checkPermission();
        } catch (thrown) {
          reject(asError(thrown));
        }
      });
      signal.addEventListener('abort', onAbort);
      stop = () => {
        watch.cancel();
        stopListening();
        signal.removeEventListener('abort', onAbort);
      };
    }).finally(() => stop());
  }
}

export function isRefusal(thrown: unknown): boolean {
  return asError(thrown).message === TOO_MANY_REQUESTS.message;
}

/**
 * Estimates the memory usage of a recipe call. The request size counts several times, because the
 * name of the lock or election is copied into several keys, ranges and requests.
 */
export function recipeBytes(requestBytes: number): number {
  return RECIPE_BYTES + NAME_COPIES * requestBytes;
}

/** An error of a recipe. Its message is the one that etcd's client library uses. */
export class RecipeError extends Error {}

/** A key that owns a lock or leads an election. */
export interface OwnedKey {
  readonly key: KeyString;
  readonly createRevision: number;
  readonly lease: LeaseId;
  /**
   * `entryRevision` is the revision at which the key was created or found. `ownerRevision` is the
   * revision at which a read showed that the key was the oldest in the queue, and thus the owner.
   */
  readonly entryRevision: number;
  readonly ownerRevision: number;
}

/**
 * Runs the calls of the services Lock and Election.
 *
 * Calls with the same name and lease use the same key. If this member stalls, a client may retry
 * its call on another member, and the two calls can reach the Raft log in either order. When a call
 * fails, it removes its key, but it must not do so if the other call is using the key. To make that
 * detectable, each call writes the key even if it already exists. A failing call then sees from the
 * changed mod revision that another call uses the key.
 *
 * Invariant: once a call has told its client that the key owns the lock or leads the election, the
 * failure of another call never removes that key.
 */
export class Recipes {
  #releases = 0;

  constructor(readonly parts: RecipeParts) {}

  unary<Request>(
    method: Method<Request, unknown>,
    run: (request: Request, store: RecipeStore, signal: AbortSignal) => Promise<Uint8Array>,
  ): [string, UnaryHandler] {
    return unary(method, this.parts.logger, (request, context, requestBytes) => {
      const cancelled = new AbortController();
      context.onCancel(() => cancelled.abort(), !method.blocking);
      // Under memory pressure, refuse only the calls that wait (Lock and Campaign). Other calls are
      // short, and some of them, such as Unlock, free memory by letting a waiting call finish.
      if (method.blocking && !context.budget.mayGrow) throw new StatusError(TOO_MANY_REQUESTS);
      context.budget.charge(recipeBytes(requestBytes));
      const store = new RecipeStore(this.parts, context, cancelled.signal);
      return this.withStatus(run(request, store, cancelled.signal));
    });
  }

  /**
   * Converts an error of `work` to the status that etcd would return. etcd's server runs these
   * recipes through an internal client, so their errors reach the caller with the code UNKNOWN and
   * the original message.
   */
  async withStatus<T>(work: Promise<T>): Promise<T> {
    try {
      return await work;
    } catch (thrown) {
      throw new StatusError(this.#toStatus(asError(thrown)));
    }
  }

  #toStatus(error: Error): CallStatus {
    if (error instanceof StatusError) return error.status;
    if (error instanceof RecipeError) return { code: Status.UNKNOWN, message: error.message };
    const { message } = error instanceof ChannelError ? error : toStatus(error, this.parts.logger);
    return message === SERVER_STOPPED.message ? SERVER_STOPPED : { code: Status.UNKNOWN, message };
  }

  /** Runs a request that deletes a key. Within limits, it continues if the call is cancelled. */
  release<T>(store: RecipeStore, run: (store: RecipeStore) => Promise<T>): Promise<T> {
    if (store.budget.requestBytes > MAX_RELEASE_BYTES || this.#releases >= MAX_RELEASES) {
      return run(store);
    }
    this.#releases++;
    return run(store.detached()).finally(() => this.#releases--);
  }

  /** Runs `use` with the given lease. If that is 0, grants one, and revokes it after a failure. */
  async withLease<T>(
    store: RecipeStore,
    given: LeaseId,
    use: (lease: LeaseId) => Promise<T>,
    mayRevoke: (thrown: unknown) => boolean = () => true,
  ): Promise<T> {
    if (given !== 0n) return use(given);
    const { ID } = await store.call(LeaseService.LeaseGrant, { TTL: DEFAULT_TTL_SECONDS });
    try {
      return await use(ID);
    } catch (thrown) {
      if (mayRevoke(thrown)) {
        await this.#cleanUp(store.detached(MEMBER).call(LeaseService.LeaseRevoke, { ID }));
      }
      throw thrown;
    }
  }

  /**
   * Adds a key to the queue of the lock or election called `name`, and waits until that key is the
   * oldest in the queue. If the call fails or is cancelled while it waits, `#remove` cleans up the
   * key.
   *
   * @param value if null, an existing key keeps its value
   * @param lost the error message to use if the key is deleted while the call waits
   */
  async own(
    store: RecipeStore,
    signal: AbortSignal,
    {
      name,
      lease,
      value,
    }: { readonly name: KeyString; readonly lease: LeaseId; readonly value: Buffer | null },
    lost: string,
  ): Promise<OwnedKey> {
    const rule = exclusive(keyToBytes(name));
    const key = toKeyString(keyIn(rule, lease));
    const { entry, modRevision } = await this.#write(store, rule, lease, value);
    store.hasWritten = true;
    const { createRevision, revision } = entry;
    try {
      const ownerRevision = entry.isOwner ? revision : await waitForOwnership(store, rule, entry);
      if (ownerRevision === null) throw new RecipeError(lost);
      if (signal.aborted) throw new StatusError(CANCELLED);
      return { key, createRevision, lease, entryRevision: revision, ownerRevision };
    } catch (thrown) {
      const removed = this.#remove(store, rule, entry, modRevision);
      // Waiting would keep the request of a cancelled call in memory.
      if (!signal.aborted) await removed;
      throw thrown;
    }
  }

  /** Creates the key, or writes it again if it exists. */
  async #write(
    store: RecipeStore,
    rule: QueueRules,
    lease: LeaseId,
    value: Buffer | null,
  ): Promise<{ readonly entry: QueuePosition; readonly modRevision: number }> {
    for (;;) {
      const entry = await enqueue(store, rule, lease, value ?? '');
      if (entry.found === null) return { entry, modRevision: entry.revision };
      const { key, createRevision } = entry;
      const put = opPut(key, value ?? '', { lease, ignoreValue: value === null });
      const { succeeded, header } = await store.changeIfCreatedAt(key, createRevision, put);
      if (succeeded) return { entry, modRevision: header.revision };
      // An earlier call with the same lease has just removed the key, so create it again.
    }
  }

  /**
   * Removes the key of a failed call, except in two cases:
   *
   * - A later call has written the key.
   * - The key existed before this call and is the oldest in the queue. An earlier call may then
   *   have told its client that the key owns the lock or leads the election.
   *
   * This method never rejects. If the cluster has no quorum, the key remains until its lease
   * expires.
   */
  #remove(
    store: RecipeStore,
    rule: QueueRules,
    entry: QueuePosition,
    modRevision: number,
  ): Promise<void> {
    const { key, createRevision, found } = entry;
    const { key: first, rangeEnd } = prefixRange(rule.blockedBy);
    const isOldest = {
      ...compare(first, 'createRevision', '>', createRevision - 1),
      rangeEnd: toKeyString(rangeEnd),
    };
    const remove = found ? opTxn({ compare: [isOldest], failure: [opDelete(key)] }) : opDelete(key);
    const isUnchanged = compare(key, 'modRevision', '=', modRevision);
    // Deleting one key is cheap, so it skips admission control, which could refuse it.
    const detached = found ? store.detached() : store.detached(MEMBER);
    return this.#cleanUp(detached.txn({ compare: [isUnchanged], success: [remove] }));
  }

  async #cleanUp(request: Promise<unknown>): Promise<void> {
    try {
      await request;
    } catch (thrown) {
      this.parts.logger.warn(
        { err: asError(thrown) },
        'cannot remove the key or lease that a failed Lock or Campaign call left behind',
      );
    }
  }
}
