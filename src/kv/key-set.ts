import { BTree } from '../lib/btree.js';
import { compareKeys, exclusiveEnd, type KeyRange, type KeyString, NO_END } from './key.js';

/**
 * A set of keys that is stored as ranges. Overlapping and adjacent ranges are merged.
 *
 * Invariant: no stored range is empty, and no two stored ranges overlap or touch. The set therefore
 * covers a given range only if that range lies entirely within one stored range.
 */
export class KeySet {
  /** Maps the start of each range to its exclusive end. */
  #ends = new BTree<KeyString, KeyString>(undefined, compareKeys);

  constructor(ranges: readonly KeyRange[] = []) {
    for (const range of ranges) this.add(range);
  }

  /** The number of ranges in the set, after overlapping and adjacent ranges have been merged. */
  get size(): number {
    return this.#ends.size;
  }

  /**
   * Whether the set contains every key of the range. If the end of the range is not after its
   * start, this method checks only whether the set contains `key`.
   */
  covers({ key, rangeEnd }: KeyRange): boolean {
    const end = this.#ends.getPairOrNextLower(key)?.[1];
    if (end === undefined || key >= end) return false;
    return rangeEnd === '' || (exclusiveEnd(key, rangeEnd) ?? NO_END) <= end;
  }

  /** Whether any of the merged ranges satisfies the predicate. */
  some(predicate: (from: KeyString, end: KeyString) => boolean): boolean {
    return this.#ends.toArray().some(([from, end]) => predicate(from, end));
  }

  add({ key, rangeEnd }: KeyRange): void {
    let end = exclusiveEnd(key, rangeEnd) ?? NO_END;
    if (end <= key) return;
    const before = this.#ends.getPairOrNextLower(key);
    const from = before !== undefined && before[1] >= key ? before[0] : key;
    for (;;) {
      const next = this.#ends.getPairOrNextHigher(from);
      if (next === undefined || next[0] > end) break;
      if (next[1] > end) end = next[1];
      this.#ends.delete(next[0]);
    }
    this.#ends.set(from, end);
  }

  /** Adds all keys of `other`, which must not be used afterwards. */
  addAll(other: KeySet): void {
    const [smaller, larger] = bySize(this.#ends, other.#ends);
    this.#ends = larger;
    for (const [key, rangeEnd] of smaller.toArray()) this.add({ key, rangeEnd });
  }
}

/** Returns both arguments, the smaller one first. */
export function bySize<T extends { readonly size: number }>(a: T, b: T): [T, T] {
  return a.size < b.size ? [a, b] : [b, a];
}
