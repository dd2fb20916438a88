import { isDate } from 'node:util/types';
import { asError } from '../../lib/errors.js';
import { groupBy } from '../../lib/group-by.js';
import { is, rule, type Rules } from '../../lib/options.js';
import { toDate } from '../../lib/this-process.js';
import { badArgument, CoordinationError } from '../errors.js';
import {
  type Cursor,
  formatTime,
  type JobState,
  predatesRestore,
  type Reading,
  type Stored,
} from './job-state.js';

/* This file decides what a replica of a job does next. All times are milliseconds since 1970. */

const DEFAULT_MAX_ATTEMPTS = 5;
const DEFAULT_BACKOFF_MS = 10_000;
const DEFAULT_RUN_TIMEOUT_MS = 60 * 60_000;
const DEFAULT_CATCH_UP_WINDOW_MS = 48 * 60 * 60_000;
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
 * The job's cursor (the time up to which ticks have been handled) and the replicas' clock readings
 * are written at least this often, even if no tick is due. A job runs every tick between its cursor
 * and the present. If the cursor were old and the application changed the schedule, the job would
 * run the new schedule's ticks from long ago.
 */
const CHECKPOINT_MS = 10 * 60_000;
/**
 * The maximum number of failed ticks that a job keeps. After a restore, the job may give up on this
 * many ticks at once, and their records must fit into one transaction.
 */
export const MAX_FAILED_TICKS = 100;
export const NO_RESULT = 'the process that ran the tick ended or lost its lease';
const RESTORED = 'the cluster was restored or repaired, so the tick may have run already';

/**
 * Returns the first tick that is later than `after`, or null if there is none. All replicas must
 * have the same schedule, including its time zone.
 */
export type Schedule = (after: Date) => Date | null;

/** The options of {@link Coordinator.job}. All replicas should use the same options. */
export interface JobOptions {
  /**
   * Decides what happens to ticks that become due while earlier ticks are still running, or while
   * no replica is up. With `queue`, all of these ticks are run, the oldest first. With `latest`,
   * only the newest is run. Default: `queue`.
   */
  readonly overlap?: 'queue' | 'latest' | undefined;
  /**
   * How many ticks can run at once, counted across all replicas. The maximum is 100. Default: 1.
   */
  readonly concurrency?: number | undefined;
  /**
   * The job gives up on a tick after this number of attempts. An attempt also counts if its replica
   * crashes. Default: 5.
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
   * `COORDINATION_TIMEOUT`. Default: one hour.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * A tick is skipped if it could not begin within this many milliseconds of its scheduled time.
   * The minimum is 10,000. Default: 48 hours.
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
   * - errors of the schedule function, and errors of requests that the cluster refuses. In these
   *   two cases, `tick` is undefined.
   */
  readonly onError?: ((error: Error, tick: Date | undefined) => void) | undefined;
}

const atLeast = (least: number) =>
  rule(`a number, at least ${least}`, (value) => typeof value === 'number' && value >= least);

export const JOB: Rules<JobOptions> = {
  overlap: is.oneOf('queue', 'latest'),
  concurrency: rule(
    `a whole number from 1 to ${MAX_CONCURRENCY}`,
    (value) => is.integerFrom(1).accepts(value) && Number(value) <= MAX_CONCURRENCY,
  ),
  maxAttempts: is.integerFrom(1),
  backoffMs: is.positive,
  timeoutMs: atLeast(1),
  catchUpWindowMs: atLeast(MIN_CATCH_UP_WINDOW_MS),
  ttlMs: is.positive,
  onError: is.function,
};

/** Fills in the defaults. */
export function toPolicy(schedule: Schedule, options: JobOptions) {
  return {
    ...options,
    schedule,
    overlap: options.overlap ?? 'queue',
    concurrency: options.concurrency ?? 1,
    maxAttempts: options.maxAttempts ?? DEFAULT_MAX_ATTEMPTS,
    backoffMs: options.backoffMs ?? DEFAULT_BACKOFF_MS,
    timeoutMs: options.timeoutMs ?? DEFAULT_RUN_TIMEOUT_MS,
    catchUpWindowMs: options.catchUpWindowMs ?? DEFAULT_CATCH_UP_WINDOW_MS,
  };
}

