import { keyAfter, type KeyString } from './key.js';
import type { KeyHistory } from './key-index.js';
import { type Mvcc, NEVER_COMPACTED } from './mvcc.js';

/**
 * Removes compacted revisions from memory and from the store. The command `compact` only sets the
 * compact revision, which rejects reads below it. This class then scans the index in steps.
 *
 * `finished` is the last compact revision for which the scan is complete. It is stored with every
 * batch. After a crash, an incomplete scan starts again.
 *
 * Invariant: flushed <= finished <= the compact revision. No step removes anything while a read has
 * pinned a revision below the compact revision of its scan.
 */
export class Compaction {
  readonly #mvcc: Mvcc;
  /** The last compact revision whose scan is complete. */
  #finished: number;
  /** The compact revision of the current scan. */
  #target = NEVER_COMPACTED;
  /** Where the scan continues; null: no scan is running. */
  #next: KeyString | null = null;
  #flushed: number;

  constructor(mvcc: Mvcc, finished: number) {
    this.#mvcc = mvcc;
    this.#finished = finished;
    this.#flushed = finished;
  }

  get finished(): number {
    return this.#finished;
  }

  get hasWork(): boolean {
    return this.#finished < this.#mvcc.compactRevision;
  }

  /** The revision of the last compaction that is complete in the store. */
  get flushed(): number {
    return this.#flushed;
  }

  /** Called after a flush, with the value that `finished` had at its start. */
  onFlushed(finished: number): void {
    this.#flushed = Math.max(this.#flushed, finished);
  }

  /**
   * Scans up to `maxKeys` keys, and removes up to `maxKeys` changes. Does nothing while an open
   * read needs the compacted revisions.
   */
  step(maxKeys: number): void {
    if (!this.hasWork) return;
    if (this.#next === null) {
      this.#target = this.#mvcc.compactRevision;
      this.#next = '';
    }
    if (this.#mvcc.isPinnedBefore(this.#target)) return;
    const { found, next } = this.#scan(this.#next, maxKeys);
    this.#next = next;
    let left = maxKeys;
    for (const [key, history] of found) {
      const kept = history.firstKept(this.#target);
      this.#mvcc.removeCompacted(key, history, kept, left);
      left -= kept;
      if (left > 0) continue;
      // The key can have more changes to remove, so the next step continues with it.
      this.#next = key;
      return;
    }
    if (next === null) this.#finished = this.#target;
  }

  /**
   * Finds the next keys with changes to remove. This is separate from the removal, because the
   * index must not change during visit().
   */
  #scan(
    from: KeyString,
    maxKeys: number,
  ): {
    readonly found: readonly (readonly [KeyString, KeyHistory])[];
    readonly next: KeyString | null;
  } {
    const found: (readonly [KeyString, KeyHistory])[] = [];
    let next: KeyString | null = null;
    let left = maxKeys;
    this.#mvcc.index.visit(from, null, (key, history) => {
      if (history.firstKept(this.#target) > 0) found.push([key, history]);
      if (--left > 0) return false;
      next = keyAfter(key);
      return true;
    });
    return { found, next };
  }
}
