import { decodeRecords } from '../../../src/raft/entry-codec.js';
import { StorageError } from '../../../src/raft/errors.js';
import type {
  HardState,
  LogEntry,
  LogIndex,
  SnapshotMarker,
  Term,
} from '../../../src/raft/messages.js';
import type { Change, Loaded, RaftStore } from '../../../src/raft/ports.js';

interface Write {
  readonly label: string;
  readonly apply: () => void;
  readonly settle: (error: Error | null) => void;
}

/**
 * The Raft log of a member on a simulated disk, which survives crashes. Writes take effect in the
 * order of the calls, at once or on request.
 */
export class MemoryDisk {
  hardState: HardState = { currentTerm: 0, votedFor: null };
  /** Entries after `snapshot`, as copies. */
  entries: LogEntry[] = [];
  /** While true, writes wait for `complete`. */
  isHolding = false;
  /** All further writes fail. */
  isBroken = false;
  #pending: Write[] = [];

  constructor(public snapshot: SnapshotMarker) {}

  get pending(): readonly string[] {
    return this.#pending.map((write) => write.label);
  }

  get lastIndex(): LogIndex {
    return this.snapshot.index + this.entries.length;
  }

  termAt(index: LogIndex): Term | null {
    if (index === this.snapshot.index) return this.snapshot.term;
    return this.entries[index - this.snapshot.index - 1]?.term ?? null;
  }

  holds(index: LogIndex, term: Term): boolean {
    return index < this.snapshot.index || this.termAt(index) === term;
  }

  submit(label: string, apply: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const settle = (error: Error | null): void => (error ? reject(error) : resolve());
      this.#pending.push({ label, apply, settle });
      if (!this.isHolding) this.complete();
    });
  }

  /** Completes the first `count` waiting writes. */
  complete(count = Infinity): void {
    for (const write of this.#pending.splice(0, count)) {
      if (this.isBroken) {
        write.settle(new StorageError('disk is broken'));
        continue;
      }
      write.apply();
      write.settle(null);
    }
  }

  /**
   * Simulates a crash: the first `written` waiting writes are on disk, although their callers got
   * no reply.
   */
  crash(written: number): void {
    for (const write of this.#pending.splice(0, written)) write.apply();
    this.#pending = [];
    this.isHolding = false;
  }
}

/** The store of one process. After a crash of the process it neither writes nor replies. */
export class MemoryStore implements RaftStore {
  isAlive = true;

  constructor(
    private readonly disk: MemoryDisk,
    private readonly onInstalled: () => void,
  ) {}

  async load(): Promise<Loaded> {
    const { hardState, snapshot } = this.disk;
    return { hardState, snapshot, entries: this.disk.entries.flatMap(copyOf) };
  }

  save(change: Change): Promise<void> {
    const entries = change.entries?.flatMap(copyOf) ?? [];
    return this.#write(labelOf(change), () => {
      if (change.hardState) this.disk.hardState = change.hardState;
      const first = entries[0];
      if (!first) return;
      const kept = first.index - this.disk.snapshot.index - 1;
      if (kept < 0 || kept > this.disk.entries.length) {
        throw new Error(`gap before saved entry ${first.index}`);
      }
      this.disk.entries = [...this.disk.entries.slice(0, kept), ...entries];
    });
  }

  compact(marker: SnapshotMarker): Promise<void> {
    return this.#write(`compact ${marker.index}`, () => {
      if (this.disk.termAt(marker.index) !== marker.term) {
        throw new Error(`compaction at ${marker.index} is off the log`);
      }
      this.#beginAt(marker, true);
    });
  }

  install(marker: SnapshotMarker, keepFollowing: boolean): Promise<void> {
    return this.#write(`install ${marker.index}`, () => {
      this.#beginAt(marker, keepFollowing);
      this.onInstalled();
    });
  }

  async close(): Promise<void> {}

  #beginAt(marker: SnapshotMarker, keepFollowing: boolean): void {
    const gone = marker.index - this.disk.snapshot.index;
    this.disk.entries = keepFollowing ? this.disk.entries.slice(gone) : [];
    this.disk.snapshot = marker;
  }

  #write(label: string, apply: () => void): Promise<void> {
    if (!this.isAlive) return new Promise(() => {});
    return this.disk.submit(label, apply);
  }
}

/** Copies an entry by encoding it, so that the disk shares no object with the member. */
function copyOf(entry: LogEntry): LogEntry[] {
  return decodeRecords(Buffer.from(entry.record));
}

function labelOf({ hardState, entries }: Change): string {
  const words = [];
  if (hardState) words.push(`term=${hardState.currentTerm} vote=${hardState.votedFor ?? '-'}`);
  if (entries) {
    words.push(`entries ${entries.map(({ index, term }) => `${index}@${term}`).join(' ')}`);
  }
  return words.join(' ');
}
