import { compare, keyOf, opGet, opPut, opTxn, rangeResult } from '../../client/messages.js';
import { toBuffer } from '../../client/ranges.js';
import type { Bytes, GetRequestOptions, KeyValue, Txn, TxnResponse } from '../../client/types.js';
import type { ResponseOp } from '../../rpc/generated/etcdserverpb.js';
import { isCreatedAt, type KeySelector, prefixRange } from '../values.js';

/*
 * etcd's recipe for locks and elections: each client creates a key below a common prefix and
 * attaches it to the client's lease. The keys form a queue, ordered by create revision. A key
 * leaves the queue when it is deleted or its lease expires.
 *
 * A client owns the lock only if one revision shows both: its own key, with its create revision and
 * its lease; and fewer older blockers than permits. `judge` is the only place that decides this.
 *
 * This file has two users: the coordinator's recipes, which send their requests through a client,
 * and the server's Lock and Election services, which run inside a member.
 */

/** The key-value operations that the queue needs. */
export interface QueueStore {
  /**
   * Whether the store is known to be up to date, so that a serializable (local) read is enough to
   * show who owns a lock. A store that lags behind can still have the key of a client whose lease
   * has expired. That can happen on a follower, a new leader, or a leader that was paused.
   */
  readonly isUpToDate: boolean;
  txn(txn: Txn): Promise<TxnResponse>;
  /**
   * Returns the keys that a client had to wait for at `revision`, newest first, or undefined if
   * that revision is compacted. `createRevision` is the create revision of the client's own key. If
   * a store omits this method, the client waits for every older key with the queue's prefix, as in
   * etcd.
   * @param found the older keys with that prefix that the caller has already read. Unless they are
   *   all, they are at least as many as the lock has permits, and the result need not have more.
   */
  blockers?(
    found: { readonly kvs: readonly KeyValue[]; readonly areAll: boolean },
    createRevision: number,
    revision: number,
  ): Promise<readonly KeyValue[] | undefined>;
  /**
   * Resolves when a key in `range` is deleted at or after `startRevision`, and `isLast` returns
   * true for that deletion. Also resolves if the start revision was compacted.
   */
  untilDeleted(
    range: KeySelector,
    startRevision: number,
    isLast: (key: Buffer) => boolean,
  ): Promise<void>;
  /** Like `untilDeleted`, for the first deletion of one of these keys. */
  untilAnyDeleted?(keys: readonly Buffer[], startRevision: number): Promise<void>;
}

/** A client of a semaphore reads this many older keys per permit. More make a queue long. */
const KEYS_PER_PERMIT = 4;
/** Each watch takes memory in a member. */
const MAX_WATCHED_KEYS = 16;

/** Determines which keys a client waits for. */
export interface QueueRules {
  /** Keys are `<prefix><lease id in hexadecimal>`. */
  readonly prefix: Bytes;
  /** A client waits for the keys that have this prefix and are older than its own key. */
  readonly blockedBy: Bytes;
  /** A further range. Its older keys can block the client if they have a lease. */
  readonly alsoBlockedBy?: Required<KeySelector> | undefined;
  /** The client owns the lock when fewer than `permits` older keys remain. */
  readonly permits: number;
  /** Whether an older key blocks the client, however many permits are free. */
  readonly takesAllPermits?: ((kv: KeyValue) => boolean) | undefined;
}

/**
 * Returns the rules for a lock or an election, each of which has only one owner at a time. These
 * rules use the same keys as etcd's services, etcdctl and Go's `concurrency` package.
 */
export function exclusive(name: Bytes): QueueRules {
  const prefix = Buffer.concat([toBuffer(name), Buffer.from('/')]);
  return { prefix, blockedBy: prefix, permits: 1 };
}

/** A key as its client has created it. */
export interface ClientKey {
  readonly key: Buffer;
  readonly createRevision: number;
  readonly lease: bigint;
}

/**
 * Whether `kv` is still the key that a client has created. A restored key is not, because its lease
 * has a new ID.
 */
export function isSameKey(kv: KeyValue | undefined, own: Omit<ClientKey, 'key'>): boolean {
  return kv?.createRevision === own.createRevision && kv.lease === own.lease;
}

