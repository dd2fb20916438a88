/*
 * A timeline is one line of descent of a cluster's data, as in PostgreSQL. A new timeline begins
 * when a backup is restored, and when a cluster that has lost its majority is repaired from one
 * member's data. The state machine records the current timeline and the ones that came before it.
 */
import type { Logger } from '../lib/logger.js';
import type { MemberStatus } from '../rpc/generated/raftkv.status.js';
import type { StateRecord } from '../rpc/generated/raftkv.store.js';

/**
 * The maximum length of `ancestors`, the list of timelines that repairs have replaced. If a member
 * was away during more repairs than this, its timeline is no longer in the list, and it is not
 * recognized as a former member.
 */
const MAX_ANCESTORS = 16;
/**
 * The maximum length of `restoredFrom` and `restores`. Both lists are part of the state record,
 * which is written with every batch.
 */
const MAX_PAST_TIMELINES = 8;
/**
 * When a new timeline begins, the revision jumps to the number of seconds since EPOCH_MS,
 * multiplied by this rate. The jump lands above all earlier revisions, provided that the cluster's
 * average write rate since the previous jump was lower than this rate.
 */
const MAX_WRITES_PER_SECOND = 100_000;
/** The start of 2025. */
const EPOCH_MS = 1_735_689_600_000;
/**
 * The smallest revision with 15 digits. Revisions should stay below it, because Lua clients encode
 * at most 14 digits in JSON. Revisions derived from the clock reach this value in the year 2056.
 */
const LONG_REVISION = 10 ** 14;
/**
 * A new timeline normally continues at a revision that is derived from the clock. If the derived
 * revision is not above the highest known revision, this amount is added to the highest known
 * revision instead.
 */
export const FALLBACK_RAISE = 1_000_000_000;

/** The replicated part of Timeline in src/member/identity/cluster-identity.ts. */
export interface TimelineRecord {
  readonly id: bigint;
  readonly origin: bigint;
  readonly ancestors: readonly bigint[];
  /** See StateRecord in proto/store.proto. */
  readonly ancestorAuthVersions: readonly number[];
  /**
   * The timelines of the latest backups that the cluster has restored or has considered for a
   * restore. These timelines must not be listed in `ancestors`. The cluster that made a backup may
   * still be running. If the members of that cluster found their own timeline in `ancestors`, they
   * would conclude that this cluster has replaced theirs, and would give up their newer data.
   */
  readonly restoredFrom: readonly bigint[];
  /**
   * The timelines that were begun by restoring a backup into the running cluster, newest first. The
   * Raft log continues across such a restore, so `id` does not change, and members still identify
   * their timeline by `id`. A new backup, however, records the first entry of this list as its
   * timeline.
   */
  readonly restores: readonly bigint[];
  /** The revision to which the latest repair has jumped, or 0. */
  readonly repairRevision: number;
}

export function readTimeline(state: StateRecord): TimelineRecord {
  return {
    id: state.timelineId,
    origin: state.timelineOrigin,
    ancestors: state.timelineAncestors,
    ancestorAuthVersions: state.ancestorAuthVersions,
    restoredFrom: state.timelineRestoredFrom,
    restores: state.timelineRestores,
    repairRevision: state.repairRevision,
  };
}

/** Converts a timeline to fields of the state record. This is the reverse of `readTimeline`. */
export function timelineFields(timeline: TimelineRecord) {
  return {
    timelineId: timeline.id,
    timelineOrigin: timeline.origin,
    timelineAncestors: timeline.ancestors,
    ancestorAuthVersions: timeline.ancestorAuthVersions,
    timelineRestoredFrom: timeline.restoredFrom,
    timelineRestores: timeline.restores,
    repairRevision: timeline.repairRevision,
  };
}

/**
 * Returns a list of timeline IDs without duplicates. The first is the timeline that new backups
 * record, the second is that timeline's parent, and the rest are the other earlier timelines.
 */
export function timelineChain(timeline: TimelineRecord, clusterId: bigint): bigint[] {
  const { restores, id, ancestors, restoredFrom } = timeline;
  return [...new Set([...restores, id || clusterId, ...ancestors, ...restoredFrom])];
}

/** Why a timeline begins. */
export type TimelineCause =
  /** `authVersion` is the version of the users and roles that was used to authorize the repair. */
  | { readonly kind: 'repair'; readonly id: bigint; readonly authVersion: number }
  /** A new cluster is created from a backup. Its members agree on the timeline's ID later. */
  | { readonly kind: 'restore'; readonly origin: bigint; readonly from: readonly bigint[] }
  | { readonly kind: 'liveRestore'; readonly id: bigint; readonly from: bigint };

