import { is, rule, type Rules } from '../../lib/options.js';
import { type Schedule, Ticks } from './job-schedule.js';
import {
  type Cursor,
  formatTime,
  type Gap,
  type JobState,
  NO_RESULT,
  type Position,
  type TickRecord,
} from './job-state.js';

/* This file decides what a replica of a job does next. All times are milliseconds since 1970. */

const DEFAULT_MAX_ATTEMPTS = 5;
/** Further handovers count as failures, because a tick can be what makes its process shut down. */
const MAX_FREE_HANDOVERS = 50;
const DEFAULT_BACKOFF_MS = 10_000;
/**
 * The smallest allowed value of `catchUpWindowMs`. With a shorter window, ticks could be skipped
 * while the cluster elects a leader.
 */
const MIN_CATCH_UP_WINDOW_MS = 10_000;
/**
 * The largest allowed value of `concurrency`. There is a limit because each replica reads the keys
 * of all running ticks after each change.
 */
const MAX_CONCURRENCY = 100;
/**
 * The cursor is written at least this often, even if no tick is due. Otherwise the writes of a busy
 * cluster could add up to what `predatesRestore` takes for a restore.
 */
const CHECKPOINT_MS = 6 * 60 * 60_000;
/** A greater difference between the clocks of two replicas is reported. */
export const MAX_SKEW_MS = 10_000;
/** A warning is logged if a tick could not begin within this time. */
const LATE_MS = 10_000;
const MAX_GAPS = 8;
/**
 * The maximum number of failed ticks that a job keeps. After a restore, the job may give up on this
 * many ticks at once, and their records must fit into one transaction.
 */
export const MAX_FAILED_TICKS = 100;
const RESTORED = 'the cluster was restored or repaired, so the tick may have run already';

/** The options of {@link Coordinator.job}. All replicas should use the same options. */
export interface JobOptions {
  /**
   * Decides what happens to ticks that become due while earlier ticks are still running, or while
   * no replica is up. With `latest`, only the newest of these ticks runs. With `all`, all of them
   * run, the oldest first. Default: `latest`.
   */
  readonly catchUp?: 'latest' | 'all' | undefined;
  /**
   * How many ticks can run at once, counted across all replicas. The maximum is 100. Default: 1.
   */
  readonly concurrency?: number | undefined;
  /**
   * The job gives up on a tick after this number of attempts. A crash counts. An attempt that
   * `close()` interrupts does not, except that with 1 a tick runs at most once. To give up earlier,
   * throw an {@link UnrecoverableError}. Default: 5.
   */
  readonly maxAttempts?: number | undefined;
  /**
   * The backoff after the first failed attempt, in milliseconds. It doubles with each further
   * failure, up to 10 minutes. If you set more than 10 minutes, the backoff stays at the value that
   * you set. Default: 10,000.
   */
  readonly backoffMs?: number | undefined;
  /**
   * How long one attempt can run, in milliseconds. After that time, its signal fires with
   * `COORDINATION_TIMEOUT`. Work that ignores the signal is abandoned, and can overlap with the
   * next attempt. Default: no limit.
   */
  readonly maxRunMs?: number | undefined;
  /**
   * A tick is skipped if it could not begin within this many milliseconds of its scheduled time.
   * The minimum is 10,000. Default: no limit.
   */
  readonly catchUpWindowMs?: number | undefined;
  /**
   * If a replica dies while it is running a tick, the other replicas consider the attempt failed
   * after this many milliseconds. Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
  /**
   * Receives the same errors as the coordinator's logger:
   * - the error of each attempt that fails on this replica;
   * - `COORDINATION_GAVE_UP` when the job gives up on ticks or skips them. Only one of the replicas
   *   receives this error;
   * - `COORDINATION_TIMEOUT` when an attempt on this replica makes a later tick overdue;
   * - `COORDINATION_CONFLICT` if the replicas have different schedules or clocks;
   * - errors of the schedule function, and errors of requests that the cluster refuses.
   *
   * `tick` is undefined if the error does not concern a particular tick.
   */
  readonly onError?: ((error: Error, tick: Date | undefined) => void) | undefined;
}

const atLeast = (least: number) =>
  rule(`a number, at least ${least}`, (value) => typeof value === 'number' && value >= least);

export const JOB: Rules<JobOptions> = {
  catchUp: is.oneOf('latest', 'all'),
  concurrency: rule(
    `a whole number from 1 to ${MAX_CONCURRENCY}`,
    (value) => is.integerFrom(1).accepts(value) && Number(value) <= MAX_CONCURRENCY,
  ),
  maxAttempts: is.integerFrom(1),
  backoffMs: is.positive,
  maxRunMs: atLeast(1),
  catchUpWindowMs: atLeast(MIN_CATCH_UP_WINDOW_MS),
  ttlMs: is.positive,
  onError: is.function,
};

