import { ignoreReason } from '../../client/errors.js';
import { opGet, opPut, rangeResult } from '../../client/messages.js';
import type { KeyValue } from '../../client/types.js';
import { asError } from '../../lib/errors.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { checkCall } from '../arguments.js';
import { type Context, type Operation, type RecordLease, run, untilClosed } from '../context.js';
import { CoordinationError } from '../errors.js';
import { Lease, revoke, toTtlSeconds } from '../lease.js';
import type { Call, Holder } from '../types.js';
import { isCreatedAt, isModifiedAt } from '../values.js';
import { putLabel, readHolder, readIfPermitted, rethrowWithHolder, withLabel } from './holder.js';
import { Lock } from './lock.js';
import { DONE } from './own-keys.js';
import { WAIT, Wait } from './watch.js';
import { type Claim, createClaim, supervise } from './work.js';

/*
 * One key holds the state of the work:
 *
 *   absent ── a client claims it ──▶ `running` ── work returns ──▶ `done` ── keepMs ──▶ absent
 *                                        └── work throws, or the lease expires ──▶ absent
 *
 * While its value is `running`, the key is called the claim, and is attached to the lease of the
 * client that runs the work. Once its value is `done`, the key is called the record. By default
 * it has no lease. With `keepMs`, a coordinator attaches its records to a shared lease, and renews
 * that lease for each new record. After a limited time, called the sharing period, the coordinator
 * switches to a new lease.
 */

const RUNNING = 'running';
/** The maximum lease TTL in etcd. */
const MAX_KEEP_MS = 9e12;
/**
 * New records may be attached to a shared lease during this fraction of its TTL (the sharing
 * period). The same fraction limits how far the TTL of a shared lease may exceed a record's
 * `keepMs`.
 */
const SHARING_FRACTION = 0.05;
/**
 * The maximum number of records that share a lease. The limit exists because an expiring lease
 * deletes all its keys at once, which delays other requests.
 */
const MAX_RECORDS_PER_LEASE = 5_000;
/**
 * How long to wait before trying again when the cluster has refused to store a record or to grant
 * the record's lease.
 */
const RETRY_DELAY_MS = 1_000;

/** The options of {@link Coordinator.once}. `signal` has no effect after the work has begun. */
export interface OnceOptions extends Call {
  /**
   * How long the cluster remembers that the work is done, in milliseconds. A call after that time
   * runs the work again. The key that marks the work as done can stay up to 10% longer, because
   * such keys share leases. Default: Infinity, so the key stays until you delete it.
   */
  readonly keepMs?: number | undefined;
  /**
   * If a client dies while running the work, other clients wait this many milliseconds before one
   * of them takes over. This does not limit how long the work itself may take. Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
  /**
   * If another client is running the work, this call waits at most this many milliseconds for the
   * work to finish, and then fails with `COORDINATION_TIMEOUT`. Default: no limit.
   */
  readonly waitMs?: number | undefined;
}

const KEEP = rule(
  `Infinity, or a number above 0 and at most ${MAX_KEEP_MS}`,
  (value) => value === Infinity || (is.positive.accepts(value) && Number(value) <= MAX_KEEP_MS),
);
const ONCE: Rules<OnceOptions> = { keepMs: KEEP, ttlMs: is.positive, ...WAIT };

/** The result of {@link Coordinator.once}. The work is done, whichever call ran it. */
export type OnceResult<R> =
  | {
      /** This call has run the work. */
      readonly ran: true;
      /** What the work has returned. */
      readonly value: R;
    }
  | {
      /** Another call has run the work. */
      readonly ran: false;
    };

export async function once<R>(
  context: Context,
  key: string,
  work: (claim: Claim) => R | Promise<R>,
  options: OnceOptions = {},
): Promise<OnceResult<R>> {
  checkCall('once', { name: key, work }, options, ONCE);
  const { keepMs = Infinity } = options;
  const claimed = await claimUnlessDone(context, key, keepMs, options).catch((thrown: unknown) =>
    rethrowWithHolder(context, thrown, options, (operation) => claimHolder(operation, key)),
  );
  if (claimed === null) return { ran: false };
  const { lock } = claimed;
  void keepRecordLease(untilClosed(context), claimed, keepMs);
  const stopped = new AbortController();
  const removeListener = onAbort(lock.signal, () => stopped.abort(lock.signal.reason));
  try {
    const signals = { stop: stopped.signal };
    const claim = createClaim(lock.ownLease, signals, { key, token: lock.token });
    const message = { kind: 'once', name: context.prefix + key, token: lock.token } as const;
    const value = await supervise(context, message, signals, () => work(claim));
    // Stop forwarding the lock's signal, so that releasing the lock does not abort work that has
    // succeeded. If the work throws, this line is skipped, so releasing the lock aborts any tasks
    // that the work left running.
    removeListener();
    const loss: unknown = lock.ownLease.signal.reason;
    // Record success even if the claim was lost. Work that blocks the event loop for too long makes
    // the client's lease expire on every run. If success were recorded only with a valid claim, one
    // client after another would repeat that work.
    const wasClaimed = await recordAsDone(context, claimed, options);
    if (loss !== undefined || !wasClaimed) throw mayRunTwice(key, 'its claim was lost', loss);
    return { ran: true, value };
  } finally {
    await lock.release();
    removeListener();
  }
}