/** The comparisons with which a transaction checks what `isSameKey` does. */
export function isUnchanged({
  key,
  createRevision,
  lease,
}: ClientKey): NonNullable<Txn['compare']> {
  return [isCreatedAt(key, createRevision), compare(key, 'lease', '=', lease)];
}

/** A key in the queue. */
export interface QueuedKey extends ClientKey {
  /**
   * The predecessor of `key` in the queue at the time when `enqueue` created `key`. It is undefined
   * if there was no such key, or if `enqueue` did not read it.
   */
  readonly previous?: KeyValue | undefined;
}

/** A key's position in the queue, as of `revision`. */
export interface QueuePosition extends QueuedKey {
  readonly isOwner: boolean;
  readonly revision: number;
  /** The stored key-value pair if the key already existed, or null if `enqueue` created it. */
  readonly found: KeyValue | null;
}

/**
 * Returns the queue key for a lease. The lease id is formatted as by Go's %x: in hexadecimal
 * without leading zeros, and with a minus sign if it is negative.
 */
export function keyIn({ prefix }: QueueRules, lease: bigint): Buffer {
  return Buffer.concat([toBuffer(prefix), Buffer.from(lease.toString(16))]);
}

/**
 * Creates the key for `lease` at the end of the queue and returns its position. If the key already
 * exists, it keeps its place, so it is safe to repeat the call.
 * @param also operations to execute in the transaction that creates the key
 */
export async function enqueue(
  store: QueueStore,
  rule: QueueRules,
  lease: bigint,
  value: Bytes,
  also: Txn['success'] = [],
): Promise<QueuePosition> {
  const key = keyIn(rule, lease);
  // If the lock has one permit and the store has no `blockers` method to filter the keys, the
  // client only has to wait for the key directly ahead of its own. Read that predecessor here, to
  // save a request in `waitForOwnership`.
  const readsPrevious = rule.permits === 1 && !store.blockers;
  const limit = rule.permits;
  const oldest = readKeys(rule, { sortOrder: 'ASCEND', limit });
  // The two newest keys are the key just created and its predecessor. Read them before the
  // operations in `also`, which could create more keys with the same prefix.
  const neighbours = readsPrevious ? readKeys(rule, { sortOrder: 'DESCEND', limit: 2 }) : oldest;
  const { header, succeeded, responses } = await store.txn({
    compare: [isCreatedAt(key, 0)],
    success: [opPut(key, value, { lease }), ...neighbours, ...also],
    failure: [opGet(key), ...oldest],
  });
  const found = succeeded ? null : (rangeResult(responses[0])[0] ?? null);
  const { revision } = header;
  const createRevision = found?.createRevision ?? revision;
  const own = { key, createRevision, lease };
  const read = keysIn(responses.slice(1, 1 + oldest.length));
  const exists = found === null || isSameKey(found, own);
  const { isOwner, blockers } = await judge(store, rule, own, { revision, exists, read, limit });
  const previous = succeeded && readsPrevious ? blockers?.[0] : undefined;
  return { ...own, previous, isOwner, revision, found };
}

/**
 * Waits until the key owns the lock. Returns a revision at which the key was the owner, or null if
 * the client has lost the key meanwhile. For a lock with a single permit, this function watches
 * only the key's predecessor in the queue.
 */
export async function waitForOwnership(
  store: QueueStore,
  rule: QueueRules,
  own: QueuedKey,
): Promise<number | null> {
  if (own.previous) await untilReleased(store, rule, [own.previous], own.createRevision);
  for (;;) {
    const { revision, exists, isOwner, blockers } = await readStanding(store, rule, own);
    if (isOwner) return revision;
    if (!exists) return null;
    await untilReleased(store, rule, blockers, revision);
  }
}

/** What one revision shows of a client and its queue. */
interface Sighting {
  readonly revision: number;
  /** Whether the client still has its key; see `isSameKey`. */
  readonly exists: boolean;
  /** The keys that the operations of `readKeys` have found. */
  readonly read: readonly KeyValue[];
  /** How many keys of each range were requested. */
  readonly limit: number;
}

