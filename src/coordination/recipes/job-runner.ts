import { kvsOf, opDelete, opGet, opPut } from '../../client/messages.js';
import type { KeyValue } from '../../client/types.js';
import { backoffMs } from '../../lib/backoff.js';
import { onAbort } from '../../lib/on-abort.js';
import { dateOf } from '../../lib/this-process.js';
import { type Operation, run } from '../context.js';
import { CoordinationError, hasCode } from '../errors.js';
import type { Lease } from '../lease.js';
import { isCreatedAt, prefixRange } from '../values.js';
import { labelOf, type Operations } from './holder.js';
import {
  agreedTime,
  clockDueAt,
  MAX_FAILED_TICKS,
  nextStep,
  nextTick,
  type Policy,
  readingsByHost,
  restoreStep,
  type Step,
} from './job-policy.js';
import { Attempt, type RunSettings } from './job-run.js';
import { deleteAll, type JobState, predatesRestore, putRecord, tickKey } from './job-state.js';
import { untilEvent } from './watch.js';
import { runWhileLeased } from './work.js';

/** A host that finds itself alone waits this long for others, before it trusts its own clock. */
const ALONE_MS = 3_000;
const MAX_BACKOFF_MS = 10 * 60_000;
/** The extra backoff of the replica whose attempt failed, because it may be the cause. */
const SAME_REPLICA_PAUSE_MS = 500;
/** The wall clock can jump, so a replica reads it at least this often. */
const MAX_SLEEP_MS = 60_000;
/** A tick that has not begun after this time causes a warning. */
const LATE_MS = 10_000;
const LATE_WARNING_INTERVAL_MS = 60_000;
const NO_RESULT = 'its process has ended or has lost its lease';
const RESTORED = 'the cluster was restored or repaired, so the tick may have run already';

export interface JobSettings extends RunSettings, Policy {
  readonly backoffMs: number;
  /** Calls `onError` of the application. */
  readonly notify: (error: Error, tick: Date) => void;
}

/** Ticks that are given up together. */
interface FailedTicks {
  readonly ticks: readonly number[];
  /** Describes the ticks in the error message. */
  readonly what: string;
  readonly error: string;
  /** The operations that delete the active keys of these ticks. */
  readonly deletions: Operations;
}

/** The loop of a replica: reads the keys of the job, and takes the step that the policy chooses. */
export class JobRunner {
  /** Includes attempts that began under earlier leases, until their results are recorded. */
  readonly #attempts = new Set<Attempt>();
  /** When the backoff of each tick ends, on the monotonic clock. Keyed by its record's revision. */
  #pauses = new Map<number, number>();
  /** The cursor at the last read. Only a restore moves it back. */
  #lastCursor: JobState['cursor'];
  #quietUntil = -Infinity;
  /** When the wait for other hosts ends. Undefined if there are others. */
  #aloneUntil: number | undefined;
  /**
   * When this replica saw a restore while it waited for other hosts. Ticks after this time cannot
   * have run before the restore.
   */
  #restoreSeenAt: number | undefined;
  /** Ends the wait of the current round. */
  #woken = new AbortController();
  /** When `job()` was called, on the monotonic clock. Undefined once the job has had a cursor. */
  #newSince: number | undefined;

  constructor(private readonly settings: JobSettings) {
    this.#newSince = settings.context.clock.now();
  }

