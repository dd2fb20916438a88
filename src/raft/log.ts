import { InvariantError } from './errors.js';
import {
  type Configuration,
  type EntryId,
  type LogEntry,
  type LogIndex,
  type LogSummary,
  MAX_TERM_HISTORY,
  type SnapshotMarker,
  type Term,
} from './messages.js';

/** The log in memory. The log on disk may begin at a later index: see LocalDisk.markerIndex. */
export class RaftLog {
  #entries: LogEntry[] = [];
  /**
   * Byte positions, used to compute the size of a range of entries. Element 0 is the position at
   * which the first entry starts, and each further element is the position at which an entry ends.
   * A position is the number of bytes that had been appended up to that point since the log was
   * opened.
   */
  #ends: number[] = [0];
  #marker: SnapshotMarker;
  /**
   * Incremented whenever entries are deleted from the end of the log, so that a write that began
   * before the deletion can be recognized.
   */
  #epoch = 0;
  /** The entries that change the configuration, in log order. */
  #changes: LogEntry[] = [];
  /** See `LogSummary.termHistory`. This list may lack the oldest terms, but has no gaps. */
  #termHistory: EntryId[];
  /** Called whenever a different configuration takes effect. */
  onConfiguration: () => void = () => {};

  constructor(marker: SnapshotMarker, entries: readonly LogEntry[]) {
    this.#marker = marker;
    this.#termHistory = [...(marker.termHistory ?? [])];
    for (const entry of entries) this.append(entry);
  }

  /**
   * Describes the entry just before the first entry of this log. The index and term of that entry
   * are known, but its payload is not.
   */
  get marker(): SnapshotMarker {
    return this.#marker;
  }

  get epoch(): number {
    return this.#epoch;
  }

  get firstIndex(): LogIndex {
    return this.#marker.index + 1;
  }

  get lastIndex(): LogIndex {
    return this.#marker.index + this.#entries.length;
  }

  get lastTerm(): Term {
    return this.#entries.at(-1)?.term ?? this.#marker.term;
  }