interface Standing extends Pick<Sighting, 'revision' | 'exists'> {
  readonly isOwner: boolean;
  /** The keys that the client must wait for, newest first. */
  readonly blockers: readonly KeyValue[];
}

/** Reads whether a client owns the lock now. */
export async function readStanding(
  store: QueueStore,
  rule: QueueRules,
  own: ClientKey,
): Promise<Standing> {
  const limit = rule.permits === 1 ? 1 : rule.permits * KEYS_PER_PERMIT;
  const older = readKeys(rule, {
    sortOrder: 'DESCEND',
    limit,
    maxCreateRevision: own.createRevision - 1,
    serializable: store.isUpToDate,
  });
  for (;;) {
    const { header, succeeded, responses } = await store.txn({
      compare: isUnchanged(own),
      success: older,
    });
    const sighting = {
      revision: header.revision,
      exists: succeeded,
      read: keysIn(responses),
      limit,
    };
    const { isOwner, blockers } = await judge(store, rule, own, sighting);
    if (blockers) return { ...sighting, isOwner, blockers };
  }
}

/** `blockers` is undefined if the revision was compacted before they could be read. */
async function judge(
  store: QueueStore,
  { permits, takesAllPermits }: QueueRules,
  { createRevision }: ClientKey,
  { revision, exists, read, limit }: Sighting,
): Promise<{ readonly isOwner: boolean; readonly blockers: readonly KeyValue[] | undefined }> {
  const kvs = read.filter((kv) => kv.createRevision < createRevision);
  const found = { kvs, areAll: kvs.length < limit };
  const blockers = store.blockers ? await store.blockers(found, createRevision, revision) : kvs;
  if (!exists || blockers === undefined) return { isOwner: false, blockers };
  const isOwner = blockers.length < permits && !blockers.some((kv) => takesAllPermits?.(kv));
  return { isOwner, blockers };
}

/** @param blockers the blocking keys as they were at `revision`, newest first */
function untilReleased(
  store: QueueStore,
  { permits, blockedBy, takesAllPermits }: QueueRules,
  blockers: readonly KeyValue[],
  revision: number,
): Promise<void> {
  const previous = permits === 1 ? blockers[0] : blockers.find((kv) => takesAllPermits?.(kv));
  if (previous) return store.untilDeleted({ key: previous.key }, revision + 1, () => true);
  // In a long queue, a watch of the prefix would wake each client for each release. A client cannot
  // get in before one of its `permits` nearest predecessors has left, so it watches only those.
  const isLong = blockers.length >= permits * KEYS_PER_PERMIT;
  if (isLong && permits <= MAX_WATCHED_KEYS && store.untilAnyDeleted) {
    const nearest = blockers.slice(0, permits).map(({ key }) => key);
    return store.untilAnyDeleted(nearest, revision + 1);
  }
  const waitedFor = new Set(blockers.map(({ key }) => keyOf(key)));
  return store.untilDeleted(prefixRange(blockedBy), revision + 1, (deleted) => {
    waitedFor.delete(keyOf(deleted));
    return waitedFor.size < permits;
  });
}

/**
 * Returns an operation for each range that reads its keys, sorted by create revision. It does not
 * use `keysOnly`, because the response would then not contain the leases.
 */
function readKeys({ blockedBy, alsoBlockedBy }: QueueRules, options: GetRequestOptions) {
  const read = ({ key, rangeEnd }: Required<KeySelector>) =>
    opGet(key, { ...options, rangeEnd, sortTarget: 'CREATE' });
  const first = read(prefixRange(blockedBy));
  if (alsoBlockedBy === undefined) return [first];
  // If the range has only keys without a lease, return none, because they would cause a scan.
  const { key, rangeEnd } = alsoBlockedBy;
  const hasNoLease = { ...compare(key, 'lease', '=', 0n), rangeEnd: keyOf(rangeEnd) };
  return [first, opTxn({ compare: [hasNoLease], failure: [read(alsoBlockedBy)] })];
}

/** Returns the keys that the operations of `readKeys` have found. */
function keysIn(results: readonly ResponseOp[]): readonly KeyValue[] {
  return results.flatMap((result) =>
    result.response?.case === 'responseTxn'
      ? keysIn(result.response.value.responses)
      : rangeResult(result),
  );
}
