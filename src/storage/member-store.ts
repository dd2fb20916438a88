import type { KvStore } from '../kv/ports.js';
import { VERSION } from '../lib/version.js';
import type { SnapshotMarker } from '../raft/messages.js';
import { readJsonFile, writeJsonFile } from './checksums.js';
import { DATABASES, type Disk, kvDatabase, RAFT_DATABASES } from './disk.js';
import { DamageError, IncompleteRestoreError, NewerFormatError } from './errors.js';
import { KvStoreOnDisk } from './kv-store.js';
import type { KnownMember } from './raft-records.js';
import { RaftStoreOnDisk } from './raft-store.js';

/** The file that records which member owns the data directory. */
export const MEMBER_FILE = 'member.meta';

/**
 * The format version of the whole data directory. Every later release must be able to read a
 * directory in this format. docs/decisions/0026 has the rules for introducing a new format.
 */
const FORMAT = 4;

export interface MemberMarker {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /**
   * True once the databases of both the log and the key space have been created. Until then, they
   * are created from scratch each time the member starts.
   */
  readonly created: boolean;
  /**
   * Set while a restore has begun but is not complete. No member may start in the directory then,
   * not even a new one.
   */
  readonly restoring?: true;
  readonly forced?: ForcedMark;
}

/**
 * Records a repair, in which this member formed a new cluster from its own data, as
 * `--force-new-cluster` does. A new member also gets this record if that option is still set when
 * the member starts. The record keeps the option from causing another repair after a restart.
 */
interface ForcedMark {
  readonly formerClusterId: bigint;
  /**
   * The progress of the repair:
   * - `begun`: the cluster id has been replaced, but the other members might not have been removed
   *   yet.
   * - `done`: the repair is complete. If `--force-new-cluster` is still set, the option has no
   *   effect.
   * - `over`: after the repair, the member has started without `--force-new-cluster`, so the option
   *   may be used again.
   */
  readonly stage: 'begun' | 'done' | 'over';
}

type MarkerDisk = Pick<Disk, 'path' | 'readFile'>;

/**
 * Reads MEMBER_FILE. Resolves to null if the directory has never had a member.
 * @throws NewerFormatError, DamageError, IncompleteRestoreError
 */
export async function readMemberMarker(disk: MarkerDisk): Promise<MemberMarker | null> {
  const marker = await readAnyMarker(disk);
  if (marker?.restoring) throw new IncompleteRestoreError(disk.path);
  return marker;
}

/** @throws NewerFormatError, DamageError */
export async function hasIncompleteRestore(disk: MarkerDisk): Promise<boolean> {
  return (await readAnyMarker(disk))?.restoring === true;
}

async function readAnyMarker(disk: MarkerDisk): Promise<MemberMarker | null> {
  const content = await readJsonFile<MemberMarker & { readonly format: number }>(disk, MEMBER_FILE);
  if (content === null) return null;
  const { format, ...marker } = content;
  if (format === FORMAT) return marker;
  throw new NewerFormatError(
    `data directory ${disk.path} has format ${format}, but raftkv ${VERSION} reads format ` +
      `${FORMAT}. Nothing was changed; start the version that wrote the directory, ` +
      'or restore a backup',
  );
}

export function writeMemberMarker(disk: Disk, marker: MemberMarker): Promise<void> {
  return writeJsonFile(disk, MEMBER_FILE, { format: FORMAT, ...marker });
}

/** The initial content of a new member. */
export interface NewMember {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The marker at which the member's log begins. */
  readonly snapshot: SnapshotMarker;
  readonly knownMembers: readonly KnownMember[];
  /**
   * Whether the data comes from a backup. If so, the directory is marked as `restoring` until all
   * data is written. After a crash, this mark keeps any member from starting in the directory
   * until the restore has been repeated.
   */
  readonly isRestored?: boolean;
  /**
   * Writes the initial data of the state machine to `kv`. Afterwards, the applied index in `kv`
   * must be `snapshot.index`.
   */
  fill(kv: KvStore): Promise<void>;
}

/**
 * Creates the databases of a member. If a crash interrupts this, the next call starts over.
 *
 * @throws the errors of assertNoData
 */
export async function createMemberStore(disk: Disk, member: NewMember): Promise<void> {
  const { memberId, clusterId } = member;
  await assertNoData(disk);
  const begun = { memberId, clusterId, created: false };
  await writeMemberMarker(disk, member.isRestored ? { ...begun, restoring: true } : begun);
  for (const name of [...RAFT_DATABASES, kvDatabase(0)]) await disk.remove(name);
  await RaftStoreOnDisk.create(disk, member.snapshot, member.knownMembers);
  const kv = await KvStoreOnDisk.open(disk, kvDatabase(0), { create: true });
  await member.fill(kv).finally(() => kv.close());
  await writeMemberMarker(disk, { memberId, clusterId, created: true });
}

/**
 * Checks that the directory holds no data that createMemberStore would destroy. Leftovers of an
 * interrupted call of createMemberStore do not count as data.
 *
 * @throws DamageError
 */
export async function assertNoData(disk: Disk): Promise<void> {
  if ((await readAnyMarker(disk))?.created === false && !(await RaftStoreOnDisk.isUsed(disk))) {
    return;
  }
  for (const name of DATABASES) {
    if (!(await disk.exists(name))) continue;
    throw new DamageError(
      `${disk.path}/${MEMBER_FILE}`,
      `the file is missing or incomplete, but ${disk.describeLocation(name)} contains data`,
    );
  }
}