/** Returns the client that has claimed `key` and is running the work, if there is one. */
export async function claimHolder(operation: Operation, key: string): Promise<Holder | undefined> {
  const kv = await readIfPermitted(operation, key);
  const isClaim = kv !== undefined && kv.lease !== 0n && kv.value.toString() === RUNNING;
  return isClaim ? readHolder(operation, key, kv) : undefined;
}

/**
 * The claim that this client holds, and the lease for the record that will mark the work as done.
 */
interface Claimed {
  readonly lock: Lock;
  /** Undefined if the record does not expire. */
  recordLease: RecordLease | undefined;
}

/** Waits until this client has claimed the work. Returns null if the work is already done. */
function claimUnlessDone(
  context: Context,
  key: string,
  keepMs: number,
  options: OnceOptions,
): Promise<Claimed | null> {
  const wait = new Wait(context, options, `another client has not finished the work for ${key}`);
  return wait.untilFound({ key }, async (operation) => {
    for (;;) {
      const { kv, revision } = await operation.get(key);
      if (kv !== undefined) {
        if (!isDone(kv)) return { nothingAt: revision };
        if (keepMs === Infinity && kv.lease !== 0n) await removeExpiry(operation, kv);
        return { found: null };
      }
      const recordLease = keepMs < Infinity ? chooseRecordLease(context, keepMs) : undefined;
      if (recordLease) await renewOrGrant(operation, recordLease);
      const lease = await Lease.grant(operation, options.ttlMs, key);
      let lock: Lock | undefined;
      try {
        lock = await tryToClaim(operation, key, lease).catch(ignoreReason('LEASE_NOT_FOUND'));
      } finally {
        if (lock === undefined) void lease.close();
      }
      if (lock !== undefined) return { found: { lock, recordLease } };
    }
  });
}

/** Keeps a record that was written with a `keepMs`, which release 0.4.0 had by default. */
async function removeExpiry(operation: Operation, { key, modRevision }: KeyValue): Promise<void> {
  const txn = { compare: [isModifiedAt(key, modRevision)], success: [opPut(key, DONE)] };
  await operation
    .repeatableTxn(txn)
    .catch(ignoreReason('NO_SPACE'))
    .catch(ignoreReason('PERMISSION_DENIED'));
}

function isDone({ key, value }: KeyValue): boolean {
  const state = value.toString();
  if (state === DONE || state === RUNNING) return state === DONE;
  throw new CoordinationError(
    'COORDINATION_BAD_VALUE',
    `key ${key.toString()} has a value that was not written by once(): use another key`,
  );
}

/** Returns the claim, or undefined if another client was faster or the lease was lost meanwhile. */
async function tryToClaim(
  operation: Operation,
  key: string,
  lease: Lease,
): Promise<Lock | undefined> {
  const { context } = operation;
  const { leaseId } = lease;
  const { header, responses } = await withLabel(putLabel(context, key, leaseId), (label) =>
    operation.repeatableTxn({
      compare: [isCreatedAt(key, 0)],
      success: [opPut(key, RUNNING, { lease: leaseId }), ...label, opGet(key)],
      failure: [opGet(key)],
    }),
  );
  operation.signal.throwIfAborted();
  // Check the key's lease to see who made the claim. This is reliable even if the request was
  // retried after a lost response.
  const [kv] = rangeResult(responses.at(-1));
  if (kv?.lease !== leaseId || lease.signal.aborted) return undefined;
  const position = { ...kv, revision: header.revision };
  return new Lock(context, { name: key, isFinite: true }, lease, position);
}

/**
 * Picks the lease for a record. The client chooses the lease ID, so that concurrent calls can share
 * a lease that is not granted yet.
 */
