import { encodeMemberKey, encodeMemberRecord, type MemberRecord } from '../kv/members.js';
import type { KvStore, KvWrite } from '../kv/ports.js';
import { readState, stateWrite, type StateRecord } from '../kv/load.js';
import type { Disk } from '../storage/disk.js';
import { openMemberStore } from '../storage/member-store.js';
import { type EtcdBackup, FIRST_ENTRY } from './etcd-backup.js';

/** The member to create from a backup. */
export interface RestoreOptions {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** All members of the new cluster. */
  readonly members: readonly MemberRecord[];
  /**
   * Added to the revision of the backup. If it is above 0, all history counts as compacted. So a client that has seen revisions after the
   * backup gets an error, and not other changes under the same revisions. See `raftkv snapshot restore --bump-revision`.
   */
  readonly bumpRevision: number;
}

/** Creates a member of a new cluster in an empty data directory. All members must be created from the same backup. */
export async function restoreMember(disk: Disk, backup: EtcdBackup, options: RestoreOptions): Promise<void> {
  const { memberId, clusterId, members } = options;
  const voters = members.map(({ id }) => id).sort((a, b) => (a < b ? -1 : 1));
  const snapshot = { ...FIRST_ENTRY, configuration: { voters, learners: [] } };
  const store = await openMemberStore(disk, {
    identity: null,
    bootstrap: { memberId, clusterId, snapshot, fill: (kv) => fill(kv, backup, options) },
    appliedIndexOf: (kv) => readState(kv)?.appliedIndex ?? 0,
  });
  await store.close();
}

async function fill(kv: KvStore, backup: EtcdBackup, { members, bumpRevision }: RestoreOptions): Promise<void> {
  for (const writes of backup.writes()) await kv.write(writes, { sync: false });
  const records = members.map((member): KvWrite => {
    return { table: 'member', key: encodeMemberKey(member.id), value: encodeMemberRecord(member) };
  });
  const restored = { ...bumped(backup.state(), bumpRevision), memberRecords: records.length };
  await kv.write([...records, stateWrite(restored)], { sync: true });
}

/** The member removes the compacted revisions from the disk after its start. */
function bumped(state: StateRecord, by: number): StateRecord {
  if (by === 0) return state;
  const revision = state.revision + by;
  return { ...state, revision, compactRevision: revision };
}