/** Fills in the defaults. */
export function toPolicy(schedule: Schedule, options: JobOptions) {
  return {
    ...options,
    ticks: new Ticks(schedule),
    catchUp: options.catchUp ?? 'latest',
    concurrency: options.concurrency ?? 1,
    maxAttempts: options.maxAttempts ?? DEFAULT_MAX_ATTEMPTS,
    backoffMs: options.backoffMs ?? DEFAULT_BACKOFF_MS,
    maxRunMs: options.maxRunMs ?? Infinity,
    catchUpWindowMs: options.catchUpWindowMs ?? Infinity,
  };
}

export type Policy = Readonly<ReturnType<typeof toPolicy>>;

/** The next action for a job, and the position of the job's cursor after that action. */
export type Step = {
  readonly cursor: Position;
  /** The tick that the step applies to. It is set only if the step applies to a single tick. */
  readonly tick?: number;
} & (
  | { readonly kind: 'checkpoint' | 'reschedule' }
  | { readonly kind: 'skip'; readonly first: number }
  /** If the job is behind its schedule, `lateSince` is the oldest tick that was due. */
  | { readonly kind: 'begin'; readonly tick: number; readonly lateSince?: number | undefined }
  /**
   * Records `ticks` as failed, so that they are not attempted again. `what` is the phrase that
   * names these ticks in the error message. After a restore, the step's `tick` property is
   * undefined, and the step also removes the records of all ticks that have begun.
   */
  | {
      readonly kind: 'giveUp';
      readonly ticks: number[];
      readonly what: string;
      readonly error: string;
    }
);

/** There is nothing to do before `until`, unless a key of the job changes or an attempt ends. */
export interface Wait {
  readonly kind: 'wait';
  readonly until: number;
  /** Whether no new tick can begin until an earlier one has ended. */
  readonly isBlocked?: boolean;
}

/** What a replica knows besides the keys of the job. */
interface LocalView {
  readonly now: number;
  /** When the replica last saw the time of the cursor change. */
  readonly movedAt: number;
  /** The ticks of its own attempts. An attempt can outlive its run key, if it loses its lease. */
  readonly running: readonly number[];
  /** Returns the end of a tick's backoff, given the mod revision of the tick's record. */
  readonly retryAt: (recordRevision: number) => number;
}

export function describeRange(from: number, to: number): string {
  return `the ticks from ${formatTime(from)} to ${formatTime(to)}`;
}

/** Moves the job forward without running ticks, and remembers the gap for `stepInGap`. */
export function skipTo(cursor: Position, time: number): Position {
  if (time <= cursor.time) return { ...cursor, gaps: gapsAfter(cursor, time) };
  const gaps = addGap(cursor.gaps ?? [], { from: cursor.time, to: time });
  return { time, lastTick: cursor.lastTick, gaps };
}

function addGap(gaps: readonly Gap[], added: Gap): Gap[] {
  const length = ({ from, to }: Gap) => to - from;
  const longest = gaps.toSorted((a, b) => length(b) - length(a));
  return [...longest.slice(0, MAX_GAPS - 1), added];
}

function gapsAfter({ gaps = [] }: Position, time: number): Gap[] {
  return gaps
    .filter(({ to }) => to > time)
    .map(({ from, to }) => ({ from: Math.max(from, time), to }));
}

/**
 * Returns the step to take after the cluster was restored from a backup. Some ticks may have run
 * after the backup was taken, but the cluster has no record of these runs. The step therefore gives
 * up on every tick that may have run.
 * @param reached the time of the cursor as this replica last saw it
 */
export function restoreStep(
  policy: Policy,
  state: JobState,
  from: Position,
  reached: number,
  now: number,
): Step {
  const time = Math.max(now, reached, from.time);
  const due = policy.ticks.upcoming(from, MAX_FAILED_TICKS, time);
  const ticks = [...new Set([...state.ticks.keys(), ...due])].slice(0, MAX_FAILED_TICKS);
  const cursor = { time, lastTick: due.at(-1) ?? from.lastTick, gaps: gapsAfter(from, now) };
  let what = describeRange(ticks[0] ?? time, time);
  if (ticks.length === MAX_FAILED_TICKS) {
    what += `, of which status() lists only the first ${MAX_FAILED_TICKS}`;
  }
  return { kind: 'giveUp', ticks, what, error: RESTORED, cursor };
}

export function handoversOf({ earlierHandovers = 0, isHandedOver }: Partial<TickRecord>): number {
  return earlierHandovers + (isHandedOver ? 1 : 0);
}

