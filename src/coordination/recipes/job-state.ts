import type { Client } from '../../client/client.js';
import { compare, opDelete, opPut, opTxn } from '../../client/messages.js';
import { prefixEnd } from '../../client/ranges.js';
import type { CallOptions, KeyValue } from '../../client/types.js';
import { formatPaddedId } from '../../lib/ids.js';
import { is, type Rule } from '../../lib/options.js';
import { RESERVED, RUN_KEYS } from '../../lib/recipe-keys.js';
import { toDate } from '../../lib/this-process.js';
import { CoordinationError } from '../errors.js';
import { parseJson } from '../exact-json.js';
import { ValueProblem } from '../value-problem.js';
import { decodeValue, isCreatedAt } from '../values.js';

/*
 * The keys of a job, below `<name>/@raftkv/job/`:
 *
 *   active/cursor        all ticks up to this time have begun or were skipped
 *   active/ticks/<tick>  the tick has begun and is not done. The value counts its attempts
 *   active/runs/<tick>   a replica is running the tick. The key is attached to the lease of the
 *                        attempt, and its value is a label (see holder.ts)
 *   active/last-success  the latest tick that is done
 *   active/last-failure  the most recent attempt that has failed
 *   failed/<tick>        the tick was given up
 *   removed              exists for a moment before `remove()` deletes all keys
 *
 * A tick that is done has no key, and neither does a tick that has not begun. So the number of keys
 * does not depend on the frequency or the age of the job.
 *
 * Invariant: to begin a tick or give up on one, a replica must compare-and-swap the cursor in the
 * same transaction. These decisions are therefore serialized across replicas.
 */

/**
 * If the revision has grown by more than this amount per millisecond, the cluster must have been
 * restored from a backup. A busy cluster reaches only about 25 writes per millisecond. A restore,
 * however, makes the revision jump to a value that is derived from the current time, at 100
 * revisions per millisecond.
 */
const MAX_WRITES_PER_MS = 50;
const CLOCK_TOLERANCE_MS = 2_000;
/**
 * A restore normally derives the new revision from the current time. If the member's clock is too
 * far behind for that, the restore raises the revision by this amount instead. etcd's documentation
 * suggests the same amount.
 */
const RESTORE_BUMP = 1_000_000_000;

/** There is a limit because each replica reads all pending ticks after each change. */
const MAX_PENDING_TICKS = 1_000;

export const NO_RESULT = 'the process that ran the tick ended or lost its lease';

/** How far a job has come. All times are milliseconds since 1970. */
export interface Position {
  /** It never decreases. */
  readonly time: number;
  /** The last tick that has begun. Some schedules compute the next tick relative to this one. */
  readonly lastTick: number;
  /** Periods before `time` whose ticks were skipped. */
  readonly gaps?: readonly Gap[] | undefined;
  /** The next tick, while the job continues inside a gap because `time` is in the future. */
  readonly nextInGap?: number | undefined;
}

/** The times after `from`, up to and including `to`. */
export interface Gap {
  readonly from: number;
  readonly to: number;
}

/** A stored cursor can lack the optional fields. */
export interface Cursor extends Position {
  readonly clusterId: string;
  /** The host that has written the cursor. */
  readonly host?: string;
  /** The next ticks on the schedule of that host. */
  readonly upcoming?: readonly number[];
}

/** A tick of a job, and its latest attempt. */
export interface TickStatus {
  /** The scheduled time. */
  readonly tick: Date;
  /** The number of attempts that have begun. */
  readonly attempts: number;
  /** The machine or container of an attempt that is running or has reported its result. */
  readonly host?: string | undefined;
  /** The ID of that attempt's process. */
  readonly pid?: number | undefined;
  /** When that attempt began. */
  readonly startedAt?: Date | undefined;
  /** In `lastSuccess` and `lastFailure`: when the attempt ended, or its crash was recorded. */
  readonly endedAt?: Date | undefined;
  /** Why the attempt failed, or why the job gave up on the tick. */
  readonly error?: string | undefined;
}

/** The stored state of a pending or failed tick. */
export interface TickRecord {
  readonly attempts: number;
  /** Whether `close()` has interrupted the last attempt. The next one then needs no backoff. */
  readonly isHandedOver?: boolean | undefined;
  /** How many of the attempts before the last one `close()` has interrupted. */
  readonly earlierHandovers?: number | undefined;
  /** Whether the last attempt has thrown an UnrecoverableError. */
  readonly isUnrecoverable?: boolean | undefined;
  /** An ID by which a replica recognizes a record that it has written. */
  readonly writer: string;
  /** Why the last attempt failed. Absent if that attempt has not reported a result. */
  readonly error?: string | undefined;
}

