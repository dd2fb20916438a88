import { hasReason } from '../../client/errors.js';
import { opDelete, opGet, opPut, rangeResult } from '../../client/messages.js';
import type { Txn } from '../../client/types.js';
import { backoffMs } from '../../lib/backoff.js';
import { formatPaddedId } from '../../lib/ids.js';
import { toDate } from '../../lib/this-process.js';
import { type Context, type Operation, runUntil } from '../context.js';
import { CoordinationError, timedOut } from '../errors.js';
import { Lease } from '../lease.js';
import { isModifiedAt, type Operations, prefixRange } from '../values.js';
import { createLabel } from './holder.js';
import { Attempt, type JobRun } from './job-attempt.js';
import {
  describeRange,
  failuresOf,
  handoversOf,
  MAX_FAILED_TICKS,
  MAX_SKEW_MS,
  nextStep,
  overdueAt,
  type Policy,
  restoreStep,
  skipTo,
  type Step,
  type Wait,
} from './job-policy.js';
import {
  type Cursor,
  deleteAll,
  formatTime,
  type JobKeys,
  jobKeys,
  type JobState,
  NO_RESULT,
  predatesRestore,
  putFailure,
  putRecord,
  readFailed,
  readState,
  type Stored,
  tickKey,
} from './job-state.js';
import { untilEvent, untilEventWithin } from './watch.js';
import { callBack, Participant } from './work.js';

const MAX_BACKOFF_MS = 10 * 60_000;
/**
 * After a failed attempt, the replica that ran it adds this delay to its backoff. That lets another
 * replica retry first, in case the failure is specific to one replica.
 */
const SAME_REPLICA_BACKOFF_MS = 500;
/** The wall clock can jump, so a replica reads it at least this often. */
const MAX_SLEEP_MS = 60_000;
const WARNING_INTERVAL_MS = 60_000;
/** How long a replica searches the history for the reason why the job's keys are gone. */
const REMOVAL_LOOKUP_MS = 2_000;

/**
 * Runs a job on one replica. In a loop, it reads the keys of the job and takes the step that the
 * policy chooses. Between ticks it has a watch and a timer, and sends no requests.
 */
export class JobRunner extends Participant {
  readonly keys: JobKeys;
  /** The attempts on this replica that have no recorded result yet. */
  readonly #attempts = new Set<Attempt>();
  /** The clock reading (ms) until which each kind of warning is suppressed. */
  readonly #quietUntil = new Map<string, number>();
  /**
   * The time on the monotonic clock at which the backoff of each tick ends. The map is keyed by the
   * mod revision of the tick's record.
   */
  #backoffEnds = new Map<number, number>();
  /** The wall-clock time (ms) of the last report of an overdue tick. */
  #overdueReportedAt = -Infinity;
  #lastRevision = 0;
  #lastLease: string | undefined;
  /**
   * The cursor as it was last read. If the cursor moves backward between two reads, the cluster has
   * been restored from a backup.
   */
  #lastCursor: JobState['cursor'];
  /** The clock reading (ms) at which this replica last saw the cursor move. */
  #movedAt = 0;
  /** Aborting this controller wakes the loop if it is waiting for a change. */
  #woken = new AbortController();
  /**
   * The clock reading (ms) at which `job()` was called. A new job or a new schedule starts at that
   * time. It becomes undefined once the cursor has been written with this replica's schedule.
   */
  #newSince: number | undefined;

  constructor(
    context: Context,
    readonly localName: string,
    readonly work: (run: JobRun) => unknown,
    readonly policy: Policy,
  ) {
    super(context, 'job', localName);
    this.keys = jobKeys(localName);
    this.#newSince = context.clock.now();
    this.repeat((operation) => this.#round(operation));
  }

  onFailure(err: Error, tick?: Date, attempt?: number): void {
    const message = tick ? 'an attempt to run a tick has failed' : 'a job cannot continue for now';
    this.context.logger.warn({ job: this.name, tick, attempt, err }, message);
    this.#notify(err, tick);
  }

  #notify(error: Error, tick?: Date): void {
    callBack(this.context, { job: this.name }, () => this.policy.onError?.(error, tick));
  }

