import { KvStateMachine } from '../kv/state-machine.js';
import { FRESH_STATE, readState, totalRecords } from '../kv/load.js';
import { asError } from '../lib/errors.js';
import { RaftLog } from '../raft/log.js';
import type { Configuration, LogIndex, SnapshotMarker } from '../raft/messages.js';
import type { IncomingSnapshot, Loaded, OutgoingSnapshot } from '../raft/ports.js';
import type { Disk } from '../storage/disk.js';
import { type MemberStore, openMemberStore } from '../storage/member-store.js';
import type { RaftStoreOnDisk } from '../storage/raft-store.js';
import type { KvStoreOnDisk } from '../storage/kv-store.js';
import { SnapshotWriter } from '../storage/snapshot-stream.js';
import type { Backup } from './api.js';
import { backupChunks } from './backup.js';
import type { MemberOptions } from './options.js';
import { isDamage, type StateStore } from './replicated-state.js';

/** The opened and verified databases of a member. */
export interface MemberDisk {
  readonly loaded: Loaded;
  readonly raftStore: RaftStoreOnDisk;
  readonly state: StateStore;
  /** Set if the state machine's data were damaged: `state` is empty until a snapshot is installed. Null if they are intact. */
  readonly damage: Error | null;
  close(): Promise<void>;
}

/**
 * Opens the data of a member, or creates them in an empty data directory. Rejects if they are damaged. Exception: if only the
 * state machine's data are damaged and there are other voters, a snapshot from the leader can replace them.
 */
export async function openMemberDisk(options: MemberOptions, disk: Disk): Promise<MemberDisk> {
  const { memberId, clusterId, initialMembers } = options;
  const snapshot: SnapshotMarker = { index: 0, term: 0, configuration: configurationOf(initialMembers) };
  const store = await openMemberStore(disk, {
    identity: { memberId, clusterId },
    bootstrap: {
      memberId,
      clusterId,
      snapshot,
      fill: async (kv) => {
        // A joining member has no state until it receives a snapshot.
        if (initialMembers.length === 0) return;
        const state = await KvStateMachine.open(kv);
        state.bootstrapMembers(initialMembers);
        await state.flush({ sync: true });
        state.close();
      },
    },
    appliedIndexOf: (kv) => readState(kv)?.appliedIndex ?? null,
    canReplaceKv: isDamage,
  });
  try {
    const loaded = await store.raft.load();
    const { state, damage } = await openState(disk, store, options, loaded.snapshot.index);
    if (damage !== null && !hasOtherVoters(loaded, memberId)) throw damage;
    return { loaded, raftStore: store.raft, state, damage, close: () => store.close() };
  } catch (error) {
    await store.close();
    throw error;
  }
}

async function openState(
  disk: Disk,
  { kv: store, kvDamage }: MemberStore,
  options: MemberOptions,
  logBegin: LogIndex,
): Promise<Pick<MemberDisk, 'state' | 'damage'>> {
  let damage = kvDamage;
  if (damage !== null) await store.giveUp();
  const open = () => KvStateMachine.open(store, { onDamage: (error) => state.onDamage(error) });
  const kv = await open().catch(async (thrown: unknown) => {
    if (!isDamage(thrown)) throw thrown;
    damage = thrown;
    await store.giveUp();
    return open();
  });
  const state: StateStore = new StateStoreOnDisk(disk, store, options, kv, damage && logBegin);
  return { state, damage };
}

function hasOtherVoters({ snapshot, entries }: Loaded, memberId: bigint): boolean {
  const { voters } = new RaftLog(snapshot, entries).configuration;
  return voters.some((voter) => voter !== memberId);
}

function configurationOf(members: MemberOptions['initialMembers']): Configuration {
  return { voters: members.map((member) => member.id).sort((a, b) => (a < b ? -1 : 1)), learners: [] };
}

class StateStoreOnDisk implements StateStore {
  onDamage = (error: Error): Error => error;
  /** Number of installed snapshots. A read that began before the last one fails because its store is closed, not damaged. */
  #generation = 0;

  constructor(
    private readonly disk: Disk,
    private readonly store: KvStoreOnDisk,
    private readonly options: MemberOptions,
    readonly kv: KvStateMachine,
    readonly damagedAt: LogIndex | null,
  ) {}

  async openSnapshot(configurationAt: (index: LogIndex) => Configuration): Promise<OutgoingSnapshot> {
    const view = this.store.view();
    const state = readState(view);
    const { appliedIndex: index, appliedTerm: term, revision } = state ?? FRESH_STATE;
    const marker: SnapshotMarker = { index, term, configuration: configurationAt(index) };
    const { clusterId, memberId } = this.options;
    const stream = view.stream({ clusterId, memberId, marker, revision }, state ? totalRecords(state) : 0);
    return { marker, nextChunk: () => this.#detectDamage(() => stream.nextChunk()), close: () => stream.close() };
  }

  openBackup(recordBytes: number): Backup {
    const view = this.store.view();
    const chunks = backupChunks(view, recordBytes);
    return {
      nextChunk: () => this.#detectDamage(async () => (await chunks.next()).value ?? null),
      close: () => chunks.return(undefined).then(() => view.close()),
    };
  }

  async receiveSnapshot(): Promise<IncomingSnapshot> {
    return SnapshotWriter.open(this.disk);
  }

  async installSnapshot(): Promise<KvStateMachine> {
    this.#generation++;
    await this.store.installIncoming();
    return KvStateMachine.open(this.store, { onDamage: (error) => this.onDamage(error) });
  }

  sizeBytes(): Promise<number> {
    return this.store.sizeBytes();
  }

  freeBytes(): Promise<number> {
    return this.disk.freeBytes();
  }

  compact(): Promise<void> {
    return this.#detectDamage(() => this.store.compact());
  }

  async #detectDamage<T>(read: () => Promise<T>): Promise<T> {
    const generation = this.#generation;
    try {
      return await read();
    } catch (thrown) {
      throw generation === this.#generation ? this.onDamage(asError(thrown)) : thrown;
    }
  }
}