export type Stored<T> = T & Pick<KeyValue, 'createRevision' | 'modRevision'>;

/**
 * The contents of a job's keys below `active/`, read at one revision. The maps `ticks` and `runs`
 * are keyed by the tick's time in milliseconds since 1970, and begin with the oldest tick.
 */
export interface JobState {
  readonly revision: number;
  readonly clusterId: string;
  readonly cursor: Stored<Cursor> | undefined;
  readonly lastSuccess: TickStatus | undefined;
  readonly lastFailure: TickStatus | undefined;
  readonly ticks: ReadonlyMap<number, Stored<TickRecord>>;
  readonly runs: ReadonlyMap<number, KeyValue>;
}

/** The part of an `Operation` that is needed to read a job. */
interface Reader {
  readonly context: { readonly client: Client };
  readonly request: CallOptions;
}

const isTime = (value: unknown) => typeof value === 'number' && !isNaN(toDate(value).getTime());
const isValidDate = (value: unknown) => isTime(Number(value));
/** The checks for the stored fields. Most fields are optional. */
const FIELDS: Record<string, Rule['accepts']> = {
  time: is.number.accepts,
  lastTick: is.number.accepts,
  nextInGap: isTime,
  upcoming: (value) => Array.isArray(value) && value.every(isTime),
  clusterId: is.string.accepts,
  attempts: is.integerFrom(0).accepts,
  host: is.string.accepts,
  pid: is.number.accepts,
  tick: isValidDate,
  startedAt: isValidDate,
  endedAt: isValidDate,
};
const CURSOR = ['time', 'lastTick', 'clusterId'];
const RECORD = ['attempts'];
const OUTCOME = [...RECORD, 'tick'];
const DATE_FIELDS = ['tick', 'startedAt', 'endedAt'];

/** Returns the keys and the key prefixes of a job. */
export function jobKeys(name: string) {
  const all = `${name}${RESERVED}job/`;
  const active = `${all}active/`;
  return {
    all,
    active,
    cursor: `${active}cursor`,
    ticks: `${active}ticks/`,
    runs: name + RUN_KEYS,
    lastSuccess: `${active}last-success`,
    lastFailure: `${active}last-failure`,
    failed: `${all}failed/`,
    removed: `${all}removed`,
  } as const;
}

export type JobKeys = ReturnType<typeof jobKeys>;

export async function readState(reader: Reader, keys: JobKeys): Promise<JobState> {
  const { header, kvs } = await readPrefix(reader, keys.active);
  const find = (key: string) => kvs.find((kv) => kv.key.toString() === key);
  const [cursor, success, failure] = [keys.cursor, keys.lastSuccess, keys.lastFailure].map(find);
  return {
    revision: header.revision,
    clusterId: formatPaddedId(header.clusterId),
    cursor: cursor && parseStored(cursor, CURSOR),
    lastSuccess: success && parse(success, OUTCOME),
    lastFailure: failure && parse(failure, OUTCOME),
    ticks: byTick(keys.ticks, kvs, parseRecord),
    runs: byTick(keys.runs, kvs, (kv) => kv),
  };
}

export async function readFailed(reader: Reader, { failed }: JobKeys) {
  return byTick(failed, (await readPrefix(reader, failed)).kvs, parseRecord);
}

function readPrefix({ context, request }: Reader, prefix: string) {
  return context.client.get(prefix, { rangeEnd: prefixEnd(prefix) }, request);
}

export function formatTime(time: number): string {
  return toDate(time).toISOString();
}

export function tickKey(prefix: string, tick: number): string {
  return prefix + formatTime(tick);
}

export function putRecord(prefix: string, tick: number, record: TickRecord) {
  return opPut(tickKey(prefix, tick), JSON.stringify(record));
}

/**
 * Returns a transaction that makes a tick pending, and whose comparison fails if it already is.
 * @param isFailed whether the caller has seen the tick as failed. It must then still be failed,
 *   because a concurrent retry may already have run it
 * @throws CoordinationError COORDINATION_CONFLICT
 */