function chooseRecordLease(context: Context, keepMs: number): RecordLease {
  const { clock, closing, random, recordLeases } = context;
  const ttlSeconds = toTtlSeconds(keepMs);
  const now = clock.now();
  for (const lease of recordLeases) {
    const excess = lease.ttlSeconds / ttlSeconds - 1;
    if (lease.sharedUntil <= now || lease.uses >= MAX_RECORDS_PER_LEASE) {
      recordLeases.delete(lease);
      closing.open.delete(lease);
    } else if (excess >= 0 && excess <= SHARING_FRACTION) {
      lease.uses++;
      return lease;
    }
  }
  const randomBits = () => BigInt(random.below(2 ** 31));
  const lease: RecordLease = {
    id: (1n << 62n) | (randomBits() << 31n) | randomBits(),
    ttlSeconds,
    sharedUntil: now + ttlSeconds * 1_000 * SHARING_FRACTION,
    uses: 1,
    close() {
      closing.open.delete(lease);
      return revoke(context, lease.id);
    },
  };
  recordLeases.add(lease);
  closing.open.add(lease);
  return lease;
}

async function renewOrGrant(operation: Operation, { id, ttlSeconds }: RecordLease): Promise<void> {
  const { client } = operation.context;
  const renewed = await client
    .leaseKeepAlive(id, operation.request)
    .catch(ignoreReason('LEASE_NOT_FOUND'));
  if (renewed !== undefined && renewed.TTL > 0) return;
  await client.leaseGrant(ttlSeconds, id, operation.repeatable).catch(ignoreReason('LEASE_EXISTS'));
}

/**
 * Keeps a shared lease ready while the work runs, so that the `done` record can be attached to it.
 * When the lease's sharing period ends, this function switches to a newer shared lease. Renewing
 * the old one would delay the expiry of the records that are already attached to it.
 */
async function keepRecordLease(context: Context, claimed: Claimed, keepMs: number): Promise<void> {
  const { clock } = context;
  const { signal } = claimed.lock.ownLease;
  const secure = (lease: RecordLease) =>
    run(context, { signal }, (operation) => renewOrGrant(operation, lease));
  while (claimed.recordLease) {
    const sharedMs = claimed.recordLease.sharedUntil - clock.now();
    await clock.sleep(Math.max(sharedMs, RETRY_DELAY_MS), signal);
    if (signal.aborted) return;
    const current = chooseRecordLease(context, keepMs);
    try {
      await secure(current);
      claimed.recordLease = current;
    } catch {
      // Keep using the previous lease, and try to renew it. If that fails too, ignore the error:
      // `recordAsDone` makes another attempt later and reports any failure.
      await secure(claimed.recordLease).catch(() => undefined);
    }
  }
}

/**
 * Marks the work as done by replacing the claim with the record. If the cluster is unavailable or
 * out of space, this function keeps trying, because giving up would make a waiting client repeat
 * the work.
 *
 * @returns whether the claim still existed when the record was written. If it did, no other client
 *   can have begun the work.
 */
async function recordAsDone(
  context: Context,
  { lock: { key, token }, recordLease }: Claimed,
  options: OnceOptions,
): Promise<boolean> {
  const { waitMs = Infinity } = options;
  const timeoutMs = Math.max(options.timeoutMs ?? context.defaultTimeoutMs(), waitMs);
  const record = [opPut(key, DONE, { lease: recordLease?.id ?? 0n })];
  // Overwriting the claim does not change the key's create revision, so the comparison has the same
  // result if the request is repeated.
  const txn = { compare: [isCreatedAt(key, token)], success: record, failure: record };
  const write = (operation: Operation) =>
    operation.retryOn('NO_SPACE', RETRY_DELAY_MS, async () => {
      if (recordLease) {
        await renewOrGrant(operation, recordLease);
        context.closing.open.delete(recordLease);
      }
      return (await operation.urgentTxn(txn)).succeeded;
    });
  try {
    return await run(untilClosed(context), { timeoutMs }, write);
  } catch (thrown) {
    const why = `its completion could not be recorded (${asError(thrown).message})`;
    throw mayRunTwice(key, why, thrown);
  }
}

function mayRunTwice(key: string, why: string, cause: unknown): CoordinationError {
  const message = `the work for key ${key} is done, but ${why}, so another client may run it too`;
  return new CoordinationError('COORDINATION_LEASE_LOST', message, { maybeApplied: true, cause });
}
