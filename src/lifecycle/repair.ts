/*
 * Repairs a cluster that has lost its majority. The data of one member become the start of a new
 * timeline, and all other members are removed (docs/contributing/design/lifecycle.md).
 *
 * A repair cannot run while the member is running. `raftkv repair` therefore first runs the checks
 * of `Repair.plan` on the running member, and then restarts the member to carry out the repair.
 */
import { encodeAlarmKey } from '../kv/alarms.js';
import { loadState, stateWrite } from '../kv/load.js';
import { encodeMemberKey, encodeMemberRecord, encodeTombstone } from '../kv/members.js';
import type { KvWrite } from '../kv/ports.js';
import { replay } from '../kv/replay.js';
import { beginTimeline, raisedRevision } from '../kv/timeline.js';
import { formatPaddedId } from '../lib/ids.js';
import type { Logger } from '../lib/logger.js';
import { requireSupported } from '../member/command-version.js';
import { MemberError } from '../member/errors.js';
import { type MemberDisk, openMemberDisk } from '../member/member-disk.js';
import { RaftLog } from '../raft/log.js';
import { allMemberIds } from '../raft/messages.js';
import { hasQuorum } from '../raft/node.js';
import type { Disk } from '../storage/disk.js';
import { type MemberMarker, readMemberMarker, writeMemberMarker } from '../storage/member-store.js';
import { allUrls, ask, type Discovery } from './survey.js';

/**
 * A repair adds this amount to the member's last incarnation number, so that the next incarnation
 * number is higher than any in the log. The margin is needed if the data directory is an older
 * copy, because the log may then hold later incarnations than the directory has recorded.
 */
const SKIPPED_INCARNATIONS = 2 ** 32;

/** How an operator has asked for a repair: with `raftkv repair`, or with `--force-new-cluster`. */
export type RepairTrigger = 'command' | 'flag';

export interface RepairParts {
  readonly disk: Disk;
  readonly logger: Logger;
  /**
   * Whether the process was started with `--force-new-cluster`. This stays true if the process
   * restarts its member, whereas the `RepairTrigger` is `flag` only at the first start.
   */
  readonly hasFlag?: boolean;
  /** A random id for the new cluster. The new timeline gets the same id. */
  readonly newId: bigint;
  /** Milliseconds since 1970. */
  readonly wallClock: () => number;
  /** Asks the member at a peer URL to describe its cluster. Rejects if there is no answer. */
  readonly describe: Discovery['describe'];
}

/**
 * Call this before each start of a member. It repairs the cluster if `trigger` is set, and
 * completes a repair that was interrupted. `--force-new-cluster` takes effect only once. To use the
 * flag again, the operator must first start the process without it.
 *
 * @throws MemberError MEMBER_CANNOT_REPAIR, or DamageError. In both cases the data is unchanged
 */
export async function repairIfDue(
  trigger: RepairTrigger | null,
  parts: RepairParts,
): Promise<void> {
  const { disk, logger } = parts;
  const marker = await readMemberMarker(disk);
  if (!marker?.created) {
    if (trigger === null) return;
    throw cannotRepair(`${disk.path} contains no data; use the data directory of a member`);
  }
  const { forced } = marker;
  if (forced?.stage === 'done' && trigger === 'flag') {
    const text = '--force-new-cluster was already used at an earlier start and has no effect';
    logger.warn({ clusterId: formatPaddedId(marker.clusterId) }, `${text}; remove it`);
  } else if (trigger !== null || forced?.stage === 'begun') {
    await repair(marker, trigger, parts);
  } else if (forced?.stage === 'done' && !parts.hasFlag) {
    await writeMemberMarker(disk, { ...marker, forced: { ...forced, stage: 'over' } });
  }
}

/**
 * Records in the marker file that `--force-new-cluster` has already been used. A replica that
 * rejoins its cluster as a new member gets a new marker file, which has no record of the earlier
 * repair. Without this call, the flag would cause a second repair at the next start.
 *
 * Call this for each member that starts while the flag is set, before the member receives data.
 */
export async function markFlagAsUsed(disk: Disk): Promise<void> {
  const marker = await readMemberMarker(disk);
  if (marker === null || marker.forced) return;
  const forced = { formerClusterId: marker.clusterId, stage: 'done' } as const;
  await writeMemberMarker(disk, { ...marker, forced });
}