export type Policy = Readonly<ReturnType<typeof toPolicy>>;

type Position = Omit<Cursor, 'clusterId'>;

/** The next action for a job, and the position of the job's cursor after that action. */
export type Step = {
  readonly cursor: Position;
  /** The tick that the step applies to. It is set only if the step applies to a single tick. */
  readonly tick?: number;
} & (
  | { readonly kind: 'checkpoint' }
  | { readonly kind: 'skip'; readonly first: number }
  | { readonly kind: 'begin'; readonly tick: number }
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

export function describeRange(from: number, to: number): string {
  return `the ticks from ${formatTime(from)} to ${formatTime(to)}`;
}

/**
 * Returns the first tick after `time`, or Infinity if the schedule has ended.
 * @throws CoordinationError COORDINATION_BAD_ARGUMENT if the schedule is faulty
 */
export function tickAfter(schedule: Schedule, time: number): number {
  let tick: unknown;
  try {
    tick = schedule(toDate(time));
  } catch (cause) {
    const message = `the schedule threw an error: ${asError(cause).message}`;
    throw new CoordinationError('COORDINATION_BAD_ARGUMENT', message, { cause });
  }
  if (tick === null) return Infinity;
  if (isDate(tick) && tick.getTime() > time) return tick.getTime();
  const result = isDate(tick) ? tick.toJSON() : `a value of type ${typeof tick}`;
  throw badArgument(
    `the schedule must return null or a Date after ${formatTime(time)}, not ${result}: ` +
      'compute the tick from the argument that the function receives, not from the current time',
  );
}

/** The first tick that has not begun. */
export function nextTick(schedule: Schedule, { lastTick, time }: Position): number {
  const tick = tickAfter(schedule, lastTick);
  return tick > time ? tick : tickAfter(schedule, time);
}

/**
 * Returns the ticks that are due by the time `until` and have not begun. It returns at most `limit`
 * ticks, the oldest first.
 */
export function dueTicks(schedule: Schedule, cursor: Position, until: number, limit: number) {
  const ticks: number[] = [];
  let tick = nextTick(schedule, cursor);
  while (tick <= until && ticks.length < limit) {
    ticks.push(tick);
    tick = tickAfter(schedule, tick);
  }
  return ticks;
}

/**
 * Returns the last tick between `first` and `until`. It uses a binary search, because there can be
 * millions of ticks.
 */
function latestTick(schedule: Schedule, first: number, until: number): number {
  let [latest, end] = [first, until];
  while (latest < end && tickAfter(schedule, latest) <= until) {
    const middle = Math.floor((latest + end) / 2);
    const tick = tickAfter(schedule, middle);
    if (tick <= until) latest = tick;
    else end = middle;
  }
  return latest;
}

/**
 * Groups the clock readings by host. A host can have several readings: for example, a restarted
 * replica has two until its old lease expires.
 */
export function readingsByHost({ clocks }: JobState): Stored<Reading>[][] {
  return [...groupBy(clocks.values(), ({ host }) => host).values()];
}

/**
 * Returns the latest time that the clocks of a majority of hosts have reached, according to their
 * published readings. A tick is due when this time reaches the tick's scheduled time. Returns
 * undefined if too few hosts have published a reading since the last restore.
 */
export function agreedTime(state: JobState, now: number): number | undefined {
  const timeSinceRestore = (reading: Stored<Reading>): number =>
    predatesRestore(reading, state, now) ? -Infinity : reading.time;
  const hosts = readingsByHost(state).map((all) => reachedByMost(all.map(timeSinceRestore)));
  const time = reachedByMost(hosts);
  return time === -Infinity ? undefined : time;
}

function reachedByMost(times: readonly number[]): number {
  return times.toSorted((a, b) => b - a)[Math.floor(times.length / 2)] ?? -Infinity;
}

/**
 * Returns the time at which this replica must publish its next clock reading. A reading is due at
 * each tick, and at least every CHECKPOINT_MS.
 */
export function clockDueAt(schedule: Schedule, state: JobState, self: string, now: number): number {
  const own = state.clocks.get(self);
  if (own === undefined || own.time > now || predatesRestore(own, state, now)) return now;
  // A new job has no cursor yet. Its initial cursor is computed from the first clock readings, so
  // do not replace these readings until the cursor exists.
  if (state.cursor === undefined) return Infinity;
  const waiting = nextTick(schedule, state.cursor);
  const tick = waiting > own.time ? waiting : tickAfter(schedule, own.time);
  // Call the schedule once more, only to validate it. This call throws if the schedule computes
  // ticks from the current time instead of from its argument. Without this check, such a schedule
  // would fail silently, because its ticks never become due.
  if (tick < Infinity) tickAfter(schedule, tick);
  return Math.min(tick, own.time + CHECKPOINT_MS);
}

/**
 * Returns the step to take after the cluster was restored from a backup. Some ticks may have run
 * after the backup was taken, but the cluster has no record of these runs. The step therefore gives
 * up on every tick that may have run.
 */
export function restoreStep(
  { schedule }: Policy,
  state: JobState,
  from: Position,
  time: number,
): Step {
  const due = dueTicks(schedule, from, time, MAX_FAILED_TICKS);
  const ticks = [...new Set([...state.ticks.keys(), ...due])].slice(0, MAX_FAILED_TICKS);
  const cursor = { time, lastTick: due.at(-1) ?? from.lastTick };
  let what = describeRange(ticks[0] ?? time, time);
  if (ticks.length === MAX_FAILED_TICKS) {
    what += `, of which status() lists only the first ${MAX_FAILED_TICKS}`;
  }
  return { kind: 'giveUp', ticks, what, error: RESTORED, cursor };
}

/**
 * Chooses the next step of a job.
 * @param time the time that the clocks of a majority of hosts have reached
 * @param isBackingOff returns whether a tick must still wait before it is retried. Its argument is
 *   the mod revision of the tick's record
 * @returns null if there is nothing to do
 */
export function nextStep(
  policy: Policy,
  { cursor, ticks, runs }: JobState,
  time: number,
  isBackingOff: (recordRevision: number) => boolean,
): Step | null {
  if (cursor === undefined) return { kind: 'checkpoint', cursor: { time, lastTick: time } };
  const { schedule, concurrency } = policy;
  const hasRoom = runs.size < concurrency;
  // A tick keeps its concurrency slot between attempts, so that no later tick overtakes it.
  for (const [tick, { attempts, error = NO_RESULT, modRevision }] of [...ticks].slice(
    0,
    concurrency,
  )) {
    if (runs.has(tick)) continue;
    if (attempts >= policy.maxAttempts) {
      const what = `tick ${formatTime(tick)} after attempt ${attempts}`;
      return { kind: 'giveUp', tick, ticks: [tick], what, error, cursor };
    }
    if (hasRoom && !isBackingOff(modRevision)) return { kind: 'begin', tick, cursor };
  }

  const first = nextTick(schedule, cursor);
  if (first > time) {
    const isDue = time - cursor.time >= CHECKPOINT_MS;
    return isDue ? { kind: 'checkpoint', cursor: { ...cursor, time } } : null;
  }
  if (!hasRoom || ticks.size >= concurrency) return null;
  const tick = policy.overlap === 'latest' ? latestTick(schedule, first, time) : first;
  const windowStart = time - policy.catchUpWindowMs;
  if (tick <= windowStart) return { kind: 'skip', first, cursor: { ...cursor, time: windowStart } };
  return { kind: 'begin', tick, cursor: { time: tick, lastTick: tick } };
}
