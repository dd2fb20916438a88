import { opDelete, opPut } from '../../client/messages.js';
import { prefixEnd } from '../../client/ranges.js';
import type { KeyValue } from '../../client/types.js';
import { formatPaddedId } from '../../lib/ids.js';
import { is, type Rule } from '../../lib/options.js';
import { toDate } from '../../lib/this-process.js';
import type { Operation } from '../context.js';
import { decodeValue } from '../values.js';
import { RESERVED, RUN_KEYS } from './own-keys.js';

/*
 * The keys of a job, below `<name>/@raftkv/job/`:
 *
 *   active/cursor             all ticks up to this time have begun or were skipped
 *   active/clocks/<lease id>  a recent reading of a replica's clock, attached to its lease
 *   active/ticks/<tick>       the tick has begun and is not done. The value counts its attempts
 *   active/runs/<tick>        a replica is running the tick. The key is attached to that replica's
 *                             lease, and its value is a label (see holder.ts)
 *   failed/<tick>             the tick was given up
 *
 * A tick that is done has no key, and neither does a tick that has not begun. So the number of keys
 * does not depend on the frequency or the age of the job. Recording a success only deletes keys,
 * and therefore needs no free space in the cluster.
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

/** A time in milliseconds since 1970, and the ID of the cluster that stored this time. */
interface Stamp {
  readonly time: number;
  readonly clusterId: string;
}

export interface Reading extends Stamp {
  readonly host: string;
}

export interface Cursor extends Stamp {
  /** The last tick that has begun. Some schedules compute the next tick relative to this one. */
  readonly lastTick: number;
}

/** The stored state of a pending or failed tick. */
interface TickRecord {
  readonly attempts: number;
  /**
   * The number of attempts that `close()` interrupted, handing the tick over to another replica.
   * These attempts are not counted in `attempts`.
   */
  readonly handovers?: number | undefined;
  /**
   * Whether the last attempt ended with a handover. This flag distinguishes a handover from a
   * crash, because the attempt reports no result in either case.
   */
  readonly isHandedOver?: boolean | undefined;
  /** The lease of the replica that has written the record. */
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
  /** The clock readings, by lease ID. */
  readonly clocks: ReadonlyMap<string, Stored<Reading>>;
  readonly ticks: ReadonlyMap<number, Stored<TickRecord>>;
  readonly runs: ReadonlyMap<number, KeyValue>;
}

const STAMP = { time: is.number, clusterId: is.string };
const READING = { ...STAMP, host: is.string };
const CURSOR = { ...STAMP, lastTick: is.number };

/** Returns the keys and the key prefixes of a job. */
export function jobKeys(name: string) {
  const active = `${name}${RESERVED}job/active/`;
  return {
    active,
    cursor: `${active}cursor`,
    clocks: `${active}clocks/`,
    ticks: `${active}ticks/`,
    runs: name + RUN_KEYS,
    failed: `${name}${RESERVED}job/failed/`,
  } as const;
}

export type JobKeys = ReturnType<typeof jobKeys>;

export async function readState(operation: Operation, keys: JobKeys): Promise<JobState> {
  const { header, kvs } = await readPrefix(operation, keys.active);
  const cursor = kvs.find((kv) => kv.key.toString() === keys.cursor);
  const clocks = new Map<string, Stored<Reading>>();
  for (const kv of kvs) {
    // Ignore a clock reading unless its key ends in the ID of the key's lease. A restore changes
    // lease IDs, so a mismatch means that the reading comes from a backup, not from a live replica.
    const id = formatPaddedId(kv.lease);
    if (kv.key.toString() === keys.clocks + id) clocks.set(id, parse(kv, READING));
  }
  return {
    revision: header.revision,
    clusterId: formatPaddedId(header.clusterId),
    cursor: cursor && parse(cursor, CURSOR),
    clocks,
    ticks: byTick(keys.ticks, kvs, parseRecord),
    runs: byTick(keys.runs, kvs, (kv) => kv),
  };
}

export async function readFailed(operation: Operation, { failed }: JobKeys) {
  return byTick(failed, (await readPrefix(operation, failed)).kvs, parseRecord);
}

function readPrefix({ context, request }: Operation, prefix: string) {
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

export function deleteAll(prefix: string) {
  return opDelete(prefix, { rangeEnd: prefixEnd(prefix) });
}

/**
 * Whether the cluster was restored or repaired after the stamp was written. The etcd API does not
 * report this directly. However, a restored or repaired cluster has either a different ID, or a
 * revision that has grown faster than writes could have raised it (see src/kv/timeline.ts).
 */
export function predatesRestore(stamp: Stored<Stamp>, state: JobState, now: number): boolean {
  const ageMs = Math.abs(now - stamp.time) + CLOCK_TOLERANCE_MS;
  const maxWrites = Math.min(ageMs * MAX_WRITES_PER_MS, RESTORE_BUMP);
  return stamp.clusterId !== state.clusterId || state.revision - stamp.modRevision >= maxWrites;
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

const parseRecord = (kv: KeyValue) => parse<TickRecord>(kv, { attempts: is.integerFrom(0) });

/** @throws CoordinationError COORDINATION_BAD_VALUE */
function parse<T>(kv: KeyValue, required: Record<string, Rule>): Stored<T> {
  const decode = (): T => {
    const value = Object(JSON.parse(kv.value.toString())) as Record<string, unknown>;
    const isValid = Object.entries(required).every(([name, { accepts }]) => accepts(value[name]));
    if (!isValid) throw new Error('it was not written by a job: delete the key');
    return value as T;
  };
  const { createRevision, modRevision } = kv;
  return { ...decodeValue(kv, { decode }), createRevision, modRevision };
}