  /** Size of all entries. */
  get sizeBytes(): number {
    return this.bytesBetween(this.#marker.index, this.lastIndex);
  }

  /** Total size of the entries in the index range (`after`, `through`]. */
  bytesBetween(after: LogIndex, through: LogIndex): number {
    return this.#endAt(through) - this.#endAt(after);
  }

  /** Returns the lowest index for which the total size of all later entries is at most `bytes`. */
  indexBeforeLast(bytes: number): LogIndex {
    const start = this.#endAt(this.lastIndex) - bytes;
    let low = this.#marker.index;
    let high = this.lastIndex;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if (this.#endAt(middle) >= start) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  /** The latest configuration in the log, committed or not (thesis 4.1). */
  get configuration(): Configuration {
    return this.#changes.at(-1)?.configuration ?? this.#marker.configuration;
  }

  /**
   * The index of the entry that holds the latest configuration, or the marker's index if the log
   * has no such entry.
   */
  get configurationIndex(): LogIndex {
    return this.#changes.at(-1)?.index ?? this.#marker.index;
  }

  /** The configuration in effect at `index`. The index must not be before the marker. */
  configurationAt(index: LogIndex): Configuration {
    return (
      this.#changes.findLast((change) => change.index <= index)?.configuration ??
      this.#marker.configuration
    );
  }

  /** Returns the configuration changes that come after `index`, in log order. */
  changesAfter(index: LogIndex): readonly LogEntry[] {
    return this.#changes.filter((change) => change.index > index);
  }

  /** @throws InvariantError when the log does not hold `index`. */
  at(index: LogIndex): LogEntry {
    const entry = this.#entries[index - this.firstIndex];
    if (!entry) {
      throw new InvariantError(
        `entry ${index} is not in the log, ` +
          `which holds entries ${this.firstIndex} to ${this.lastIndex}`,
      );
    }
    return entry;
  }

  /** Returns null if `index` is before the marker or after the last entry. */
  termAt(index: LogIndex): Term | null {
    if (index === this.#marker.index) return this.#marker.term;
    return this.#entries[index - this.firstIndex]?.term ?? null;
  }

  /** Returns 0 if the checksum is not known. */
  checksumAt(index: LogIndex): number {
    if (index === this.#marker.index) return this.#marker.checksum ?? 0;
    return this.#entries[index - this.firstIndex]?.checksum ?? 0;
  }

  /** Summarizes the log through `lastIndex`, which must not be before the marker. */
  summary(lastIndex = this.lastIndex): LogSummary {
    const termHistory = this.#termHistory.filter(({ index }) => index <= lastIndex);
    return { lastIndex, termHistory: termHistory.slice(-MAX_TERM_HISTORY) };
  }

  /** Returns the marker for a snapshot that ends at `index`. The log must contain that index. */
  markerAt(index: LogIndex): SnapshotMarker {
    const { termHistory } = this.summary(index);
    const configuration = this.configurationAt(index);
    const checksum = this.checksumAt(index);
    return { index, term: this.termAt(index)!, configuration, termHistory, checksum };
  }

  /** Whether a log that ends in (term, index) is at least as up-to-date as this one (§5.4.1). */
  isUpToDate(lastLogTerm: Term, lastLogIndex: LogIndex): boolean {
    return (
      lastLogTerm > this.lastTerm ||
      (lastLogTerm === this.lastTerm && lastLogIndex >= this.lastIndex)
    );
  }

  append(entry: LogEntry): void {
    if (entry.index !== this.lastIndex + 1 || entry.term < this.lastTerm) {
      throw new InvariantError(
        `entry (term ${entry.term}, index ${entry.index}) cannot follow (term ${this.lastTerm}, ` +
          `index ${this.lastIndex})`,
      );
    }
    if (entry.term > this.lastTerm || this.#isFirstCommandOfTerm(entry)) {
      this.#termHistory.push({ index: entry.index, term: entry.term, checksum: entry.checksum });
    }
    this.#ends.push(this.#endAt(this.lastIndex) + entry.sizeBytes);
    this.#entries.push(entry);
    if (!entry.configuration) return;
    this.#changes.push(entry);
    this.onConfiguration();
  }

  #isFirstCommandOfTerm(entry: LogEntry): boolean {
    const history = this.#termHistory;
    const hasOnlyStart = history.at(-2)?.term !== entry.term && history.at(-1)?.term === entry.term;
    return hasOnlyStart && entry.payload.length > 0;
  }

  /** Deletes the entry at `index` and all later entries. */
  truncateFrom(index: LogIndex): void {
    if (index <= this.#marker.index) {
      throw new InvariantError(
        `cannot truncate the log at index ${index}, ` +
          `because the log begins after index ${this.#marker.index}`,
      );
    }
    this.#entries.length = index - this.firstIndex;
    this.#ends.length = index - this.#marker.index;
    this.#epoch++;
    this.#termHistory = this.#termHistory.filter((entry) => entry.index < index);
    const kept = this.#changes.filter((change) => change.index < index);
    if (kept.length === this.#changes.length) return;
    this.#changes = kept;
    this.onConfiguration();
  }

  /** Returns the entry at `from`, and as many of the following entries as fit into `maxBytes`. */
  slice(from: LogIndex, maxBytes: number): LogEntry[] {
    const start = from - this.firstIndex;
    let end = start;
    let bytes = 0;
    while (end < this.#entries.length) {
      const size = this.#entries[end]?.sizeBytes ?? 0;
      if (end > start && bytes + size > maxBytes) break;
      bytes += size;
      end++;
    }
    return this.#entries.slice(start, end);
  }

  /** Returns the entries in the index range [`from`, `through`]. */
  between(from: LogIndex, through: LogIndex): LogEntry[] {
    return this.#entries.slice(from - this.firstIndex, through - this.firstIndex + 1);
  }

  /**
   * Returns the index of the last entry at or before `index` whose term is at most `term`.
   *
   * If another log has an entry with the given `index` and `term`, the result is the last position
   * up to `index` at which the two logs can match.
   */
  lastIndexWithTermAtMost(index: LogIndex, term: Term): LogIndex {
    let candidate = Math.min(index, this.lastIndex);
    while (candidate > this.#marker.index && this.at(candidate).term > term) candidate--;
    return candidate;
  }

  /** Deletes the entries through `marker.index`. */
  compact(marker: SnapshotMarker): void {
    if (this.termAt(marker.index) !== marker.term) {
      throw new InvariantError(
        `the log has term ${this.termAt(marker.index)} at index ${marker.index}, ` +
          `but the snapshot marker has term ${marker.term}`,
      );
    }
    this.#entries.splice(0, marker.index - this.#marker.index);
    this.#ends.splice(0, marker.index - this.#marker.index);
    this.#marker = marker;
    this.#changes = this.#changes.filter((change) => change.index > marker.index);
    const following = this.#termHistory.filter(({ index }) => index > marker.index);
    this.#termHistory = [...this.summary(marker.index).termHistory, ...following];
  }

  /**
   * Called after a snapshot was installed. Makes the log start at `marker`. The entries after the
   * marker are kept only if `keepFollowing` is set.
   */
  restartAt(marker: SnapshotMarker, keepFollowing: boolean): void {
    if (keepFollowing) {
      this.compact(marker);
      this.onConfiguration();
      return;
    }
    this.#entries = [];
    this.#ends = [0];
    this.#marker = marker;
    this.#changes = [];
    this.#termHistory = [...(marker.termHistory ?? [])];
    this.#epoch++;
    this.onConfiguration();
  }

  #endAt(index: LogIndex): number {
    const end = this.#ends[index - this.#marker.index];
    if (end === undefined) {
      throw new InvariantError(
        `index ${index} is outside the log, ` +
          `which begins after ${this.#marker.index} and ends at ${this.lastIndex}`,
      );
    }
    return end;
  }
}