export function requestTick(name: string, { ticks }: JobState, tick: number, isFailed = false) {
  if (ticks.size >= MAX_PENDING_TICKS) {
    const message = `job ${name} has ${ticks.size} pending ticks: wait until some have run`;
    throw new CoordinationError('COORDINATION_CONFLICT', message, { retryable: true });
  }
  const keys = jobKeys(name);
  const record = putRecord(keys.ticks, tick, { attempts: 0, writer: '' });
  const failedKey = tickKey(keys.failed, tick);
  const conditions = [isCreatedAt(tickKey(keys.ticks, tick), 0)];
  if (isFailed) conditions.push(exists(failedKey));
  return { compare: conditions, success: [record, opDelete(failedKey)] };
}

/**
 * Records a success, unless a later tick has succeeded. A stored tick in the future comes from a
 * wrong clock, and is replaced. The values begin with the tick, so the cluster can compare them.
 * @param run the attempt's run key. If it is gone, this write may be long after `endedAt`
 */
export function putSuccess(
  { lastSuccess: key, cursor }: JobKeys,
  { tick, ...rest }: TickStatus,
  run: { readonly key: string; readonly token: number },
) {
  const write = [opPut(key, JSON.stringify({ tick, ...rest }))];
  const isAfter = (time?: Date) => compare(key, 'value', '>', JSON.stringify({ tick: time }));
  const isInFuture = [isAfter(rest.endedAt), isCreatedAt(run.key, run.token)];
  const put = opTxn({
    compare: [isAfter(tick)],
    success: [opTxn({ compare: isInFuture, success: write })],
    failure: write,
  });
  return opTxn({ compare: [exists(cursor)], success: [put] });
}

export function putFailure({ lastFailure }: JobKeys, outcome: TickStatus) {
  return opPut(lastFailure, JSON.stringify(outcome));
}

export function exists(key: string) {
  return compare(key, 'createRevision', '>', 0);
}

export function deleteAll(prefix: string) {
  return opDelete(prefix, { rangeEnd: prefixEnd(prefix) });
}

/**
 * Whether the cluster was restored or repaired after the cursor was written. The etcd API does not
 * report this directly. However, a restored or repaired cluster has either a different ID, or a
 * revision that has grown faster than writes could have raised it (see src/kv/timeline.ts).
 */
export function predatesRestore(cursor: Stored<Cursor>, state: JobState, now: number): boolean {
  const ageMs = Math.abs(now - cursor.time) + CLOCK_TOLERANCE_MS;
  const maxWrites = Math.min(ageMs * MAX_WRITES_PER_MS, RESTORE_BUMP);
  return cursor.clusterId !== state.clusterId || state.revision - cursor.modRevision >= maxWrites;
}

/**
 * Converts each key of the form `<prefix><tick>` with `convert`, and returns the results by tick.
 * Other keys are ignored.
 */
function byTick<T>(prefix: string, kvs: readonly KeyValue[], convert: (kv: KeyValue) => T) {
  const found = new Map<number, T>();
  for (const kv of kvs) {
    const key = kv.key.toString();
    const tick = toDate(key.slice(prefix.length)).getTime();
    if (!isNaN(tick) && key === tickKey(prefix, tick)) found.set(tick, convert(kv));
  }
  return found;
}

const parseRecord = (kv: KeyValue) => parseStored<TickRecord>(kv, RECORD);

function parseStored<T>(kv: KeyValue, required: readonly string[]): Stored<T> {
  const { createRevision, modRevision } = kv;
  return { ...parse<T>(kv, required), createRevision, modRevision };
}

function revive(field: string, value: unknown): unknown {
  // A stored error is not always a string.
  if (field === 'error' && typeof value !== 'string') return JSON.stringify(value);
  return DATE_FIELDS.includes(field) ? toDate(String(value)) : value;
}

/** @throws CoordinationError COORDINATION_BAD_VALUE */
function parse<T>(kv: KeyValue, required: readonly string[]): T {
  const decode = (): T => {
    const value = Object(parseJson(kv.value.toString(), revive)) as Record<string, unknown>;
    const isValid = Object.entries(FIELDS).every(([name, accepts]) =>
      name in value ? accepts(value[name]) : !required.includes(name),
    );
    if (!isValid) throw new ValueProblem('it was not written by a job: delete the key');
    return value as T;
  };
  return decodeValue(kv, { decode });
}
