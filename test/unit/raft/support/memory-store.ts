import { decodeRecords } from '../../../../src/raft/entry-codec.js';
import { StorageError } from '../../../../src/raft/errors.js';
import type { HardState, LogEntry, SnapshotMarker } from '../../../../src/raft/messages.js';
import type { Change, RaftStore } from '../../../../src/raft/ports.js';

/**
 * The Raft log of a member on a simulated disk, which survives crashes. Writes take effect in the
 * order of the calls, at once or on request.
 */
export class MemoryStore implements RaftStore {
  hardState: HardState = { currentTerm: 0, votedFor: null };
  /** The entries after `snapshot`. */
  entries: LogEntry[] = [];
  /** While true, writes wait for `complete`. */
  isHolding = false;
  /** All further writes fail. */
  isBroken = false;
  pending: { label: string; apply(): void; resolve(): void }[] = [];

  constructor(
    public snapshot: SnapshotMarker,
    private readonly onInstalled: () => void,
  ) {}

  holds(index: number, term: number): boolean {
    const { snapshot, entries } = this;
    return index < snapshot.index || [snapshot, ...entries][index - snapshot.index]?.term === term;
  }

  async load() {
    const { hardState, snapshot, entries } = this;
    return { hardState, snapshot, entries: entries.flatMap(copyEntry) };
  }

  save({ hardState, entries }: Change) {
    const copies = entries?.flatMap(copyEntry) ?? [];
    const label = [
      hardState && `term=${hardState.currentTerm} vote=${hardState.votedFor ?? '-'}`,
      entries && `entries ${entries.map(({ index, term }) => `${index}@${term}`).join(' ')}`,
    ];
    return this.submit(label.filter(Boolean).join(' '), () => {
      this.hardState = hardState ?? this.hardState;
      if (!copies[0]) return;
      const kept = copies[0].index - this.snapshot.index - 1;
      if (kept < 0 || kept > this.entries.length) throw new Error(`gap before ${label[1]}`);
      this.entries = [...this.entries.slice(0, kept), ...copies];
    });
  }

  compact(marker: SnapshotMarker) {
    return this.submit(`compact ${marker.index}`, () => {
      if (marker.index < this.snapshot.index || !this.holds(marker.index, marker.term)) {
        throw new Error(`the compaction at ${marker.index} is outside the log`);
      }
      this.#beginAt(marker, true);
    });
  }

  install(marker: SnapshotMarker, keepFollowing: boolean) {
    return this.submit(`install ${marker.index}`, () => {
      this.#beginAt(marker, keepFollowing);
      this.onInstalled();
    });
  }

  async close() {}

  submit(label: string, apply: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.isBroken) return reject(new StorageError('disk is broken'));
      this.pending.push({ label, apply, resolve });
      if (!this.isHolding) this.complete();
    });
  }

  /** Completes the first `count` waiting writes. */
  complete(count = Infinity): void {
    for (const write of this.pending.splice(0, count)) {
      write.apply();
      write.resolve();
    }
  }

  /** The first `written` waiting writes are on disk, although their callers got no reply. */
  crash(written: number): void {
    for (const write of this.pending.splice(0).slice(0, written)) write.apply();
    this.isHolding = false;
  }

  #beginAt(marker: SnapshotMarker, keepFollowing: boolean): void {
    this.entries = keepFollowing ? this.entries.slice(marker.index - this.snapshot.index) : [];
    this.snapshot = marker;
  }
}

/** Copies an entry by encoding it, so that the disk shares no object with the member. */
function copyEntry({ record }: LogEntry): LogEntry[] {
  return decodeRecords(Buffer.from(record));
}