  /** Runs ticks until the lease is lost, or until the job is closed and its attempts have ended. */
  async takePart(lease: Lease): Promise<void> {
    const { context, keys, closed, onFailure } = this.settings;
    this.#aloneUntil = undefined;
    this.#restoreSeenAt = undefined;
    // A reading that this replica no longer renews would hold back the agreed time.
    const withdrawClock = async ({ repeatable }: Operation): Promise<void> => {
      await context.client.del(keys.clocks + lease.id, {}, repeatable);
    };
    await runWhileLeased(context, lease, [closed], onFailure, async (operation) => {
      try {
        for (;;) await this.#round(operation, lease);
      } catch (thrown) {
        // Withdraw the reading only if the schedule is faulty. A refusal by the cluster affects all
        // hosts, and if they all withdrew, the first one to return would trust its own clock.
        if (hasCode(thrown, 'COORDINATION_BAD_ARGUMENT')) await withdrawClock(operation);
        throw thrown;
      }
    });
    if (this.#attempts.size > 0) void runWhileLeased(context, lease, [], onFailure, withdrawClock);
    await Promise.race([
      Promise.all([...this.#attempts].map((attempt) => attempt.recorded)),
      new Promise<void>((resolve) => onAbort(lease.signal, resolve)),
      // Limits the wait for a cluster that refuses a result.
      this.untilEnded().then(() => context.clock.sleep(lease.ttlMs, lease.signal)),
    ]);
    // If the lease was lost, revoke it only after the work has ended, so that other replicas keep
    // waiting. This replica does not have to wait for that.
    if (lease.signal.aborted) void this.untilEnded().then(() => lease.close());
    else await lease.close();
  }

  /** Resolves when all work has ended or was abandoned. */
  async untilEnded(): Promise<void> {
    await Promise.all([...this.#attempts].map(({ ended }) => ended));
  }

  async #round(operation: Operation, lease: Lease): Promise<void> {
    const { context, keys, schedule } = this.settings;
    const { client, clock, process } = context;
    this.#woken = new AbortController();
    const state = await keys.readState(context, operation);
    if (state.cursor !== undefined) this.#newSince = undefined;
    if (await this.#reconcileAttempts(operation, lease, state)) return;

    const now = process.unixMs();
    const publishInMs = clockDueAt(schedule, state, lease.id, now) - now;
    if (publishInMs <= 0) {
      // A new job starts at the time of its first readings. They report when `job()` was called,
      // because a tick can pass before the cluster answers.
      const ageMs = this.#newSince === undefined ? 0 : Math.ceil(clock.now() - this.#newSince);
      const time = now - ageMs;
      const stamp = JSON.stringify({ time, clusterId: state.clusterId, host: process.host });
      const options = { lease: lease.leaseId };
      await client.put(keys.clocks + lease.id, stamp, options, operation.repeatable);
      return;
    }

    this.#updatePauses(state, lease);
    if (readingsByHost(state).length > 1) this.#aloneUntil = undefined;
    else this.#aloneUntil ??= clock.now() + ALONE_MS;
    const waitsUntil = this.#aloneUntil ?? -Infinity;
    const decidedAt = clock.now();
    // This host's clock dates a restore only if there are no other hosts.
    const isAloneAfterRestore = this.#aloneUntil !== undefined && this.#isRestored(state, now);
    this.#restoreSeenAt = isAloneAfterRestore ? (this.#restoreSeenAt ?? now) : undefined;
    const time = decidedAt < waitsUntil ? undefined : agreedTime(state, now);
    const step = time === undefined ? null : this.#chooseStep(state, time, now);
    if (step !== null) return this.#takeStep(operation, lease, state, step);
    const timers = [waitsUntil, ...this.#pauses.values()].filter((at) => at > decidedAt);
    const waitMs = Math.min(publishInMs, MAX_SLEEP_MS, ...timers.map((at) => at - decidedAt));
    await this.#untilChanged(operation, state, waitMs);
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
    const isLeftOver = (kv: KeyValue): boolean =>
      kv.lease === lease.leaseId && !attempts.some(({ token }) => token === kv.createRevision);
    const kv = [...runs.values()].find(isLeftOver);
    if (kv === undefined) return false;
    const txn = { compare: [isCreatedAt(kv.key, kv.createRevision)], success: [opDelete(kv.key)] };
    await this.settings.context.client.txn(txn, operation.repeatable);
    return true;
  }

  /**
   * Updates the backoffs. A tick's backoff begins when this replica sees that it is not running.
   */
  #updatePauses({ ticks, runs }: JobState, lease: Lease): void {
    const { context, backoffMs: firstMs } = this.settings;
    const backoff = { firstMs, maxMs: Math.max(firstMs, MAX_BACKOFF_MS) };
    const before = this.#pauses;
    this.#pauses = new Map();
    for (const [tick, { attempts, writer, modRevision }] of ticks) {
      if (runs.has(tick) || attempts === 0) continue;
      const pauseMs = backoffMs(backoff, attempts - 1);
      const extraMs = writer === lease.id ? SAME_REPLICA_PAUSE_MS : 0;
      const end = before.get(modRevision) ?? context.clock.now() + pauseMs + extraMs;
      this.#pauses.set(modRevision, end);
    }
  }

  /** The latest time that this replica has seen in the cursor. */
  #reached({ createRevision, time }: NonNullable<JobState['cursor']>): number {
    const last = this.#lastCursor;
    return last?.createRevision === createRevision ? Math.max(last.time, time) : time;
  }

  #isRestored(state: JobState, now: number): boolean {
    const { cursor } = state;
    if (cursor === undefined) return false;
    return cursor.time < this.#reached(cursor) || predatesRestore(cursor, state, now);
  }

  #chooseStep(state: JobState, time: number, now: number): Step | null {
    const { settings } = this;
    const { cursor, ticks } = state;
    if (cursor !== undefined && this.#isRestored(state, Math.max(now, time))) {
      const restoredAt = Math.min(time, this.#restoreSeenAt ?? time);
      return restoreStep(settings, state, cursor, Math.max(restoredAt, this.#reached(cursor)));
    }
    this.#lastCursor = cursor;
    this.#warnIfLate(state, time, now);
    const isPausing = (tick: number): boolean => {
      const end = this.#pauses.get(ticks.get(tick)?.modRevision ?? 0) ?? -Infinity;
      return settings.context.clock.now() < end;
    };
    const step = nextStep(settings, state, time, isPausing);
    if (step?.kind !== 'begin') return step;
    // Work from an earlier lease may still be stopping, or its result may still be in flight.
    const attempts = [...this.#attempts];
    const isBusy = attempts.length >= settings.concurrency;
    return isBusy || attempts.some(({ tick }) => tick === step.tick) ? null : step;
  }

  #warnIfLate({ cursor, ticks }: JobState, time: number, now: number): void {
    const { context, name, schedule, overlap } = this.settings;
    if (cursor === undefined || context.clock.now() < this.#quietUntil) return;
    const tick = nextTick(schedule, cursor);
    const isLate = now - tick >= LATE_MS && (overlap === 'queue' || ticks.size === 0);
    const fields = { job: name, agreedTime: dateOf(time) };
    if (isLate) {
      const late = { ...fields, tick: dateOf(tick), waitsFor: [...ticks.keys()].map(dateOf) };
      context.logger.warn(late, 'a job is behind its schedule');
    } else if (cursor.time - now >= LATE_MS) {
      const ahead = { ...fields, cursor: dateOf(cursor.time) };
      context.logger.warn(ahead, 'a job is ahead of the clock of this replica');
    } else {
      return;
    }
    this.#quietUntil = context.clock.now() + LATE_WARNING_INTERVAL_MS;
  }

  async #takeStep(operation: Operation, lease: Lease, state: JobState, step: Step): Promise<void> {
    const { context, keys, name, notify } = this.settings;
    if (step.kind === 'begin') {
      await this.#begin(lease, state, step);
    } else if (step.kind === 'giveUp') {
      await this.#giveUp(operation, lease, state, step, {
        ticks: [step.tick],
        what: `tick ${dateOf(step.tick).toISOString()} after ${step.record.attempts} attempts`,
        error: step.record.error ?? NO_RESULT,
        deletions: [opDelete(tickKey(keys.ticks, step.tick))],
      });
    } else if (step.kind === 'restore') {
      const range = describeRange(step.ticks[0] ?? step.cursor.time, step.cursor.time);
      const limit = `, of which status() lists only the first ${MAX_FAILED_TICKS}`;
      await this.#giveUp(operation, lease, state, step, {
        ticks: step.ticks,
        what: step.ticks.length < MAX_FAILED_TICKS ? range : range + limit,
        error: RESTORED,
        deletions: [deleteAll(keys.ticks), deleteAll(keys.runs)],
      });
    } else {
      const { succeeded } = await this.#commit(lease, state, step, [], keys.cursor);
      if (!succeeded || step.kind !== 'skip') return;
      const fields = { job: name, from: dateOf(step.first), to: dateOf(step.cursor.time) };
      context.logger.error(fields, 'skipped ticks that are older than catchUpWindowMs');
      const what = describeRange(step.first, step.cursor.time);
      notify(gaveUp(what, 'they are older than catchUpWindowMs'), fields.from);
    }
  }

  async #begin(lease: Lease, state: JobState, step: Step & { kind: 'begin' }): Promise<void> {
    const { context, keys, name } = this.settings;
    const runKey = tickKey(keys.runs, step.tick);
    const { attempts = 0, handovers = 0, isHandedOver, error } = state.ticks.get(step.tick) ?? {};
    const writes = [
      putRecord(keys.ticks, step.tick, { attempts: step.attempt, handovers, writer: lease.id }),
      opPut(runKey, labelOf(context), { lease: lease.leaseId }),
    ];
    const { witness } = await this.#commit(lease, state, step, writes, runKey);
    if (witness?.lease !== lease.leaseId) return;
    if (attempts > 0 && error === undefined && isHandedOver !== true) {
      const fields = { job: name, tick: dateOf(step.tick), attempt: attempts, reason: NO_RESULT };
      context.logger.warn(fields, 'an attempt of a tick has reported no result');
    }
    const token = witness.createRevision;
    const attempt = new Attempt(this.settings, lease, step.tick, step.attempt, handovers, token);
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
    step: Step,
    { ticks, what, error, deletions }: FailedTicks,
  ): Promise<void> {
    const { context, keys, name, notify } = this.settings;
    const puts = ticks.map((tick) => {
      const attempts = state.ticks.get(tick)?.attempts ?? 0;
      return putRecord(keys.failed, tick, { attempts, writer: lease.id, error });
    });
    const [first] = ticks;
    const key = first === undefined ? keys.cursor : tickKey(keys.failed, first);
    const { witness } = await this.#commit(lease, state, step, [...puts, ...deletions], key);
    const isOwn =
      witness && witness.modRevision > state.revision && witness.value.includes(lease.id);
    if (first === undefined || isOwn !== true) return;

    const fields = { job: name, tick: dateOf(first), err: gaveUp(what, error) };
    context.logger.error(fields, 'gave up a tick');
    notify(fields.err, fields.tick);

    const oldestKept = [...(await keys.readFailed(context, operation)).keys()].at(
      -MAX_FAILED_TICKS,
    );
    if (oldestKept === undefined) return;
    const rangeEnd = tickKey(keys.failed, oldestKept);
    await context.client.del(keys.failed, { rangeEnd }, operation.repeatable);
  }

