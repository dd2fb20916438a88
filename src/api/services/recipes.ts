import { MEMBER } from '../../admission/callers.js';
import { ChannelError } from '../../client/channel.js';
import { compare, opDelete, opPut, opTxn } from '../../client/messages.js';
import {
  enqueue,
  exclusive,
  keyIn,
  type QueuePosition,
  type QueueRules,
  waitForOwnership,
} from '../../coordination/recipes/lock-queue.js';
import { prefixRange } from '../../coordination/values.js';
import { type KeyString, keyToBytes, toKeyString } from '../../kv/key.js';
import { asError } from '../../lib/errors.js';
import { namesLease } from '../../lib/lease-names.js';
import type { LeaseId } from '../../member/api.js';
import { LeaseService } from '../../rpc/generated/etcdserverpb.js';
import {
  type CallStatus,
  CANCELLED,
  TOO_MANY_REQUESTS,
  type UnaryHandler,
} from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { EtcdError, Status } from '../../rpc/status.js';
import { SERVER_STOPPED, StatusError, toStatus } from '../errors.js';
import { unary } from './handler.js';
import { type RecipeParts, RecipeStore } from './recipe-store.js';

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
      const { key, createRevision, revision } = entry;
      if (entry.found.lease !== lease && namesLease(lease.toString(16), entry.found.lease)) {
        // The key is from before a restore. If the lease exists, its ID was granted again since.
        const { TTL } = await store.call(LeaseService.LeaseTimeToLive, { ID: lease });
        if (TTL < 0) throw new RecipeError(EtcdError.leaseNotFound);
        await store.untilDeleted({ key }, revision + 1, () => true);
        continue;
      }
      if (createRevision < this.parts.member.repairRevision) {
        // The repair may have lost this key's release, and the higher tokens of later owners.
        await store.changeIfCreatedAt(key, createRevision, opDelete(key));
        continue;
      }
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
