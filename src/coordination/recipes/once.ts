import { ignoreReason } from '../../client/errors.js';
import { opGet, opPut, rangeResult } from '../../client/messages.js';
import type { KeyValue } from '../../client/types.js';
import { asError } from '../../lib/errors.js';
import { onAbort } from '../../lib/on-abort.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { checkCall } from '../arguments.js';
import { type Context, type Operation, run, type SharedLease, untilClosed } from '../context.js';
import { CoordinationError } from '../errors.js';
import { DEFAULT_TTL_MS, Lease } from '../lease.js';
import { outlastRefusals } from '../retry.js';
import { unlessNested } from '../self-waits.js';
import { attachTo, obtainSharedLease, remainingMs, renewSharedLease } from '../shared-leases.js';
import type { Call, Holder } from '../types.js';
import { isCreatedAt, isModifiedAt } from '../values.js';
import { WAIT, Wait } from '../wait.js';
import { putLabel, readHolder, readIfPermitted, rethrowWithHolder, withLabel } from './holder.js';
import { Lock } from './lock.js';
import { isSameKey } from './lock-queue.js';
import { DONE } from './own-keys.js';
import { untilEventWithin } from './watch.js';
import { type Claim, createClaim, supervise } from './work.js';

/*
 * One key holds the state of the work:
 *
 *   absent ── a client claims it ──▶ `running` ── work returns ──▶ `done` ── keepMs ──▶ absent
 *                                        └── work throws, or the lease expires ──▶ absent
 *
 * While its value is `running`, the key is called the claim, and is attached to the lease of the
 * client that runs the work. Once its value is `done`, the key is called the record. By default
 * it has no lease. With `keepMs`, it is attached to a shared lease (see shared-leases.ts).
 */

const RUNNING = 'running';
/** The maximum lease TTL in etcd. */
const MAX_KEEP_MS = 9e12;
/** How long to wait before trying again when the cluster has refused the record's lease. */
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
  const wait = new Wait(context, options, `another client has not finished the work for ${key}`);
  const findHolder = (operation: Operation) => claimHolder(operation, key);
  const claimed = await unlessNested(context, wait, key, findHolder, () =>
    claimUnlessDone(context, wait, key, keepMs, options),
  ).catch((thrown: unknown) => rethrowWithHolder(context, thrown, options, findHolder));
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
  recordLease: SharedLease | undefined;
}

/** Waits until this client has claimed the work. Returns null if the work is already done. */
async function claimUnlessDone(
  context: Context,
  wait: Wait,
  key: string,
  keepMs: number,
  options: OnceOptions,
): Promise<Claimed | null> {
  const { ttlMs = DEFAULT_TTL_MS } = options;
  const name = `once ${context.prefix}${key}`;
  if (context.queues.has(name)) {
    // Calls for work that is done do not compete, so they need not wait for their turn.
    const { kv } = await wait.request((operation) => operation.get(key));
    if (kv !== undefined && isDone(kv) && (kv.lease === 0n || keepMs < Infinity)) return null;
  }
  return wait.inTurn(name, 1, async () => {
    for (;;) {
      const result = await wait.request((operation) => readOrClaim(operation, key, keepMs, ttlMs));
      if (result === null || 'lock' in result) return result;
      await waitForOtherClient(wait, key, result.runningRevision, ttlMs);
    }
  });
}

/** Returns null if the work is done, or the revision at which another client was running it. */
async function readOrClaim(
  operation: Operation,
  key: string,
  keepMs: number,
  ttlMs: number,
): Promise<Claimed | { readonly runningRevision: number } | null> {
  for (;;) {
    const { kv, revision } = await operation.get(key);
    if (kv !== undefined) {
      if (!isDone(kv)) return { runningRevision: revision };
      if (keepMs === Infinity && kv.lease !== 0n) await removeExpiry(operation, kv);
      return null;
    }
    const recordLease =
      keepMs < Infinity
        ? await obtainSharedLease(operation, { key, ttlMs: keepMs, method: 'once' })
        : undefined;
    const lease = await Lease.grant(operation, ttlMs, key);
    let lock: Lock | undefined;
    try {
      lock = await tryToClaim(operation, key, lease).catch(ignoreReason('LEASE_NOT_FOUND'));
    } finally {
      if (lock === undefined) void lease.close();
    }
    if (lock !== undefined) return { lock, recordLease };
  }
}

