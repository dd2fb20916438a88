import { setImmediate as nextTurn } from 'node:timers/promises';
import { crc32 } from 'node:zlib';
import { type StateRecord, stateWrite } from '../../kv/load.js';
import { encodeMemberKey, encodeMemberRecord, type MemberRecord } from '../../kv/members.js';
import type { KvStore, KvWrite } from '../../kv/ports.js';
import { beginTimeline } from '../../kv/timeline.js';
import { leaseMask } from '../../lib/lease-names.js';
import { partsOf } from '../../lib/parts.js';
import type { Disk } from '../../storage/disk.js';
import { createMemberStore } from '../../storage/member-store.js';
import { FIRST_ENTRY, inBatches } from '../format/conversion.js';
import type { EtcdBackup } from '../format/reader.js';

/** A member, and the cluster that it belongs to after a restore or a join. */
export interface ClusterMember {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** All members of the cluster, including this one. */
  readonly members: readonly MemberRecord[];
}

export interface RestoreOptions extends ClusterMember {
  /**
   * The number to add to the backup's revision. If this number is above 0, all history counts as
   * compacted. This protects a client that has seen revisions newer than the backup: it gets an
   * error, and never sees different changes under the same revision numbers. The leases then get
   * new IDs too. See `raftkv snapshot restore --bump-revision`.
   */
  readonly bumpRevision: number;
  /** See StateRecord in proto/store.proto. */
  readonly awaitsJump?: boolean;
  /** See TimelineRecord. */
  readonly restoredFrom?: readonly bigint[];
  /** If set, the restored cluster starts with the alarm RESTORED. */
  readonly automaticRestore?: StateRecord['automaticRestore'];
  /**
   * Whether an operator runs the restore. If a manual restore crashes, a member refuses to start in
   * the directory. If an automatic restore crashes, the member treats the directory as empty.
   */
  readonly isManual?: boolean;
  /** Called periodically with the bytes written so far. If it throws, the restore fails. */
  readonly onProgress?: ((writtenBytes: number) => void) | undefined;
}

/**
 * Creates a member of a new cluster in an empty data directory. The other members are created
 * from the same backup, or receive a snapshot.
 */
export async function restoreMember(
  disk: Disk,
  backup: EtcdBackup,
  options: RestoreOptions,
): Promise<void> {
  const { memberId, clusterId, members } = options;
  const voters = members.map(({ id }) => id).sort((a, b) => (a < b ? -1 : 1));
  await createMemberStore(disk, {
    memberId,
    clusterId,
    snapshot: { ...FIRST_ENTRY, configuration: { voters, learners: [] } },
    knownMembers: members,
    isRestored: options.isManual === true,
    fill: (kv) => fill(kv, backup, options),
  });
}

async function fill(kv: KvStore, backup: EtcdBackup, options: RestoreOptions): Promise<void> {
  const { members, bumpRevision, restoredFrom = [], awaitsJump = false } = options;
  const { automaticRestore, onProgress } = options;
  const revision = backup.revision + bumpRevision;
  // Members that are restored separately must derive the same mask.
  const mask = bumpRevision === 0 ? 0n : leaseMask(crc32(String(revision)));
  let writtenBytes = 0;
  // Members that differ in `awaitsJump` must refuse each other, as if their data differed.
  let checksum = Number(awaitsJump);
  let writing = Promise.resolve();
  for (const batch of inBatches(backup.writes(mask))) {
    for (const { key, value } of batch) {
      checksum = crc32(key, checksum);
      for (const part of value?.length ? partsOf(value) : []) checksum = crc32(part, checksum);
      writtenBytes += key.length + (value?.length ?? 0);
    }
    await writing;
    onProgress?.(writtenBytes);
    writing = kv.write(batch);
    writing.catch(() => undefined); // it may fail before it is awaited
    // Let the write begin. Another thread completes it while this one converts the next batch.
    await nextTurn();
  }
  await writing;
  const records = members.map((member): KvWrite => {
    return { table: 'member', key: encodeMemberKey(member.id), value: encodeMemberRecord(member) };
  });
  // `origin` identifies the restored data, so all members that restore the same data get the same
  // value.
  const origin = BigInt.asUintN(64, (BigInt(revision) << 32n) | BigInt(checksum));
  const cause = { kind: 'restore', origin, from: restoredFrom } as const;
  const state = beginTimeline(backup.state(), revision, cause);
  await kv.write([...records, stateWrite({ ...state, automaticRestore, awaitsJump })]);
}