  /** Logs a warning, and passes `fields.err` to `onError`, unless this has just been done. */
  #warn(fields: Record<string, unknown> & { err?: Error }, message: string): void {
    const { clock, logger } = this.context;
    if (clock.now() < (this.#quietUntil.get(message) ?? -Infinity)) return;
    this.#quietUntil.set(message, clock.now() + WARNING_INTERVAL_MS);
    // These errors describe the cluster, so a stack trace would not help.
    const { err, ...others } = fields;
    logger.warn({ job: this.name, ...others, reason: err?.message }, message);
    if (err) this.#notify(err);
  }

  /** Takes one step, or waits until a key changes, an attempt ends, or the next step is due. */
  async #round(operation: Operation): Promise<void> {
    const woken = (this.#woken = new AbortController());
    const idle = await operation.inTurn(this.context.jobSteps, async () => {
      const state = await readState(operation, this.keys);
      await this.#stopWhatIsGone(operation, state);
      operation.signal.throwIfAborted();
      const step = this.#chooseStep(state);
      if (step.kind === 'wait') return { until: step.until, revision: state.revision };
      await this.#takeStep(operation, state, step);
      return null;
    });
    if (idle === null) return;
    const wake = () => woken.abort(null);
    void this.#sleepUntil(idle.until, woken.signal).then(wake);
    const filter = { ...prefixRange(this.keys.active), wake: woken.signal };
    await untilEvent(operation, idle.revision + 1, filter).finally(wake);
  }

  /** Also resolves if the wall clock has been set back. */
  async #sleepUntil(time: number, signal: AbortSignal): Promise<void> {
    const { clock, process } = this.context;
    let now = process.unixMs();
    while (now < time && !signal.aborted) {
      const wakeAt = Math.min(time, now + MAX_SLEEP_MS);
      await clock.sleep(Math.ceil(wakeAt - now), signal);
      now = process.unixMs();
      if (now < wakeAt - MAX_SKEW_MS) return;
    }
  }

