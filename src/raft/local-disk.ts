import type { EntryTimes } from './entry-times.js';
import type { RaftLog } from './log.js';
import type { HardState, LogIndex, SnapshotMarker } from './messages.js';
import type { Change, Clock, RaftStore } from './ports.js';

interface DiskOwner {
  readonly log: RaftLog;
  readonly hardState: HardState;
  readonly entryTimes: EntryTimes;
  readonly ports: { readonly clock: Clock; readonly store: RaftStore };
  /** Called when savedIndex has grown. */
  onSaved(): void;
  guard<T>(decide: () => T): T | undefined;
  fail(thrown: unknown): void;
}

/**
 * Writes the log, the term and the vote to this member's disk, and tracks what is already stored.
 */
export class LocalDisk {
  /** Highest index on disk. Invariant: savedIndex <= log.lastIndex. */
  savedIndex: LogIndex;
  /** Highest index whose write has begun. Invariant: savedIndex <= savingIndex <= log.lastIndex. */
  savingIndex: LogIndex;
  /**
   * The log on disk begins after this index.
   * Invariant: log.marker.index <= markerIndex <= lastApplied.
   */
  markerIndex: LogIndex;

  #lastSave: Promise<void> = Promise.resolve();
  /** For each write in flight, the clock reading (ms) at which it began. */
  readonly #savesSince: number[] = [];
  /**
   * These two fields count the writes of the term and the vote: the writes that have begun, and the
   * writes that have completed.
   */
  #hardStates = 0;
  #savedHardStates = 0;

  constructor(private readonly owner: DiskOwner) {
    this.savedIndex = this.savingIndex = owner.log.lastIndex;
    this.markerIndex = owner.log.marker.index;
  }

  /** Writes the entries that are not on disk yet. */
  saveLog(): void {
    const { log, entryTimes, ports } = this.owner;
    if (this.savingIndex === log.lastIndex) return;
    const entries = log.between(this.savingIndex + 1, log.lastIndex);
    this.savingIndex = log.lastIndex;
    entryTimes.saving.add(log.lastIndex, ports.clock.now());
    this.#save({ entries });
  }

  /** See RaftStore.compact. */
  compact(marker: SnapshotMarker): Promise<void> {
    this.markerIndex = marker.index;
    return this.owner.ports.store.compact(marker);
  }

  saveHardState(): void {
    this.#hardStates++;
    this.#save({ hardState: this.owner.hardState });
  }

  /**
   * Returns null if the term, the vote, and all entries through `index` are on disk. Otherwise
   * returns a promise that resolves when the latest write completes.
   */
  untilSaved(index: LogIndex): Promise<void> | null {
    return this.savedIndex >= index && this.#savedHardStates === this.#hardStates
      ? null
      : this.#lastSave;
  }

  /** Like `untilSaved`, but waits only for the term and the vote. */
  untilHardStateSaved(): Promise<void> | null {
    return this.untilSaved(0);
  }

  /**
   * How long (ms) the oldest incomplete write has taken so far, or 0 if no write is in progress.
   */
  get stallMs(): number {
    const [since] = this.#savesSince;
    return since === undefined ? 0 : this.owner.ports.clock.now() - since;
  }

  /** Called after the entry at `index` and all later entries were deleted from the log. */
  onTruncated(index: LogIndex): void {
    this.savedIndex = Math.min(this.savedIndex, index - 1);
    this.savingIndex = Math.min(this.savingIndex, index - 1);
  }

  /** Called after a snapshot that covers the entries through `index` was installed. */
  onRestarted(index: LogIndex, keepFollowing: boolean): void {
    this.markerIndex = index;
    this.savedIndex = keepFollowing ? Math.max(this.savedIndex, index) : index;
    this.savingIndex = keepFollowing ? Math.max(this.savingIndex, index) : index;
  }

  #save(change: Change): void {
    const { log, ports } = this.owner;
    const { epoch, lastIndex } = log;
    const hardStates = this.#hardStates;
    this.#savesSince.push(ports.clock.now());
    this.#lastSave = ports.store.save(change).then(
      () =>
        this.owner.guard(() => this.#onSaved(epoch, change.entries ? lastIndex : 0, hardStates)),
      (error: unknown) => this.owner.fail(error),
    );
  }

  /** Called when a write completes. Writes complete in order, so all earlier ones are done too. */
  #onSaved(epoch: number, lastIndex: LogIndex, hardStates: number): void {
    this.#savesSince.shift();
    this.#savedHardStates = Math.max(this.#savedHardStates, hardStates);
    // If the log was truncated after this write began, the written entries may since have been
    // replaced. In that case, leave it to the next write to advance savedIndex.
    if (epoch !== this.owner.log.epoch || lastIndex <= this.savedIndex) return;
    this.savedIndex = lastIndex;
    this.owner.entryTimes.saved.add(lastIndex, this.owner.ports.clock.now());
    this.owner.onSaved();
  }
}
