import { bulkLoad } from 'sorted-btree/extended/bulkLoad.js';
import { BTree } from '../lib/btree.js';
import { rootOf, type TreeNode } from '../lib/private-fields.js';
import type { StringMap } from '../lib/seeded-map.js';
import { compareKeys, keyAfter, type KeyString } from './key.js';
import type { KeyHistory } from './key-history.js';
import type { StepBudget, Steps } from './steps.js';

/**
 * The number of keys per node of the tree. In a benchmark with a million keys, this value gave the
 * best performance.
 */
const FAN_OUT = 64;

/** The memory that a key needs in addition to its own bytes. */
export const KEY_BYTES = 120;
/**
 * The number of bytes that each deleted key adds to the memory estimate. In reality, a deleted key
 * needs as much memory as an existing key.
 *
 * The number is deliberately too low. A compaction keeps the keys that were deleted at the compact
 * revision itself. So if an operator deletes all keys at once and then compacts, those keys are
 * still in the index. If they were counted at their full size, the NOSPACE alarm might not clear.
 */
const DELETED_KEY_BYTES = 80;

const STOP = { break: 0 };

/**
 * A callback that is called for each key and returns true to stop the iteration. It must not add
 * keys to the index or remove keys from it.
 */
export type KeyVisitor = (key: KeyString, history: KeyHistory) => boolean;

/**
 * The in-memory index, which corresponds to etcd's treeIndex. It maps each key to its history, and
 * keeps the keys in byte order.
 */
export class KeyIndex {
  #tree = new BTree<KeyString, KeyHistory>(undefined, compareKeys, FAN_OUT);
  /**
   * The keys whose newest change is a deletion. Used to count the existing keys of a range without
   * visiting each key in the range.
   */
  readonly #deleted = new BTree<KeyString, undefined>(undefined, compareKeys, FAN_OUT);
  #keyBytes = 0;

  /** The number of keys in the index, including deleted keys that have not been compacted yet. */
  get size(): number {
    return this.#tree.size;
  }

  /** The number of existing keys. */
  get liveKeys(): number {
    return this.#tree.size - this.#deleted.size;
  }

  /** The estimated memory use of the index. Only the newest change of each key is counted. */
  get memoryBytes(): number {
    return this.#keyBytes + KEY_BYTES * this.liveKeys + DELETED_KEY_BYTES * this.#deleted.size;
  }

  find(key: KeyString): KeyHistory | undefined {
    return this.#tree.get(key);
  }

  /** The key must not be in the index yet. */
  insert(key: KeyString, history: KeyHistory): void {
    this.#tree.set(key, history);
    this.#keyBytes += key.length;
  }

  /**
   * Inserts many keys, none of which may be in the index yet. If the index is empty, the tree is
   * built bottom-up, which is much faster than inserting the keys one by one.
   */
  insertAll(histories: StringMap<KeyHistory>): void {
    const keys = histories.keys().sort();
    const values = keys.map((key) => histories.get(key)!);
    if (this.size === 0) this.#tree = bulkLoad(keys, values, FAN_OUT, compareKeys);
    else for (const [position, key] of keys.entries()) this.#tree.set(key, values[position]!);
    for (const key of keys) this.#keyBytes += key.length;
  }

  remove(key: KeyString): void {
    if (this.#tree.delete(key)) this.#keyBytes -= key.length;
    this.#deleted.delete(key);
  }

  /** Must be called whenever the `isLive` property of a key's history changes. */
  setLive(key: KeyString, isLive: boolean): void {
    if (isLive) this.#deleted.delete(key);
    else this.#deleted.set(key, undefined);
  }

  /**
   * Visits the keys from `from` up to but not including `end`. If `end` is null, continues to the
   * last key.
   */
  visit(from: KeyString, end: KeyString | null, visitor: KeyVisitor): void {
    const last = end ?? this.#tree.maxKey();
    if (last === undefined) return;
    this.#tree.forRange(from, last, end === null, (key, history) =>
      visitor(key, history) ? STOP : undefined,
    );
  }

  /** Like `visit`, but from the last of these keys to the first. */
  visitBackwards(from: KeyString, end: KeyString | null, visitor: KeyVisitor): void {
    for (const [key, history] of this.#tree.entriesReversed(end ?? undefined, [], end !== null)) {
      if (compareKeys(key, from) < 0 || visitor(key, history)) return;
    }
  }

  /**
   * The number of existing keys from `from` to `end`. Takes about the same time for any number of
   * keys.
   */
  count(from: KeyString, end: KeyString | null): number {
    return countRange(this.#tree, from, end) - countRange(this.#deleted, from, end);
  }

  /** Like count(), but also counts the deleted keys that have not been compacted yet. */
  countIndexed(from: KeyString, end: KeyString | null): number {
    return countRange(this.#tree, from, end);
  }
}

function countRange<V>(tree: BTree<KeyString, V>, from: KeyString, end: KeyString | null): number {
  return Math.max(0, (end === null ? tree.size : countBefore(tree, end)) - countBefore(tree, from));
}

/** The number of keys before `key`. */
function countBefore<V>(tree: BTree<KeyString, V>, key: KeyString): number {
  let position = 0;
  for (let node: TreeNode<KeyString> | undefined = rootOf(tree); node;) {
    const { keys, children }: TreeNode<KeyString> = node;
    let low = 0;
    for (let high = keys.length; low < high;) {
      const middle = (low + high) >> 1;
      if (compareKeys(keys[middle] as KeyString, key) < 0) low = middle + 1;
      else high = middle;
    }
    if (!children) return position + low;
    for (let before = 0; before < low; before++) {
      position += (children[before] as TreeNode<KeyString>).size();
    }
    node = children[low];
  }
  return position;
}

/**
 * Visits the keys from `from` to `end` in steps, until `visitor` returns true. `visitor` must call
 * `budget.spend()` for each key.
 */
export function* visitInSteps(
  index: KeyIndex,
  from: KeyString,
  end: KeyString | null,
  visitor: KeyVisitor,
  budget: StepBudget,
  isBackwards = false,
): Steps<void> {
  for (;;) {
    let isPaused = false;
    const visitOrPause: KeyVisitor = (key, history) => {
      if (visitor(key, history)) return true;
      if (!budget.isOver) return false;
      if (isBackwards) end = key;
      else from = keyAfter(key);
      return (isPaused = true);
    };
    if (isBackwards) index.visitBackwards(from, end, visitOrPause);
    else index.visit(from, end, visitOrPause);
    if (!isPaused) return;
    yield;
  }
}