/** Returns the number of attempts that count toward `maxAttempts`. */
export function failuresOf({ maxAttempts }: Policy, record: TickRecord): number {
  if (maxAttempts === 1) return record.attempts;
  return record.attempts - Math.min(handoversOf(record), MAX_FREE_HANDOVERS);
}

/** Returns the time at which the first tick after `time` is overdue, unless it has begun. */
export function overdueAt({ ticks }: Policy, time: number): number {
  const tick = ticks.after(time);
  return tick === Infinity ? tick : Math.min(tick + LATE_MS, ticks.after(tick));
}

/** Chooses the next step of a job. */
export function nextStep(
  policy: Policy,
  { ticks, runs }: JobState,
  cursor: Cursor,
  local: LocalView,
): Step | Wait {
  const { concurrency } = policy;
  const { now, running } = local;
  const hasRoom = Math.max(runs.size, running.length) < concurrency;
  let until = Infinity;
  // A tick keeps its concurrency slot between attempts, so that no later tick overtakes it.
  for (const [tick, record] of [...ticks].slice(0, concurrency)) {
    if (runs.has(tick) || running.includes(tick)) continue;
    const { attempts, error = NO_RESULT, modRevision } = record;
    if (record.isUnrecoverable || failuresOf(policy, record) >= policy.maxAttempts) {
      const what = `tick ${formatTime(tick)} after attempt ${attempts}`;
      return { kind: 'giveUp', tick, ticks: [tick], what, error, cursor };
    }
    const retryAt = hasRoom ? local.retryAt(modRevision) : Infinity;
    if (retryAt <= now) return { kind: 'begin', tick, cursor };
    until = Math.min(until, retryAt);
  }
  if (!hasRoom || ticks.size >= concurrency) return { kind: 'wait', until, isBlocked: true };
  const step = stepInGap(policy, cursor, local) ?? stepOnSchedule(policy, cursor, now);
  if (step.kind === 'wait') return { kind: 'wait', until: Math.min(until, step.until) };
  // `runNow` may have requested the same time.
  return step.tick !== undefined && ticks.has(step.tick) ? { kind: 'wait', until } : step;
}

function stepOnSchedule(policy: Policy, cursor: Cursor, now: number): Step | Wait {
  const { ticks, catchUp, catchUpWindowMs } = policy;
  const first = ticks.next(cursor);
  if (first > now) {
    const checkpointAt = cursor.upcoming ? cursor.time + CHECKPOINT_MS : now;
    if (now < checkpointAt) return { kind: 'wait', until: Math.min(first, checkpointAt) };
    return { kind: 'checkpoint', cursor: { ...cursor, time: Math.max(cursor.time, now) } };
  }
  const tick = catchUp === 'latest' ? ticks.latest(first, now) : first;
  const windowStart = now - catchUpWindowMs;
  if (tick <= windowStart) return { kind: 'skip', first, cursor: skipTo(cursor, windowStart) };
  const { gaps } = tick > first ? skipTo(cursor, tick - 1) : cursor;
  const lateSince = tick > first || now - first >= LATE_MS ? first : undefined;
  return { kind: 'begin', tick, lateSince, cursor: { time: tick, lastTick: tick, gaps } };
}

/**
 * A clock that is ahead moves the cursor into the future, and leaves a gap behind it. After that
 * clock is corrected, the job continues inside the gap. The job has run no tick in a gap, so this
 * repeats nothing, even if it is this replica's clock that is wrong.
 *
 * @returns undefined if the present is not in a gap, or the gap has no further ticks
 */
function stepInGap({ ticks }: Policy, cursor: Cursor, local: LocalView): Step | Wait | undefined {
  const { now, movedAt } = local;
  const gap = cursor.gaps?.find(({ from, to }) => from <= now && now <= to);
  if (gap === undefined || cursor.time - movedAt < MAX_SKEW_MS) return undefined;
  const hasResumed = cursor.nextInGap !== undefined;
  const first = ticks.after(hasResumed ? gap.from : Math.max(gap.from, movedAt));
  if (first > gap.to) return undefined;
  // While the other clock keeps moving the cursor, leave the job to it. Otherwise the job would run
  // twice as often.
  const stalledAt = movedAt + (ticks.next(cursor) - cursor.time) + MAX_SKEW_MS;
  const until = hasResumed ? first : Math.max(first, stalledAt);
  if (now < until) return { kind: 'wait', until: Math.min(until, gap.to + 1) };
  const tick = ticks.latest(first, now);
  const rest = (cursor.gaps ?? []).map((other) => (other === gap ? { ...gap, from: tick } : other));
  const gaps = tick > first ? addGap(rest, { from: gap.from, to: tick - 1 }) : rest;
  const nextInGap = ticks.after(tick) <= gap.to ? ticks.after(tick) : undefined;
  return { kind: 'begin', tick, cursor: { ...cursor, gaps, nextInGap } };
}