/**
 * Returns the first state of a timeline. If the revision jumps, all earlier revisions count as
 * compacted, so that a client that resumes a watch gets an error and reads its keys again.
 */
export function beginTimeline(
  state: StateRecord,
  revision: number,
  cause: TimelineCause,
): StateRecord {
  const parent = readTimeline(state);
  const repairRevision = cause.kind === 'repair' ? revision : parent.repairRevision;
  const timeline = timelineFields({ ...parent, ...lineageAfter(parent, cause), repairRevision });
  const compactRevision = revision > state.revision ? revision : state.compactRevision;
  return { ...state, ...timeline, revision, compactRevision, awaitsJump: false };
}

function lineageAfter(parent: TimelineRecord, cause: TimelineCause): Partial<TimelineRecord> {
  const latest = (ids: readonly bigint[]) =>
    [...new Set(ids)].filter((id) => id !== 0n).slice(0, MAX_PAST_TIMELINES);
  switch (cause.kind) {
    case 'restore':
      return { origin: cause.origin, restoredFrom: latest(cause.from) };
    case 'liveRestore':
      return {
        restores: latest([cause.id, ...parent.restores]),
        restoredFrom: latest([cause.from, ...parent.restoredFrom]),
      };
    case 'repair': {
      const versions = parent.ancestorAuthVersions;
      const replaced = [
        ...[...parent.restores, parent.id].map((id) => ({ id, authVersion: cause.authVersion })),
        ...parent.ancestors.map((id, index) => ({ id, authVersion: versions[index] ?? 0 })),
      ]
        // Leave out the new timeline's own ID, which is already in the list if the repair is
        // repeated after a crash.
        .filter(({ id }) => id !== 0n && id !== cause.id)
        .slice(0, MAX_ANCESTORS);
      return {
        id: cause.id,
        ancestors: replaced.map(({ id }) => id),
        ancestorAuthVersions: replaced.map(({ authVersion }) => authVersion),
        restores: [],
      };
    }
  }
}

/**
 * Returns the revision at which a new timeline continues. Fencing tokens must keep rising, but the
 * new timeline does not know every revision that earlier timelines used, and the same backup may be
 * restored twice. The revision therefore jumps to a number that is derived from the clock and grows
 * faster than a cluster can write.
 *
 * @param known the highest known revision of the earlier timeline, or 0 if none is known
 * @param nowMs milliseconds since 1970
 */
export function raisedRevision(known: number, nowMs: number, logger: Logger): number {
  // Stored data can have revisions that count microseconds since 1970. These must keep rising too.
  const scaled =
    known < LONG_REVISION ? (nowMs - EPOCH_MS) * (MAX_WRITES_PER_SECOND / 1000) : nowMs * 1000;
  const revision = Math.floor(scaled);
  if (revision > known) return revision;
  logger.warn(
    { revision: known, nowMs },
    'the system clock is too far behind: the revision derived from it does not exceed ' +
      'the highest known revision; ' +
      'raising the revision by a fixed amount instead, so fencing tokens may repeat',
  );
  return known + FALLBACK_RAISE;
}

/**
 * Returns the timestamp for a restore into the running cluster. For the cluster's own backup, it is
 * the earliest one for which `raisedRevision` is high enough (docs/contributing/design/backups.md).
 */
export function restoreTimeMs(
  { revision, leases, ownTimelineIds, divergedIds }: MemberStatus,
  backup: Readonly<{ revision: number; timelineId: bigint | undefined; hasJobs: boolean }>,
  nowMs: number,
): number {
  // After a rollback, clients may have seen higher revisions.
  if (divergedIds.length > 0) return nowMs;
  const isOwn = ownTimelineIds.some((id) => id === backup.timelineId);
  // Each lease can still expire, which takes a revision. A watch resumes at the revision after
  // that, which must count as compacted.
  const needed = revision + leases + 2;
  if (!isOwn || backup.revision > revision || needed >= LONG_REVISION) return nowMs;
  const timeOf = (wanted: number) => EPOCH_MS + Math.ceil(wanted / (MAX_WRITES_PER_SECOND / 1000));
  if (!backup.hasJobs) return timeOf(needed);
  // Jobs recognize a restore by a large jump (`predatesRestore`). The jump must not overtake the
  // clock, from which a later timeline may derive its revision.
  return Math.min(nowMs, timeOf(Math.max(needed, backup.revision + FALLBACK_RAISE)));
}