  /**
   * Writes a step, unless another replica was faster. Closing the job does not interrupt this,
   * because an attempt that was counted must be handed over.
   *
   * @param witnessKey a key that the transaction reads last. It shows which replica won, even if
   *   the client has repeated the request after a lost response
   */
  async #commit(lease: Lease, state: JobState, step: Step, writes: Operations, witnessKey: string) {
    const { context, keys } = this.settings;
    const txn = {
      compare: keys.isCurrent(state, 'tick' in step ? step.tick : undefined),
      success: [keys.putCursor(state, step.cursor), ...writes, opGet(witnessKey)],
      failure: [opGet(witnessKey)],
    };
    const send = ({ repeatable }: Operation) => context.client.txn(txn, repeatable);
    const { succeeded, responses } = await run(
      context,
      { timeoutMs: Infinity },
      send,
      lease.signal,
    );
    return { succeeded, witness: kvsOf(responses.at(-1))[0] };
  }

  /** Waits until a key changes or an attempt ends, at most for `waitMs`. */
  async #untilChanged({ signal }: Operation, state: JobState, waitMs: number): Promise<void> {
    const { context, keys } = this.settings;
    const woken = this.#woken;
    void context.clock.sleep(waitMs, woken.signal).then(() => woken.abort(null));
    const event = (operation: Operation) =>
      untilEvent(context, operation, prefixRange(keys.active), {
        startRevision: state.revision + 1,
      });
    try {
      await run(context, { signal }, event, woken.signal);
    } catch (thrown) {
      if (thrown !== woken.signal.reason) throw thrown;
    } finally {
      woken.abort(null);
    }
  }
}

function describeRange(from: number, to: number): string {
  return `the ticks from ${dateOf(from).toISOString()} to ${dateOf(to).toISOString()}`;
}

function gaveUp(what: string, why: string): CoordinationError {
  const message = `gave up ${what} (${why}): call retry(tick) to run a tick again`;
  return new CoordinationError('COORDINATION_GAVE_UP', message);
}