async function repair(
  marker: MemberMarker,
  trigger: RepairTrigger | null,
  parts: RepairParts,
): Promise<void> {
  const { disk, logger, newId, describe } = parts;
  const { memberId } = marker;
  const begun = marker.forced?.stage === 'begun' ? marker.forced : null;
  const clusterId = begun ? marker.clusterId : newId;
  const formerClusterId = begun?.formerClusterId ?? marker.clusterId;
  const record = (stage: 'begun' | 'done' | 'over') =>
    writeMemberMarker(disk, { ...marker, clusterId, forced: { formerClusterId, stage } });

  const identity = { ...marker, initialMembers: [] };
  const data = await openMemberDisk(identity, disk, { logger, isAlone: true });
  try {
    const { configuration } = new RaftLog(data.loaded.snapshot, data.loaded.entries);
    if (!allMemberIds(configuration).includes(memberId)) {
      throw cannotRepair(
        'the member was removed, or has not received its data; use another member',
      );
    }
    if (!begun && trigger === 'flag') {
      const { answers } = await ask(allUrls(data.raftStore.knownMembers), describe, memberId);
      const peers = answers.filter(({ cluster }) => cluster?.clusterId === marker.clusterId);
      const isAnswering = (voter: bigint) =>
        voter === memberId || peers.some(({ id }) => id === voter);
      if (peers.length > 0 && hasQuorum(configuration, isAnswering)) {
        throw cannotRepair('a majority of the voters is reachable; remove --force-new-cluster');
      }
    }
    // Record the repair only after the checks above, so that the member can return to its cluster
    // if a check fails. But record the repair before changing the data, because once the member is
    // the only voter, it must never run with the old cluster id.
    await record('begun');
    const revision = await keepOnlyMember(data, memberId, clusterId, parts);
    // The stage `done` prevents `--force-new-cluster` from causing another repair at the next
    // start.
    const hasFlag = trigger === 'flag' || marker.forced?.stage === 'done';
    await record(hasFlag ? 'done' : 'over');
    const ids = {
      clusterId: formatPaddedId(clusterId),
      formerClusterId: formatPaddedId(formerClusterId),
    };
    const advice = hasFlag ? '; remove --force-new-cluster' : '';
    logger.warn({ ...ids, revision }, `created a new cluster with this member only${advice}`);
  } finally {
    await data.close();
  }
}

/**
 * Turns the data of a stopped member into the start of a child timeline. Members of the parent
 * timeline stop when they learn of the child timeline. It is safe to call this function again after
 * a crash.
 *
 * All entries of the log are applied, whether or not they are committed, and the log is then
 * compacted. So it does not matter whether a membership change was in progress.
 *
 * @returns the new revision
 */
async function keepOnlyMember(
  { loaded, raftStore, keySpace }: MemberDisk,
  memberId: bigint,
  timelineId: bigint,
  { wallClock, logger }: RepairParts,
): Promise<number> {
  // Read the version of the users and roles before replaying the log. The repair was authorized
  // against this version. The replay could raise the version by applying entries that were never
  // committed.
  const authVersion = keySpace.kv.auth.version;
  const unapplied = loaded.entries.filter(({ index }) => index > keySpace.kv.appliedIndex);
  const kv = await replay(keySpace.kv, unapplied, requireSupported, () => keySpace.reload());

  const revision = raisedRevision(kv.revision, wallClock(), logger);
  const members = kv.members().map((member) => ({ ...member, isLearner: false }));
  const records = members.map((member): KvWrite => {
    const value = member.id === memberId ? encodeMemberRecord(member) : encodeTombstone(member.id);
    return { table: 'member', key: encodeMemberKey(member.id), value };
  });
  // Delete the alarms of the removed members. Otherwise those alarms would block writes
  // permanently.
  const alarms = kv.alarms
    .list()
    .filter((alarm) => alarm.memberId !== memberId)
    .map((alarm): KvWrite => ({ table: 'alarm', key: encodeAlarmKey(alarm), value: null }));
  const cause = { kind: 'repair', id: timelineId, authVersion } as const;
  await keySpace.withStore(async (store) => {
    const state = beginTimeline(await loadState(store), revision, cause);
    await store.write([...records, ...alarms, stateWrite(state)]);
  });

  const configuration = { voters: [memberId], learners: [] };
  await raftStore.compact({ index: kv.appliedIndex, term: kv.appliedTerm, configuration });
  await raftStore.saveKnownMembers(members.filter(({ id }) => id === memberId));
  await raftStore.saveTimeline({ ...kv.timeline, id: timelineId });
  // Clear `isRefused`. The old cluster may have refused this data as outdated, but it is the
  // only data that the new cluster has.
  await raftStore.saveIncarnations({
    published: raftStore.incarnations.published + SKIPPED_INCARNATIONS,
    isRefused: false,
  });
  return revision;
}

function cannotRepair(reason: string): MemberError {
  return new MemberError('MEMBER_CANNOT_REPAIR', `cannot create a new cluster: ${reason}`);
}
