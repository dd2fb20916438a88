import { compare, opDelete, opGet, opPut, opTxn, rangeResult } from '../../client/messages.js';
import type { Txn } from '../../client/types.js';
import { backoffMs } from '../../lib/backoff.js';
import { asError } from '../../lib/errors.js';
import { shortText } from '../../lib/logger.js';
import { onAbort } from '../../lib/on-abort.js';
import { toDate } from '../../lib/this-process.js';
import { type Context, type Operation, runUntil, setTimer } from '../context.js';
import { CoordinationError, hasCode, leaseLost, timedOut } from '../errors.js';
import type { Lease } from '../lease.js';
import { ifCreatedAt, isCreatedAt, isModifiedAt, type Operations, prefixRange } from '../values.js';
import { createLabel } from './holder.js';
import {
  agreedTime,
  clockDueAt,
  describeRange,
  MAX_FAILED_TICKS,
  nextStep,
  nextTick,
  NO_RESULT,
  type Policy,
  readingsByHost,
  restoreStep,
  type Step,
} from './job-policy.js';
import {
  type Cursor,
  deleteAll,
  type JobKeys,
  jobKeys,
  type JobState,
  predatesRestore,
  putRecord,
  readFailed,
  readState,
  type Stored,
  tickKey,
} from './job-state.js';
import { untilEvent } from './watch.js';
import {
  callBack,
  type Claim,
  createClaim,
  isAbort,
  Participant,
  supervise,
  WorkControl,
} from './work.js';

/**
 * A tick is due when the clocks of a majority of hosts have reached it. If no other host has
 * published a clock reading, a replica waits this long for one before it relies on its own clock
 * alone.
 */
const ALONE_MS = 3_000;
const MAX_BACKOFF_MS = 10 * 60_000;
/**
 * After a failed attempt, the replica that ran it adds this delay to its backoff. That lets another
 * replica retry first, in case the failure is specific to one replica.
 */
const SAME_REPLICA_BACKOFF_MS = 500;
/** The wall clock can jump, so a replica reads it at least this often. */
const MAX_SLEEP_MS = 60_000;
/** A warning is logged if a tick has still not begun this long after its scheduled time. */
const LATE_MS = 10_000;
const LATE_WARNING_INTERVAL_MS = 60_000;
/**
 * If `close()` interrupts an attempt, the tick is handed over to another replica, and the attempt
 * does not count toward `maxAttempts`. This constant limits the number of such handovers per tick.
 * The limit is needed because an application may call `close()` from its crash handler. Without the
 * limit, work that always crashes the process would be retried forever.
 */
const MAX_FREE_HANDOVERS = 10;

/**
 * One attempt to do the work of a tick. If the work stops before it is complete, it must throw,
 * because returning counts as success.
 */
export interface JobRun extends Claim {
  /** The scheduled time. It can be far in the past. */
  readonly tick: Date;
  /**
   * The number of this attempt, starting at 1. For each tick, the first 10 attempts that `close()`
   * interrupts are not counted.
   */
  readonly attempt: number;
}

/**
 * Runs a job on one replica. In a loop, it reads the keys of the job and takes the step that the
 * policy chooses.
 */
export class JobRunner extends Participant {
  readonly keys: JobKeys;
  /**
   * The attempts on this replica that have no recorded result yet, including attempts that began
   * under earlier leases.
   */
  readonly #attempts = new Set<Attempt>();
  /**
   * The time on the monotonic clock at which the backoff of each tick ends. The map is keyed by the
   * mod revision of the tick's record.
   */
  #backoffEnds = new Map<number, number>();
  /**
   * The cursor as it was last read. If the cursor moves backward between two reads, the cluster has
   * been restored from a backup.
   */
  #lastCursor: JobState['cursor'];
  #quietUntil = -Infinity;
  /**
   * The time until which this replica waits for the clock readings of other hosts before it trusts
   * its own clock. Undefined if another host has published a reading.
   */
  #aloneUntil: number | undefined;
  /**
   * The time at which this replica noticed that the cluster was restored from a backup. After a
   * restore, the job gives up on the ticks that may already have run. It does not give up on ticks
   * that are scheduled after this time. The field is set only if no other host has published a
   * clock reading.
   */
  #restoreSeenAt: number | undefined;
  /** Aborting this controller wakes the loop if it is waiting for a change. */
  #woken = new AbortController();
  /**
   * The time on the monotonic clock at which `job()` was called. It is needed only for a new job,
   * and becomes undefined once this replica has seen the job's cursor.
   */
  #newSince: number | undefined;

