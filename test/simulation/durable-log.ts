import { decodeRecords } from '../../src/raft/entry-codec.js';
import type { HardState, LogIndex, Term } from '../../src/raft/messages.js';
import { FIRST_RAFT_DATABASE, isRaftDatabase, kvDatabase } from '../../src/storage/disk.js';
import { CHECKPOINT_FILE, decodeState } from '../../src/storage/raft-records.js';
import type { Batch, Pairs } from '../../src/testing/simulation/volume.js';
import type { VolumeObserver } from './faulty-volume.js';

const CHUNK_PREFIX = 'e';

/**
 * What a power cut at this moment would leave of one member's log, term and vote. Updated with each
 * sync.
 */
export class DurableLog implements VolumeObserver {
  hardState: HardState = { currentTerm: 0, votedFor: null };
  /** The number of the last incarnation that the member may have published. */
  publishedIncarnation = 0;
  lastIndex: LogIndex = 0;
  /** The log begins after this index. Earlier entries are in the state machine's store. */
  #marker = { index: 0, term: 0 };
  kvDatabase = kvDatabase(0);
  #terms: Term[] = [];

  /** @param files the files of the member's volume */
  constructor(private readonly files: () => ReadonlyMap<string, Buffer>) {}

  /** The database that a start would read. */
  get raftDatabase(): string {
    const checkpoint = this.files().get(CHECKPOINT_FILE)?.toString() ?? '{}';
    return (JSON.parse(checkpoint) as { database?: string }).database ?? FIRST_RAFT_DATABASE;
  }

  onSynced(database: string, batches: readonly Batch[]): void {
    if (!isRaftDatabase(database)) return;
    for (const { operations } of batches) {
      for (const [key, value] of operations) if (value !== null) this.#put(key, value);
    }
  }

  /** The disk has lost or changed data. The log becomes what is still readable. */
  onDamaged(database: string, content: Pairs): void {
    if (database !== this.raftDatabase) return;
    this.#terms = [];
    for (const [key, value] of content.entries()) {
      try {
        this.#put(key, value);
      } catch {
        // A record with a flipped bit: the member will not be able to read it either.
      }
    }
  }

  holds(index: LogIndex, term: Term): boolean {
    if (index <= this.#marker.index) {
      return index < this.#marker.index || term === this.#marker.term;
    }
    return index <= this.lastIndex && this.#terms[index] === term;
  }

  #put(key: string, value: Buffer): void {
    if (key === 's') {
      const state = decodeState(value);
      if (state === null) throw new Error('the record of term and vote cannot be read back');
      this.hardState = { currentTerm: state.currentTerm, votedFor: state.candidateId || null };
      this.publishedIncarnation = state.publishedIncarnation;
      this.lastIndex = state.lastIndex;
      this.#marker = { index: state.snapshotIndex, term: state.snapshotTerm };
      this.kvDatabase = kvDatabase(state.generation);
    } else if (key.startsWith(CHUNK_PREFIX)) {
      for (const { index, term } of decodeRecords(value)) this.#terms[index] = term;
    }
  }
}
