import { CommandKind, encodeCommand } from '../../kv/commands.js';
import { changedMembers, encodeMemberChange, type MemberChange } from '../../kv/members.js';
import { type Logger, silentLogger } from '../../lib/logger.js';
import { withoutOutgoing } from '../../raft/configuration.js';
import { makeEntry } from '../../raft/entry-codec.js';
import { RaftLog } from '../../raft/log.js';
import type { LogEntry, MemberId } from '../../raft/messages.js';
import type { Disk } from '../../storage/disk.js';
import { DamageError } from '../../storage/errors.js';
import {
  type MemberMarker,
  readMemberMarker,
  writeMemberMarker,
} from '../../storage/member-store.js';
import { MemberError } from '../errors.js';
import { openMemberDisk } from '../member-disk.js';
import { configurationOf, membersOf } from './reconfiguration.js';

/**
 * Added to the number of the last incarnation. The log may hold later incarnations, if this
 * directory is an older copy.
 */
const SKIPPED_INCARNATIONS = 2 ** 32;

export interface ForceOptions {
  /** Must differ from the id of every other cluster. */
  readonly newClusterId: bigint;
  /** Random, below 2^48. Identifies the proposals, like the boot id of a running member. */
  readonly bootId: number;
  readonly logger?: Logger;
}

/** `already`: an earlier start created the new cluster, and this call changed nothing. */
export interface Forced {
  readonly kind: 'done' | 'already';
  readonly memberId: MemberId;
  readonly clusterId: bigint;
  readonly formerClusterId: bigint;
  /** The members that were removed. */
  readonly left: readonly MemberId[];
}

/**
 * Creates a new cluster with one member from the data of that member. Use it after the majority of
 * the old cluster is permanently lost. All entries in the log become committed, including those
 * that the old cluster had not committed yet. Writes that only the lost members had stored are
 * lost. The new cluster has a new id, so that it ignores members of the old cluster that come back.
 *
 * The other members are removed by entries appended to the log, one per member, as a leader would
 * do. The member's marker file records the progress: after a crash the next call starts again.
 *
 * Rejects with DamageError if the directory has no member, and with MEMBER_REMOVED if the member
 * was removed from its cluster.
 */
export async function forceNewCluster(disk: Disk, options: ForceOptions): Promise<Forced> {
  const marker = await readMemberMarker(disk);
  if (marker === null || !marker.created) {
    throw new DamageError(
      disk.path,
      'no member has its data here',
      'give the data directory of a member',
    );
  }
  const { memberId } = marker;
  const previous = marker.forced;
  if (previous?.stage === 'done') {
    return {
      kind: 'already',
      memberId,
      clusterId: marker.clusterId,
      formerClusterId: previous.formerClusterId,
      left: [],
    };
  }
  const isBegun = previous?.stage === 'begun';
  const clusterId = isBegun ? marker.clusterId : options.newClusterId;
  const formerClusterId = isBegun ? previous.formerClusterId : marker.clusterId;
  const forced = (stage: 'begun' | 'done') => ({
    ...marker,
    clusterId,
    forced: { formerClusterId, stage },
  });
  const left = await removeOtherMembers(disk, marker, forced('begun'), options);
  await writeMemberMarker(disk, forced('done'));
  return { kind: 'done', memberId, clusterId, formerClusterId, left };
}

async function removeOtherMembers(
  disk: Disk,
  { memberId, clusterId }: MemberMarker,
  begun: MemberMarker,
  { bootId, logger = silentLogger }: ForceOptions,
): Promise<readonly MemberId[]> {
  const store = await openMemberDisk({ memberId, clusterId, initialMembers: [] }, disk, {
    logger,
    isAlone: true,
  });
  try {
    const { hardState, snapshot, entries } = store.loaded;
    const log = new RaftLog(snapshot, entries);
    const { voters, learners } = log.configuration;
    const others = [...voters, ...learners].filter((id) => id !== memberId);
    if (!voters.includes(memberId) && !learners.includes(memberId)) {
      throw new MemberError(
        'MEMBER_REMOVED',
        'the member was removed from its cluster, or has not received its data yet',
      );
    }
    // After the checks, so that a rejected member can return to its cluster. Before the log
    // changes, because a member that is a majority by itself must never use the id of the old
    // cluster.
    await writeMemberMarker(disk, begun);
    // The data may have been refused in the old cluster. The new one has no others.
    await store.raftStore.saveIncarnations({
      published: store.raftStore.incarnations.published + SKIPPED_INCARNATIONS,
      isRefused: false,
    });
    const changes = others.map((id): MemberChange => ({ kind: 'remove', id }));
    if (learners.includes(memberId)) changes.unshift({ kind: 'promote', id: memberId });
    if (changes.length === 0 && !log.configuration.outgoingVoters) return others;
    // A new term: this member has not voted for another candidate in it.
    const term = hardState.currentTerm + 1;
    const newEntries: LogEntry[] = [];
    let configuration = withoutOutgoing(log.configuration);
    const append = (payload: Buffer) =>
      newEntries.push(
        makeEntry(log.lastIndex + 1 + newEntries.length, term, payload, configuration),
      );
    if (log.configuration.outgoingVoters) append(Buffer.alloc(0)); // ends a joint change
    for (const [sequence, change] of changes.entries()) {
      configuration = configurationOf(changedMembers(membersOf(configuration), change));
      const payload = encodeCommand(
        CommandKind.changeMember,
        bootId,
        sequence + 1,
        encodeMemberChange(change),
      );
      append(payload);
    }
    await store.raftStore.save({
      hardState: { currentTerm: term, votedFor: memberId },
      entries: newEntries,
    });
    return others;
  } finally {
    await store.close();
  }
}