  /** Stops the attempts whose run keys are gone, and closes the job if it was removed. */
  async #stopWhatIsGone(operation: Operation, state: JobState): Promise<void> {
    const { keys } = this;
    for (const attempt of this.#attempts) {
      attempt.checkKey(state.runs.get(attempt.tick));
    }
    if (state.cursor !== undefined || this.#lastCursor?.clusterId !== state.clusterId) return;
    // A restore or a mistake can also delete the keys, and the job must then continue.
    if (
      await untilEventWithin(operation, REMOVAL_LOOKUP_MS, this.#lastRevision + 1, keys.removed)
    ) {
      this.#warn({}, 'a job has stopped, because another replica has removed it');
      void this.close();
    }
  }

  #chooseStep(state: JobState): Step | Wait {
    const { policy } = this;
    const { clock, process } = this.context;
    const { cursor } = state;
    const now = process.unixMs();
    const toWallTime = (reading: number) => now + Math.round(reading - clock.now());
    const startedAt = toWallTime(this.#newSince ?? clock.now());
    this.#lastRevision = state.revision;
    if (cursor === undefined) {
      if (this.#lastCursor) this.#warn({}, 'the keys of a job are gone, so it starts anew');
      return { kind: 'checkpoint', cursor: skipTo({ time: -1, lastTick: startedAt }, startedAt) };
    }
    const last = this.#lastCursor;
    const reached = last?.createRevision === cursor.createRevision ? last.time : cursor.time;
    if (cursor.time < reached || predatesRestore(cursor, state, now)) {
      return restoreStep(policy, state, cursor, reached, now);
    }
    if (cursor.time !== last?.time) this.#movedAt = clock.now();
    this.#lastCursor = cursor;
    if (this.#newSince !== undefined && policy.ticks.differFrom(cursor)) {
      return { kind: 'reschedule', cursor: skipTo(cursor, startedAt) };
    }
    this.#newSince = undefined;
    this.#reportDisagreements(cursor, now);
    this.#updateBackoffs(state);
    const step = nextStep(policy, state, cursor, {
      now,
      movedAt: toWallTime(this.#movedAt),
      running: [...this.#attempts].map(({ tick }) => tick),
      retryAt: (revision) => toWallTime(this.#backoffEnds.get(revision) ?? -Infinity),
    });
    if (step.kind !== 'wait' || !step.isBlocked) return step;
    return { ...step, until: Math.min(step.until, this.#reportOverdue(cursor, now)) };
  }

  /**
   * Reports that an attempt of this replica keeps a tick from beginning, at most once per tick and
   * WARNING_INTERVAL_MS. Returns the time of the next report.
   */
  #reportOverdue(cursor: Cursor, now: number): number {
    const { policy, context, name } = this;
    const [oldest] = this.#attempts;
    if (oldest === undefined) return Infinity;
    const { startedAt, fields } = oldest;
    const nextReportAt = () => {
      const reportedAt = Math.min(this.#overdueReportedAt, now);
      const since = Math.max(startedAt.getTime(), cursor.time, reportedAt);
      return Math.max(overdueAt(policy, since), reportedAt + WARNING_INTERVAL_MS);
    };
    if (now >= nextReportAt()) {
      this.#overdueReportedAt = now;
      const err = timedOut(
        `tick ${formatTime(policy.ticks.next(cursor))} is overdue, because tick ` +
          `${formatTime(oldest.tick)} has been running since ${startedAt.toISOString()}: ` +
          'if the work hangs, kill this process, and set maxRunMs',
      );
      const { tick, attempt } = fields;
      context.logger.warn({ job: name, tick, attempt, err }, 'a running tick delays the next one');
      this.#notify(err, tick);
    }
    return nextReportAt();
  }

  #reportDisagreements(cursor: Stored<Cursor>, now: number): void {
    const { ticks } = this.policy;
    const { host = 'another host', time, upcoming = [] } = cursor;
    const report = (message: string, details: string) =>
      this.#warn({ err: new CoordinationError('COORDINATION_CONFLICT', details) }, message);
    if (ticks.differFrom(cursor)) {
      const list = (times: readonly number[]) => times.map(formatTime).join(', ') || 'none';
      report(
        'the replicas of a job have different schedules',
        `the next ticks are ${list(ticks.upcoming(cursor))} in this process, ` +
          `but ${list(upcoming)} in another one on ${host}: ` +
          'both schedules run until all replicas have the same schedule and time zone',
      );
    }
    if (time - now >= MAX_SKEW_MS && cursor.nextInGap === undefined) {
      report(
        "a job's recorded progress is ahead of the local clock",
        `the clock on ${host} has reached ${formatTime(time)}, but the local clock shows ` +
          `${formatTime(now)}: synchronize the clocks`,
      );
    }
  }

  /**
   * Updates the backoffs. A tick's backoff begins when this replica first sees that the tick is no
   * longer running.
   */
  #updateBackoffs({ ticks, runs }: JobState): void {
    const firstMs = this.policy.backoffMs;
    const backoff = { firstMs, maxMs: Math.max(firstMs, MAX_BACKOFF_MS) };
    const before = this.#backoffEnds;
    this.#backoffEnds = new Map();
    for (const [tick, record] of ticks) {
      const { attempts, isHandedOver, writer, modRevision } = record;
      if (runs.has(tick) || attempts === 0 || isHandedOver) continue;
      const waitMs = backoffMs(backoff, failuresOf(this.policy, record) - 1);
      const extraMs = writer === this.#lastLease ? SAME_REPLICA_BACKOFF_MS : 0;
      const end = before.get(modRevision) ?? this.context.clock.now() + waitMs + extraMs;
      this.#backoffEnds.set(modRevision, end);
    }
  }

  async #takeStep(operation: Operation, state: JobState, step: Step): Promise<void> {
    if (step.kind === 'begin') return this.#begin(operation, state, step);
    if (step.kind === 'giveUp') return this.#giveUp(operation, state, step);
    const txn = this.#transaction(state, step, [], this.keys.cursor);
    if (!(await operation.repeatableTxn(txn)).succeeded) return;
    this.#newSince = undefined;
    const { time } = step.cursor;
    if (step.kind === 'skip') this.#reportSkipped(step.first, time, 'catchUpWindowMs');
    if (step.kind !== 'reschedule') return;
    this.#warn({ from: toDate(time) }, 'a job has a new schedule');
    const isStillWanted = (tick: number) => tick <= time && this.policy.ticks.includes(tick);
    const missed = state.cursor?.upcoming?.find(isStillWanted);
    if (missed !== undefined) this.#reportSkipped(missed, time, 'the new schedule');
  }

  #reportSkipped(first: number, last: number, limit: string): void {
    const fields = { job: this.name, from: toDate(first), to: toDate(last) };
    this.context.logger.error(fields, `skipped ticks that are older than ${limit}`);
    this.#notify(gaveUp(describeRange(first, last), `they are older than ${limit}`), fields.from);
  }

  async #begin(
    operation: Operation,
    state: JobState,
    step: Step & { kind: 'begin' },
  ): Promise<void> {
    const { context, keys, name, policy } = this;
    const lease = await Lease.reuse(operation, policy.ttlMs, this.localName);
    const tick = toDate(step.tick);
    const key = tickKey(keys.runs, step.tick);
    const record = state.ticks.get(step.tick);
    const { attempts = 0, isHandedOver, error } = record ?? {};
    const earlierHandovers = handoversOf(record ?? {});
    const hasCrashed = attempts > 0 && error === undefined && !isHandedOver;
    const writes = [
      putRecord(keys.ticks, step.tick, {
        attempts: attempts + 1,
        earlierHandovers,
        writer: lease.id,
      }),
      opPut(key, createLabel(context), { lease: lease.leaseId }),
      ...(hasCrashed ? [this.#putFailure(state, step.tick, NO_RESULT)] : []),
    ];
    // Closing does not interrupt the write, because the cluster may have counted the attempt.
    context.closing.waitFor({ name: tickKey(`${name}/`, step.tick), isFinite: true }, lease.signal);
    const txn = this.#transaction(state, step, writes, key);
    const response = await runUntil(context, [lease.signal], (own) => lease.attach(own, txn)).catch(
      (thrown: unknown) => {
        const isLost = lease.signal.aborted || hasReason(thrown, 'LEASE_NOT_FOUND');
        void lease.close();
        if (!isLost) throw thrown;
      },
    );
    const [run] = rangeResult(response?.responses.at(-1));
    if (run?.lease !== lease.leaseId) return lease.release(() => Promise.resolve(true));

    if (hasCrashed) {
      const fields = { job: name, tick, attempt: attempts, reason: NO_RESULT };
      context.logger.warn(fields, 'an attempt to run a tick has reported no result');
    }
    if (step.lateSince !== undefined) {
      const message =
        step.lateSince < step.tick
          ? 'a job skips missed ticks, and runs only the latest'
          : 'a job is behind its schedule';
      this.#warn({ dueSince: toDate(step.lateSince), tick }, message);
    }
    // A tick in the future was run by a replica with a wrong clock.
    const completed = state.lastSuccess?.tick;
    const isPlausible = Number(completed) < context.process.unixMs() + MAX_SKEW_MS;
    const claim = {
      key,
      token: run.createRevision,
      tick,
      lastCompletedTick: isPlausible ? completed : undefined,
      attempt: attempts + 1,
    };
    const attempt = new Attempt(this, lease, claim, earlierHandovers);
    this.#lastLease = lease.id;
    this.#attempts.add(attempt);
    void attempt.run().then(() => {
      this.#attempts.delete(attempt);
      this.#woken.abort(null);
    });
  }

  async #giveUp(
    operation: Operation,
    state: JobState,
    step: Step & { kind: 'giveUp' },
  ): Promise<void> {
    const { context, keys, name } = this;
    const { tick, ticks, what, error } = step;
    const writer = formatPaddedId(BigInt(context.random.below(2 ** 31)));
    const writes = ticks.map((failed) => {
      const attempts = state.ticks.get(failed)?.attempts ?? 0;
      return putRecord(keys.failed, failed, { attempts, writer, error });
    });
    if (tick === undefined) writes.push(deleteAll(keys.ticks), deleteAll(keys.runs));
    else writes.push(opDelete(tickKey(keys.ticks, tick)));
    const [first] = ticks;
    if (first !== undefined && error !== state.ticks.get(first)?.error) {
      writes.push(this.#putFailure(state, first, error));
    }
    const key = first === undefined ? keys.cursor : tickKey(keys.failed, first);
    const { responses } = await operation.repeatableTxn(
      this.#transaction(state, step, writes, key),
    );
    if (first === undefined || !rangeResult(responses.at(-1))[0]?.value.includes(writer)) return;

    const fields = { job: name, tick: toDate(first), err: gaveUp(what, error) };
    context.logger.error(fields, 'gave up a tick');
    this.#notify(fields.err, fields.tick);

    const oldestKept = [...(await readFailed(operation, keys)).keys()].at(-MAX_FAILED_TICKS);
    if (oldestKept === undefined) return;
    const rangeEnd = tickKey(keys.failed, oldestKept);
    await context.client.del(keys.failed, { rangeEnd }, operation.repeatable);
  }

  /** Records a failure that no attempt has reported itself. */
  #putFailure({ ticks }: JobState, tick: number, error: string) {
    const attempts = ticks.get(tick)?.attempts ?? 0;
    const endedAt = toDate(this.context.process.unixMs());
    return putFailure(this.keys, { tick: toDate(tick), attempts, endedAt, error });
  }

  /**
   * Returns a transaction that commits `writes` and the step's new cursor, unless another replica
   * has changed the cursor or the record of the step's tick since `state` was read.
   *
   * @param witnessKey a key that the transaction reads as its last operation. The result of that
   *   read shows which replica's write succeeded, even if the client has repeated the request after
   *   a lost response
   */
  #transaction(state: JobState, step: Step, writes: Operations, witnessKey: string): Txn {
    const { keys } = this;
    const { tick } = step;
    const unchanged = [isModifiedAt(keys.cursor, state.cursor?.modRevision)];
    if (tick !== undefined) {
      unchanged.push(isModifiedAt(tickKey(keys.ticks, tick), state.ticks.get(tick)?.modRevision));
    }
    const { time, lastTick, gaps, nextInGap } = step.cursor;
    const cursor: Cursor = {
      time,
      lastTick,
      gaps,
      nextInGap,
      upcoming: this.policy.ticks.upcoming(step.cursor),
      host: this.context.process.host,
      clusterId: state.clusterId,
    };
    return {
      compare: unchanged,
      success: [opPut(keys.cursor, JSON.stringify(cursor)), ...writes, opGet(witnessKey)],
      failure: [opGet(witnessKey)],
    };
  }
}

function gaveUp(what: string, why: string): CoordinationError {
  const message =
    `gave up ${what} (${why}): ` +
    'to run a tick again, call retry(tick) or use `raftkv job retry`';
  return new CoordinationError('COORDINATION_GAVE_UP', message);
}