/**
 * Waits until the key may have changed since `revision`. Like the wait for a lock, this also ends
 * when the cluster has been unavailable for about `ttlMs`, so that the call can time out.
 */
function waitForOtherClient(wait: Wait, key: string, revision: number, ttlMs: number) {
  return wait.forOthers(async (operation) => {
    const { context, signal } = operation;
    const read = (check: Operation) => outlastRefusals(check, () => check.get(key));
    const call = { signal, timeoutMs: ttlMs / 2 };
    for (let seenRevision = revision; ;) {
      if (await untilEventWithin(operation, ttlMs / 2, seenRevision + 1, key)) return;
      // If this read fails, the caller's next one reports the error.
      const current = await run(context, call, read).catch(() => undefined);
      if (current?.kv?.value.toString() !== RUNNING) return;
      seenRevision = current.revision;
    }
  });
}

/** Removes the expiry of a record that was written with `keepMs`. */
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
  const confirm = async (check: Operation) => {
    const { kv: current, revision } = await check.get(key);
    // The record of this client has the claim's create revision, but another lease.
    const isRecord = current?.createRevision === kv.createRevision && isDone(current);
    return { isOwner: isRecord || isSameKey(current, kv), revision };
  };
  const release = () => lease.close().then(() => false);
  return new Lock(context, { name: key, work: 'finite' }, lease, { position, confirm, release });
}

/**
 * Keeps a shared lease ready while the work runs, so that the `done` record can be attached to it.
 * When the lease no longer covers `keepMs`, this function switches to a newer one. Renewing
 * the old one would delay the expiry of the records that are already attached to it.
 */
async function keepRecordLease(context: Context, claimed: Claimed, keepMs: number): Promise<void> {
  const { clock } = context;
  const { signal } = claimed.lock.ownLease;
  const { key } = claimed.lock;
  while (claimed.recordLease) {
    const sharedMs = remainingMs(context, claimed.recordLease) - keepMs;
    await clock.sleep(Math.max(sharedMs, RETRY_DELAY_MS), signal);
    if (signal.aborted) return;
    const previous = claimed.recordLease;
    try {
      claimed.recordLease = await run(context, { signal }, (operation) =>
        obtainSharedLease(operation, { key, ttlMs: keepMs, method: 'once' }),
      );
    } catch {
      // Keep using the previous lease, and try to renew it. If that fails too, ignore the error:
      // `recordAsDone` makes another attempt later and reports any failure.
      const renew = (operation: Operation) => renewSharedLease(operation, previous);
      await run(context, { signal }, renew).catch(() => undefined);
    }
  }
}

/**
 * Marks the work as done by replacing the claim with the record. If the cluster is unavailable or
 * out of space, this function keeps trying, because giving up would make a waiting client repeat
 * the work. Only a limit that the caller has set ends the attempts.
 *
 * @returns whether the claim still existed when the record was written. If it did, no other client
 *   can have begun the work.
 */
async function recordAsDone(
  context: Context,
  { lock: { key, token }, recordLease }: Claimed,
  options: OnceOptions,
): Promise<boolean> {
  const { waitMs = Infinity, timeoutMs = Math.max(context.defaultTimeoutMs(), waitMs) } = options;
  const record = [opPut(key, DONE, { lease: recordLease?.id ?? 0n })];
  // Overwriting the claim does not change the key's create revision, so the comparison has the same
  // result if the request is repeated.
  const txn = { compare: [isCreatedAt(key, token)], success: record, failure: record };
  const write = (operation: Operation) =>
    outlastRefusals(operation, async () => {
      const send = async () => (await operation.urgentTxn(txn)).succeeded;
      if (recordLease === undefined) return send();
      await renewSharedLease(operation, recordLease);
      return attachTo(recordLease, send);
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