  constructor(
    context: Context,
    name: string,
    readonly work: (run: JobRun) => unknown,
    readonly policy: Policy,
  ) {
    super(context, name, policy.ttlMs);
    this.keys = jobKeys(name);
    this.#newSince = context.clock.now();
  }

  onFailure(err: Error, tick?: Date, attempt?: number): void {
    const message = tick ? 'an attempt to run a tick has failed' : 'a job cannot continue for now';
    this.context.logger.warn({ job: this.name, tick, attempt, err }, message);
    this.#notify(err, tick);
  }

  #notify(error: Error, tick: Date | undefined): void {
    callBack(this.context, { job: this.name }, () => this.policy.onError?.(error, tick));
  }

  /** Runs ticks until the lease is lost, or until the job is closed and its attempts have ended. */
  protected async takePart(lease: Lease): Promise<void> {
    const { context, keys } = this;
    this.#aloneUntil = undefined;
    this.#restoreSeenAt = undefined;
    // Deletes this replica's clock reading. Ticks become due only when the readings of a majority
    // of hosts have reached them, so a reading that is no longer updated could delay ticks.
    const withdrawClock = ({ repeatable }: Operation) =>
      context.client.del(keys.clocks + lease.id, {}, repeatable);
    await this.runWhileLeased(lease, [this.closed], async (operation) => {
      try {
        for (;;) await this.#round(operation, lease);
      } catch (thrown) {
        // Withdraw the clock reading only if the schedule is faulty. Other errors, such as refused
        // requests, can affect all hosts at once. If every host then withdrew its reading, the
        // first host to recover would see no other readings and would trust its own clock.
        if (hasCode(thrown, 'COORDINATION_BAD_ARGUMENT')) await withdrawClock(operation);
        throw thrown;
      }
    });
    if (this.#attempts.size > 0) void this.runWhileLeased(lease, [], withdrawClock);
    await Promise.race([
      Promise.all([...this.#attempts].map((attempt) => attempt.recorded)),
      new Promise<void>((resolve) => onAbort(lease.signal, resolve)),
      // Do not wait forever if the cluster keeps refusing to record a result. After the work has
      // ended, wait at most for the TTL of the lease.
      this.untilEnded().then(() => context.clock.sleep(lease.ttlMs, lease.signal)),
    ]);
    // If the lease was lost, revoke it only after the work has ended, so that other replicas do not
    // start the same tick too early. Wait for the work in the background, so that this replica can
    // continue with a new lease.
    if (lease.signal.aborted) void this.untilEnded().then(() => lease.close());
    else await lease.close();
  }

  protected untilEnded(): Promise<unknown> {
    return Promise.all([...this.#attempts].map(({ ended }) => ended));
  }

  async #round(operation: Operation, lease: Lease): Promise<void> {
    const { keys, policy } = this;
    const { client, clock, process } = this.context;
    const woken = (this.#woken = new AbortController());
    const state = await readState(operation, keys);
    if (state.cursor !== undefined) this.#newSince = undefined;
    if (await this.#reconcileAttempts(operation, lease, state)) return;

    const now = process.unixMs();
    const publishInMs = clockDueAt(policy.schedule, state, lease.id, now) - now;
    if (publishInMs <= 0) {
      // A new job takes its start time from the first clock readings that its replicas publish, and
      // never runs ticks from before that time. A tick may have become due since `job()` was
      // called, while this replica was waiting for the cluster. To include that tick, the first
      // reading for a new job is the time of the `job()` call instead of the current time.
      const ageMs = this.#newSince === undefined ? 0 : Math.ceil(clock.now() - this.#newSince);
      const time = now - ageMs;
      const stamp = JSON.stringify({ time, clusterId: state.clusterId, host: process.host });
      await client.put(
        keys.clocks + lease.id,
        stamp,
        { lease: lease.leaseId },
        operation.repeatable,
      );
      return;
    }

    this.#updateBackoffs(state, lease);
    if (readingsByHost(state).length > 1) this.#aloneUntil = undefined;
    else this.#aloneUntil ??= clock.now() + ALONE_MS;
    const waitsUntil = this.#aloneUntil ?? -Infinity;
    const decidedAt = clock.now();
    // If the cluster was restored, `#chooseStep` needs an estimate of when that happened. With
    // several hosts, it uses `agreedTime`. With a single host, it uses the time at which this
    // replica first noticed the restore, so record that time here.
    const isAloneAfterRestore = this.#aloneUntil !== undefined && this.#isRestored(state, now);
    this.#restoreSeenAt = isAloneAfterRestore ? (this.#restoreSeenAt ?? now) : undefined;
    const time = decidedAt < waitsUntil ? undefined : agreedTime(state, now);
    const step = time === undefined ? null : this.#chooseStep(state, time, now);
    if (step !== null) return this.#takeStep(operation, lease, state, step);
    const timers = [waitsUntil, ...this.#backoffEnds.values()].filter((at) => at > decidedAt);
    const waitMs = Math.min(publishInMs, MAX_SLEEP_MS, ...timers.map((at) => at - decidedAt));
    // Wait until a key changes, an attempt ends, or `waitMs` has passed.
    const wake = () => woken.abort(null);
    void clock.sleep(waitMs, woken.signal).then(wake);
    const filter = { ...prefixRange(keys.active), wake: woken.signal };
    await untilEvent(operation, state.revision + 1, filter).finally(wake);
  }

  /**
   * Stops attempts whose run keys are gone. If an attempt has ended without deleting its run key,
   * deletes that key and returns true.
   */
  async #reconcileAttempts(operation: Operation, lease: Lease, { runs }: JobState) {
    const attempts = [...this.#attempts];
    for (const attempt of attempts) {
      if (runs.get(attempt.tick)?.createRevision !== attempt.token) attempt.onKeyDeleted();
    }
    const leftOver = [...runs.values()].find(
      (kv) =>
        kv.lease === lease.leaseId && !attempts.some(({ token }) => token === kv.createRevision),
    );
    if (leftOver === undefined) return false;
    const { key, createRevision } = leftOver;
    await operation.repeatableTxn(ifCreatedAt(key, createRevision, opDelete(key)));
    return true;
  }

  /**
   * Updates the backoffs. A tick's backoff begins when this replica first sees that the tick is no
   * longer running.
   */
  #updateBackoffs({ ticks, runs }: JobState, lease: Lease): void {
    const firstMs = this.policy.backoffMs;
    const backoff = { firstMs, maxMs: Math.max(firstMs, MAX_BACKOFF_MS) };
    const before = this.#backoffEnds;
    this.#backoffEnds = new Map();
    for (const [tick, { attempts, writer, modRevision }] of ticks) {
      if (runs.has(tick) || attempts === 0) continue;
      const waitMs = backoffMs(backoff, attempts - 1);
      const extraMs = writer === lease.id ? SAME_REPLICA_BACKOFF_MS : 0;
      const end = before.get(modRevision) ?? this.context.clock.now() + waitMs + extraMs;
      this.#backoffEnds.set(modRevision, end);
    }
  }

  /**
   * Returns the latest time that the cursor is known to have reached. After a restore, the cursor
   * that this replica read earlier can be ahead of the current one.
   */
  #reached({ createRevision, time }: Stored<Cursor>): number {
    const last = this.#lastCursor;
    return last?.createRevision === createRevision ? Math.max(last.time, time) : time;
  }

  #isRestored(state: JobState, now: number): boolean {
    const { cursor } = state;
    if (cursor === undefined) return false;
    return cursor.time < this.#reached(cursor) || predatesRestore(cursor, state, now);
  }

  #chooseStep(state: JobState, time: number, now: number): Step | null {
    const { policy } = this;
    const { cursor } = state;
    if (cursor !== undefined && this.#isRestored(state, Math.max(now, time))) {
      const restoredAt = Math.min(time, this.#restoreSeenAt ?? time);
      return restoreStep(policy, state, cursor, Math.max(restoredAt, this.#reached(cursor)));
    }
    this.#lastCursor = cursor;
    this.#warnIfLate(state, time, now);
    const isBackingOff = (revision: number) =>
      this.context.clock.now() < (this.#backoffEnds.get(revision) ?? -Infinity);
    const step = nextStep(policy, state, time, isBackingOff);
    if (step?.kind !== 'begin') return step;
    // Do not begin the tick if this replica is at its concurrency limit or still has an attempt for
    // the tick. Use `#attempts` instead of the run keys in the cluster, because an attempt can
    // outlive its run key. For example, after a lease is lost, an attempt may still be stopping its
    // work or recording its result.
    const attempts = [...this.#attempts];
    const isBusy = attempts.length >= policy.concurrency;
    return isBusy || attempts.some(({ tick }) => tick === step.tick) ? null : step;
  }

  #warnIfLate({ cursor, ticks }: JobState, time: number, now: number): void {
    const { clock, logger } = this.context;
    const { schedule, overlap } = this.policy;
    if (cursor === undefined || clock.now() < this.#quietUntil) return;
    const tick = nextTick(schedule, cursor);
    const isLate = now - tick >= LATE_MS && (overlap === 'queue' || ticks.size === 0);
    const fields = { job: this.name, agreedTime: toDate(time) };
    if (isLate) {
      const late = { ...fields, tick: toDate(tick), waitsFor: [...ticks.keys()].map(toDate) };
      logger.warn(late, 'a job is behind its schedule');
    } else if (cursor.time - now >= LATE_MS) {
      const ahead = { ...fields, cursor: toDate(cursor.time) };
      logger.warn(ahead, "a job's recorded progress is ahead of the local clock");
    } else {
      return;
    }
    this.#quietUntil = clock.now() + LATE_WARNING_INTERVAL_MS;
  }

  async #takeStep(operation: Operation, lease: Lease, state: JobState, step: Step): Promise<void> {
    const { context, keys, name } = this;
    if (step.kind === 'begin') return this.#begin(lease, state, step);
    if (step.kind === 'giveUp') return this.#giveUp(operation, lease, state, step);
    const { succeeded } = await this.#commit(lease, state, step, [], keys.cursor);
    if (!succeeded || step.kind !== 'skip') return;
    const fields = { job: name, from: toDate(step.first), to: toDate(step.cursor.time) };
    context.logger.error(fields, 'skipped ticks that are older than catchUpWindowMs');
    const what = describeRange(step.first, step.cursor.time);
    this.#notify(gaveUp(what, 'they are older than catchUpWindowMs'), fields.from);
  }

  async #begin(lease: Lease, state: JobState, step: Step & { kind: 'begin' }): Promise<void> {
    const { context, keys, name } = this;
    const { tick } = step;
    const runKey = tickKey(keys.runs, tick);
    const { attempts = 0, handovers = 0, isHandedOver, error } = state.ticks.get(tick) ?? {};
    const writes = [
      putRecord(keys.ticks, tick, { attempts: attempts + 1, handovers, writer: lease.id }),
      opPut(runKey, createLabel(context), { lease: lease.leaseId }),
    ];
    const { witness } = await this.#commit(lease, state, step, writes, runKey);
    if (witness?.lease !== lease.leaseId) return;
    if (attempts > 0 && error === undefined && !isHandedOver) {
      const fields = { job: name, tick: toDate(tick), attempt: attempts, reason: NO_RESULT };
      context.logger.warn(fields, 'an attempt to run a tick has reported no result');
    }
    const attempt = new Attempt(this, lease, tick, attempts + 1, handovers, witness.createRevision);
    this.#attempts.add(attempt);
    void attempt.recorded.then(() => {
      this.#attempts.delete(attempt);
      this.#woken.abort(null);
    });
  }

  async #giveUp(
    operation: Operation,
    lease: Lease,
    state: JobState,
    step: Step & { kind: 'giveUp' },
  ): Promise<void> {
    const { context, keys, name } = this;
    const { tick, ticks, what, error } = step;
    const writes = ticks.map((failed) => {
      const attempts = state.ticks.get(failed)?.attempts ?? 0;
      return putRecord(keys.failed, failed, { attempts, writer: lease.id, error });
    });
    if (tick === undefined) writes.push(deleteAll(keys.ticks), deleteAll(keys.runs));
    else writes.push(opDelete(tickKey(keys.ticks, tick)));
    const [first] = ticks;
    const key = first === undefined ? keys.cursor : tickKey(keys.failed, first);
    const { witness } = await this.#commit(lease, state, step, writes, key);
    const isOwn =
      witness && witness.modRevision > state.revision && witness.value.includes(lease.id);
    if (first === undefined || !isOwn) return;

    const fields = { job: name, tick: toDate(first), err: gaveUp(what, error) };
    context.logger.error(fields, 'gave up a tick');
    this.#notify(fields.err, fields.tick);

    const oldestKept = [...(await readFailed(operation, keys)).keys()].at(-MAX_FAILED_TICKS);
    if (oldestKept === undefined) return;
    const rangeEnd = tickKey(keys.failed, oldestKept);
    await context.client.del(keys.failed, { rangeEnd }, operation.repeatable);
  }

  /**
   * Commits `writes` and the step's new cursor, unless another replica has changed the cursor or
   * the record of the step's tick since `state` was read.
   *
   * Closing the job does not interrupt the write, because the cluster may already have applied it
   * and counted a new attempt. In that case this replica needs the response, so that it can hand
   * the tick over to another replica.
   *
   * @param witnessKey a key that the transaction reads as its last operation. The result of that
   *   read shows which replica's write succeeded, even if the client has repeated the request after
   *   a lost response
   */
  async #commit(lease: Lease, state: JobState, step: Step, writes: Operations, witnessKey: string) {
    const { context, keys } = this;
    const { tick } = step;
    const unchanged = [isModifiedAt(keys.cursor, state.cursor?.modRevision)];
    if (tick !== undefined) {
      unchanged.push(isModifiedAt(tickKey(keys.ticks, tick), state.ticks.get(tick)?.modRevision));
    }
    const { time, lastTick } = step.cursor;
    const value = JSON.stringify({ time, lastTick, clusterId: state.clusterId });
    const { succeeded, responses } = await runUntil(context, [lease.signal], (operation) =>
      operation.repeatableTxn({
        compare: unchanged,
        success: [opPut(keys.cursor, value), ...writes, opGet(witnessKey)],
        failure: [opGet(witnessKey)],
      }),
    );
    return { succeeded, witness: rangeResult(responses.at(-1))[0] };
  }
}

/**
 * An attempt to run a tick on this replica. By the time this object is created, the cluster has
 * counted the attempt and stored its run key.
 */
class Attempt {
  /** Resolves when the work has ended or was abandoned. */
  readonly ended: Promise<Error | null>;
  /**
   * Resolves when the cluster has stored the result of the attempt. The promise also resolves if
   * the attempt has failed and the cluster refuses to record the failure, because that write is not
   * retried.
   */
  readonly recorded: Promise<void>;
  readonly #runKey: string;
  readonly #tickKey: string;
  readonly #control = new WorkControl();
  /**
   * If the job is closed while the work is running, this field holds the promise of the handover
   * write. That write hands the tick over to another replica, and subtracts this attempt from the
   * tick's attempt count.
   */
  #handover: Promise<void> | undefined;

  constructor(
    private readonly job: JobRunner,
    private readonly lease: Lease,
    readonly tick: number,
    private readonly attempt: number,
    private readonly handovers: number,
    readonly token: number,
  ) {
    this.#runKey = tickKey(job.keys.runs, tick);
    this.#tickKey = tickKey(job.keys.ticks, tick);
    this.ended = this.#work();
    this.recorded = this.ended.then((error) => this.#record(error));
  }

  onKeyDeleted(): void {
    this.#control.lose(leaseLost(`key ${this.#runKey} was deleted`));
  }

  /** Runs the work. Returns the error that the work threw, or null if it succeeded. */
  async #work(): Promise<Error | null> {
    const { job, lease, attempt, handovers, token } = this;
    const { context, name, work, closed } = job;
    const { timeoutMs } = job.policy;
    const control = this.#control;
    const tick = toDate(this.tick);
    const cleanUps = [
      // Register the tick with the coordinator. If the work is still running after `closeGraceMs`,
      // the coordinator can then name this tick in its warning.
      context.closing.waitFor(tickKey(`${name}/`, this.tick), lease.signal),
      onAbort(lease.signal, () => control.lose(lease.signal.reason)),
      onAbort(closed, () => {
        control.abort(closed.reason);
        // An attempt that `close()` interrupts does not count toward `maxAttempts`. Write the
        // reduced count at once, because the process may be killed before the work stops.
        if (control.lost.aborted || handovers >= MAX_FREE_HANDOVERS) return;
        this.#handover = this.#writeOnce(this.#update(attempt - 1, handovers + 1));
      }),
      setTimer(context, timeoutMs, () =>
        control.lose(timedOut(`the attempt did not end within timeoutMs (${timeoutMs} ms)`)),
      ),
    ];
    try {
      const run = createClaim(lease, control, { key: this.#runKey, token, tick, attempt });
      run.signal.throwIfAborted();
      await supervise(context, { job: name, tick }, control, () => work(run));
      return null;
    } catch (thrown) {
      const error = asError(isAbort(thrown, control.stop) ? control.stop.reason : thrown);
      if (error !== closed.reason) job.onFailure(error, tick, attempt);
      return error;
    } finally {
      for (const cleanUp of cleanUps) cleanUp();
    }
  }

  async #record(error: Error | null): Promise<void> {
    const { job, token } = this;
    const release = opTxn(ifCreatedAt(this.#runKey, token, opDelete(this.#runKey)));
    await this.#handover;
    if (error === null) {
      // Record success even if the claim was lost. If the work blocks the event loop for too long,
      // every replica that runs it loses its lease. Ignoring such a success would make one replica
      // after another repeat the tick.
      const failedKey = tickKey(job.keys.failed, this.tick);
      const success = [opDelete(this.#tickKey), opDelete(failedKey), release];
      // Keep the run key and retry until the success is recorded. Otherwise the tick would run
      // again.
      return job.repeatUntilDone(job.context.signal, () => this.#write({ success }));
    }
    const update = this.#update(this.attempt, this.handovers, shortText(error.message));
    return this.#writeOnce({ success: this.#handover ? [release] : [opTxn(update), release] });
  }

  /**
   * Returns a transaction that updates the tick's record. The transaction does nothing if the
   * record has been deleted, either because the tick is done or because an operator removed it.
   */
  #update(attempts: number, handovers: number, error?: string): Txn {
    const isHandedOver = handovers > this.handovers;
    const record = { attempts, handovers, isHandedOver, writer: this.lease.id, error };
    return {
      compare: [
        isCreatedAt(this.#runKey, this.token),
        compare(this.#tickKey, 'createRevision', '>', 0),
      ],
      success: [putRecord(this.job.keys.ticks, this.tick, record)],
    };
  }

  /** Sends a write. If the cluster is unavailable, it retries until the coordinator is closed. */
  async #write(txn: Txn): Promise<void> {
    await runUntil(this.job.context, [], (operation) => operation.repeatableTxn(txn));
  }

  /** Like `#write`, but a refused write is reported and not retried. Never rejects. */
  #writeOnce(txn: Txn): Promise<void> {
    return this.#write(txn).catch((thrown: unknown) => {
      if (!this.job.context.signal.aborted) this.job.onFailure(asError(thrown));
    });
  }
}

function gaveUp(what: string, why: string): CoordinationError {
  const message = `gave up ${what} (${why}): call retry(tick) to run a tick again`;
  return new CoordinationError('COORDINATION_GAVE_UP', message);
}
