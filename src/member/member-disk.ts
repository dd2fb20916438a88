import { emptyStateAt, stateWrite } from '../kv/load.js';
import { KvStateMachine, type KvStateMachineOptions } from '../kv/state-machine.js';
import { formatPaddedId } from '../lib/ids.js';
import { type Logger, silentLogger } from '../lib/logger.js';
import { RaftLog } from '../raft/log.js';
import { voterSets } from '../raft/node.js';
import type { Loaded } from '../raft/ports.js';
import type { Disk } from '../storage/disk.js';
import { OtherMemberError } from '../storage/errors.js';
import { createMemberStore, MEMBER_FILE, readMemberMarker } from '../storage/member-store.js';
import { CHECKPOINT_FILE } from '../storage/raft-records.js';
import { RaftStoreOnDisk } from '../storage/raft-store.js';
import { requireSupported } from './command-version.js';
import { KeySpace, NO_DATA } from './key-space.js';
import type { MemberOptions, Tuning } from './options.js';

type Identity = Pick<
  MemberOptions,
  'memberId' | 'clusterId' | 'initialMembers' | 'joinedMembers' | 'firstRevision'
>;

/** The opened and verified databases of a member. */
export interface MemberDisk {
  readonly loaded: Loaded;
  readonly raftStore: RaftStoreOnDisk;
  readonly keySpace: KeySpace;
  /** Rejects if the next start would not find the data that this member is using. */
  readonly requirePresent: () => Promise<void>;
  close(): Promise<void>;
}

export interface OpenOptions extends Pick<KvStateMachineOptions, 'requireMemory'> {
  readonly logger?: Logger;
  readonly tuning?: Tuning | undefined;
  /**
   * True if this member cannot expect a snapshot from a leader, even though its log names other
   * voters. This is the case during a repair.
   */
  readonly isAlone?: boolean;
}

/**
 * Opens the data of a member, or creates it in an empty data directory. Rejects if the data is
 * damaged, with one exception: if only the key space is damaged and there are other voters, the
 * call succeeds, because a snapshot from the leader can replace the key space.
 */
export async function openMemberDisk(
  identity: Identity,
  disk: Disk,
  options: OpenOptions = {},
): Promise<MemberDisk> {
  const { memberId, clusterId } = identity;
  const { logger = silentLogger } = options;
  const marker = await readMemberMarker(disk);
  if (!marker?.created) {
    await createMember(identity, disk);
  } else if (marker.clusterId !== clusterId || marker.memberId !== memberId) {
    throw new OtherMemberError(
      `data directory ${disk.path} belongs to member ` +
        `${formatPaddedId(marker.memberId)} of cluster ` +
        `${formatPaddedId(marker.clusterId)}, ` +
        `not to member ${formatPaddedId(memberId)} of cluster ${formatPaddedId(clusterId)}`,
    );
  }
  const raftStore = await RaftStoreOnDisk.open(disk, logger, options.tuning?.minFreedLogBytes);
  const keySpace = new KeySpace(
    disk,
    raftStore.generation,
    await KvStateMachine.open(NO_DATA),
    logger,
    { ...options.tuning, requireMemory: options.requireMemory },
  );
  const close = () => keySpace.close().finally(() => raftStore.close());
  try {
    const loaded = await raftStore.load();
    const log = new RaftLog(loaded.snapshot, loaded.entries);
    const isAlone =
      options.isAlone === true ||
      voterSets(log.configuration)
        .flat()
        .every((voter) => voter === memberId);
    await keySpace.rewriteIfDamaged(isAlone, () => raftStore.install(log.marker, true));
    await keySpace.open(log);
    if (keySpace.damage && isAlone) throw keySpace.damage.error;
    const { kv } = keySpace;
    // Skip the version check in two cases. A member without data learns the command version only
    // from its first snapshot. A removed member must report its removal, not a version error.
    if (kv.members().length > 0 && !kv.removedMembers.has(memberId)) {
      requireSupported(kv.commandVersion, options.tuning?.commandVersion);
    }
    const requirePresent = async () => disk.requirePresent?.([MEMBER_FILE, CHECKPOINT_FILE]);
    return { loaded, raftStore, keySpace, requirePresent, close };
  } catch (error) {
    await close();
    throw error;
  }
}

/**
 * Creates the data of a new member. If the member joins an existing cluster, `initialMembers` is
 * empty, and the member's key space stays empty until it receives a snapshot.
 */
function createMember(
  { memberId, clusterId, initialMembers, joinedMembers = [], firstRevision }: Identity,
  disk: Disk,
): Promise<void> {
  const voters = initialMembers.map(({ id }) => id).sort((a, b) => (a < b ? -1 : 1));
  return createMemberStore(disk, {
    memberId,
    clusterId,
    snapshot: { index: 0, term: 0, configuration: { voters, learners: [] } },
    knownMembers: voters.length > 0 ? initialMembers : joinedMembers,
    fill: async (store) => {
      if (firstRevision !== undefined) await store.write([stateWrite(emptyStateAt(firstRevision))]);
      const kv = await KvStateMachine.open(store);
      kv.bootstrapMembers(initialMembers);
      await kv.flush();
    },
  });
}
