import { compare, opDelete, opPut } from '../../client/messages.js';
import type { KeyValue } from '../../client/types.js';
import { formatPaddedId } from '../../lib/ids.js';
import { is, type Rule } from '../../lib/options.js';
import { dateOf } from '../../lib/this-process.js';
import type { Context, Operation } from '../context.js';
import { decodeValue, prefixRange } from '../values.js';
import { reservedPrefix } from './own-keys.js';

/*
 * The keys of a job, below `<name>/@raftkv/job/`:
 *
 *   active/cursor             all ticks up to this time have begun or were skipped
 *   active/clocks/<lease id>  a recent reading of the clock of a replica, with its lease
 *   active/ticks/<tick>       the tick has begun and is not done. Counts its attempts
 *   active/runs/<tick>        a replica runs the tick, with its lease. The value is a label
 *   failed/<tick>             the tick was given up
 *
 * A tick that is done has no key, and neither does a tick that has not begun. So the number of keys
 * does not depend on the frequency or the age of the job, and recording a success needs no space.
 *
 * Invariant: each transaction that begins or gives up a tick compares and writes the cursor, so the
 * replicas make these decisions one after the other.
 */

/**
 * The write rate that separates a restore from normal load. A restore raises the revision at twice
 * this rate, and a busy cluster writes at half of it.
 */
const MAX_WRITES_PER_MS = 50;
const CLOCK_TOLERANCE_MS = 2_000;
/**
 * How much a restore raises the revision on a member whose clock is behind. etcd's documentation
 * suggests the same amount.
 */
const RESTORE_BUMP = 1_000_000_000;

/** A time in milliseconds since 1970, and the cluster in which it was written. */
export interface Stamp {
  readonly time: number;
  readonly clusterId: string;
}

export interface Reading extends Stamp {
  readonly host: string;
}

export interface Cursor extends Stamp {
  /** The last tick that has begun. A schedule may count its intervals from there. */
  readonly lastTick: number;
}

/** A tick that has begun, or was given up. */
export interface TickRecord {
  readonly attempts: number;
  /** The number of attempts that `close()` handed over. They are not counted in `attempts`. */
  readonly handovers?: number | undefined;
  /** Whether the last attempt was handed over. If so, its missing result does not mean a crash. */
  readonly isHandedOver?: boolean | undefined;
  /** The lease of the replica that has written the record. */
  readonly writer: string;
  /** Why the last attempt has failed. Absent if it has not reported a result. */
  readonly error?: string | undefined;
}

export type Stored<T> = T & Pick<KeyValue, 'createRevision' | 'modRevision'>;

/** The active keys at one revision. Ticks are in milliseconds since 1970, the oldest first. */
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
const TICK_RECORD = { attempts: is.integerFrom(0) };

/** Names and reads the keys of one job. */
export class JobKeys {
  readonly active: string;
  readonly cursor: string;
  readonly clocks: string;
  readonly ticks: string;
  readonly runs: string;
  readonly failed: string;

  constructor(name: string) {
    this.active = `${reservedPrefix(name, 'job/')}active/`;
    this.cursor = `${this.active}cursor`;
    this.clocks = `${this.active}clocks/`;
    this.ticks = `${this.active}ticks/`;
    this.runs = `${this.active}runs/`;
    this.failed = `${reservedPrefix(name, 'job/')}failed/`;
  }

  async readState({ client }: Context, { request }: Operation): Promise<JobState> {
    const { key, rangeEnd } = prefixRange(this.active);
    const { header, kvs } = await client.get(key, { rangeEnd }, request);
    const cursor = kvs.find((kv) => kv.key.toString() === this.cursor);
    // A restore changes lease IDs. Ignore readings whose name no longer matches their lease,
    // because they do not belong to a live replica.
    const clocks = below(this.clocks, kvs).filter(([id, kv]) => id === formatPaddedId(kv.lease));
    return {
      revision: header.revision,
      clusterId: formatPaddedId(header.clusterId),
      cursor: cursor && parse<Cursor>(cursor, CURSOR),
      clocks: new Map(clocks.map(([id, kv]) => [id, parse<Reading>(kv, READING)])),
      ticks: parseRecords(this.ticks, kvs),
      runs: new Map(byTick(this.runs, kvs)),
    };
  }

  async readFailed({ client }: Context, { request }: Operation): Promise<JobState['ticks']> {
    const { key, rangeEnd } = prefixRange(this.failed);
    return parseRecords(this.failed, (await client.get(key, { rangeEnd }, request)).kvs);
  }

  /** Returns comparisons that hold if neither the cursor nor the tick has changed since `state`. */
  isCurrent({ cursor, ticks }: JobState, tick?: number) {
    const isUnchanged = (key: string, modRevision = 0) =>
      compare(key, 'modRevision', '=', modRevision);
    const comparisons = [isUnchanged(this.cursor, cursor?.modRevision)];
    if (tick === undefined) return comparisons;
    return [...comparisons, isUnchanged(tickKey(this.ticks, tick), ticks.get(tick)?.modRevision)];
  }

  putCursor({ clusterId }: JobState, { time, lastTick }: Omit<Cursor, 'clusterId'>) {
    return opPut(this.cursor, JSON.stringify({ time, lastTick, clusterId }));
  }
}

export function tickKey(prefix: string, tick: number): string {
  return prefix + dateOf(tick).toISOString();
}

export function putRecord(prefix: string, tick: number, record: TickRecord) {
  return opPut(tickKey(prefix, tick), JSON.stringify(record));
}

export function deleteAll(prefix: string) {
  const { key, rangeEnd } = prefixRange(prefix);
  return opDelete(key, { rangeEnd });
}

/**
 * Whether the cluster was restored or repaired after the stamp was written. The etcd API has no
 * field for this. But the cluster then has another ID, or a revision that writes cannot explain
 * (src/kv/timeline.ts).
 */
export function predatesRestore(stamp: Stored<Stamp>, state: JobState, now: number): boolean {
  const ageMs = Math.abs(now - stamp.time) + CLOCK_TOLERANCE_MS;
  const maxWrites = Math.min(ageMs * MAX_WRITES_PER_MS, RESTORE_BUMP);
  return stamp.clusterId !== state.clusterId || state.revision - stamp.modRevision >= maxWrites;
}

/** Returns the keys with the prefix, each paired with the part of its name after the prefix. */
function below(prefix: string, kvs: readonly KeyValue[]): [string, KeyValue][] {
  return kvs
    .filter(({ key }) => key.toString().startsWith(prefix))
    .map((kv) => [kv.key.toString().slice(prefix.length), kv]);
}

/** Ignores keys that do not name a tick. */
function byTick(prefix: string, kvs: readonly KeyValue[]): [number, KeyValue][] {
  return below(prefix, kvs)
    .filter(([name]) => dateOf(name).toJSON() === name)
    .map(([name, kv]) => [dateOf(name).getTime(), kv]);
}

function parseRecords(prefix: string, kvs: readonly KeyValue[]): JobState['ticks'] {
  const records = byTick(prefix, kvs);
  return new Map(records.map(([tick, kv]) => [tick, parse<TickRecord>(kv, TICK_RECORD)]));
}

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
