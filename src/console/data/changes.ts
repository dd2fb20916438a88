/* Reads what has changed between two revisions. All data that follow keys are built on this. */
import { stream, UnreachableError } from './api.js';
import { type KeyEntry, parseEntry, type RawEntry, readRange } from './keys.js';
import { encodeRange, onlyKey, type Range, type Scope } from './ranges.js';

/** One change of a key. A deleted key has no value. */
export interface KeyEvent {
  readonly isDelete: boolean;
  readonly entry: KeyEntry;
}

/** A point in the history of a cluster. */
export interface Position {
  readonly timelineId: string;
  readonly revision: number;
}

/** Returns the current position, as a majority confirms it. The scope must not be empty. */
export async function readPosition(scope: Scope, signal: AbortSignal): Promise<Position> {
  const { timelineId, revision } = await readRange(
    onlyKey(scope[0]!.from),
    { count_only: true },
    signal,
  );
  return { timelineId, revision };
}

/** False if the member's data was replaced between the two positions, as by a restore. */
export function continues(earlier: Position, later: Position): boolean {
  return earlier.timelineId === later.timelineId && earlier.revision <= later.revision;
}

/** Thrown if some of the requested changes have been compacted. */
export class CompactedError extends Error {
  /** @param revision the oldest revision that can still be read */
  constructor(readonly revision: number) {
    super(`the history before revision ${revision} was compacted`);
  }
}

interface WatchResponse {
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly cancel_reason?: string;
  readonly compact_revision?: string;
  readonly events?: readonly { readonly type?: string; readonly kv: RawEntry }[];
}

/**
 * If a watch delivers this many changes that are newer than the requested ones, the browser may be
 * slower than the writers. The watch would then never end, so it is aborted.
 */
const MAX_SURPLUS = 100;

/**
 * Yields all changes in `scope` after revision `after`, up to and including revision `upTo`. The
 * changes of each range are in order, and the ranges follow each other.
 *
 * @param upTo must not exceed the revision that `readPosition` has returned
 * @throws CompactedError
 */
export async function* readChanges(
  scope: Scope,
  after: number,
  upTo: number,
  signal: AbortSignal,
): AsyncGenerator<readonly KeyEvent[], void> {
  if (after >= upTo) return;
  for (const range of scope) {
    let surplus = 0;
    for await (const events of watch(range, after + 1, signal)) {
      const wanted = events.filter(({ entry }) => entry.modRevision <= upTo);
      yield wanted;
      surplus += events.length - wanted.length;
      if (surplus > MAX_SURPLUS) break;
    }
  }
}

/** The member ends a watch of the console when it has caught up (console-calls.ts). */
async function* watch(range: Range, revision: number, signal: AbortSignal) {
  const request = { create_request: { ...encodeRange(range), start_revision: revision } };
  let hasCaughtUp = false;
  for await (const response of stream<WatchResponse>('watch', request, signal)) {
    const { created, canceled, cancel_reason, compact_revision, events } = response;
    if (compact_revision) throw new CompactedError(Number(compact_revision));
    if (canceled) throw new Error(cancel_reason?.replace(/.* desc = /, '') ?? 'watch cancelled');
    hasCaughtUp ||= !created && !events;
    if (!events) continue;
    yield events.map(({ type, kv }) => ({ isDelete: type === 'DELETE', entry: parseEntry(kv) }));
  }
  if (!hasCaughtUp) throw new UnreachableError();
}

/** Something that is derived from the current keys, and has no use for their history. */
export interface Mirror {
  readonly scope: Scope;
  /** If the mirror is further behind than this many revisions, it is cheaper to reload it. */
  readonly maxLag: number;
  /** True if changes have left the mirror with a hole that only a reload can fill. */
  readonly needsReload?: boolean;
  /** Reads the current keys, and replaces the contents of the mirror. */
  reload(signal: AbortSignal): Promise<void>;
  /** May receive changes that the mirror already contains, followed by all later ones. */
  apply(events: readonly KeyEvent[]): void;
}

/**
 * Brings a mirror up to date, and returns its new position. A gap in the changes causes a reload.
 *
 * @param last the result of the previous call
 */
export async function synchronize(
  mirror: Mirror,
  last: Position | undefined,
  signal: AbortSignal,
): Promise<Position> {
  const now = await readPosition(mirror.scope, signal);
  if (last && continues(last, now) && now.revision - last.revision <= mirror.maxLag) {
    try {
      for await (const events of readChanges(mirror.scope, last.revision, now.revision, signal)) {
        mirror.apply(events);
      }
      if (!mirror.needsReload) return now;
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
    }
  }
  await mirror.reload(signal);
  return now;
}
