import { bulkLoad } from 'sorted-btree/extended/bulkLoad.js';
import { BTree } from '../lib/btree.js';
import { rootOf, type TreeNode } from '../lib/private-fields.js';
import type { StringMap } from '../lib/seeded-map.js';
import { compareKeys, keyAfter, type KeyString } from './key.js';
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
): Steps<void> {
  for (let next: KeyString | null = from; next !== null;) {
    const start: KeyString = next;
    next = null;
    index.visit(start, end, (key, history) => {
      if (visitor(key, history)) return true;
      if (budget.isOver) next = keyAfter(key);
      return next !== null;
    });
    if (next !== null) yield;
  }
}

/**
 * How many numbers `#older` stores for each change: its main revision, sub-revision, create
 * revision, version and size in bytes.
 */
const STRIDE = 5;

/**
 * While `#older` is shorter than this length, it is grown by copying it into a new array of exactly
 * the needed size. Most keys have few versions, and push() would reserve memory for many more.
 */
const EXACT_GROWTH = 4 * STRIDE;

/**
 * The puts and deletions of one key since the last compaction, in order. This class corresponds to
 * etcd's keyIndex. It does not store the key's values. Every key has one such object in memory, so
 * the object must be small.
 *
 * A `position` identifies a change, and ranges from 0 (the oldest change) to `newest`. The version
 * of a change is the number of puts since the key was created, or 0 if the change is a deletion.
 * Revisions increase with the position. Changes made by the same transaction have the same main
 * revision (`main`).
 *
 * Invariant: a history is never empty. When its only remaining change would be undone or compacted,
 * the key is removed from the index instead.
 */
export class KeyHistory {
  #main: number;
  #sub: number;
  #create: number;
  #version: number;
  #bytes: number;
  /**
   * All changes except the newest one. While there are few of them, they are stored in a plain
   * array, because that needs the least memory.
   */
  #older: number[] | ChunkedNumbers | null = null;

  /** @param bytes the size of the record that stores the change */
  constructor(main: number, sub: number, create: number, version: number, bytes: number) {
    this.#main = main;
    this.#sub = sub;
    this.#create = create;
    this.#version = version;
    this.#bytes = bytes;
  }

  get newest(): number {
    return this.#older === null ? 0 : this.#older.length / STRIDE;
  }

  /** Whether the key exists now. */
  get isLive(): boolean {
    return this.#version > 0;
  }

  main(position: number): number {
    return position === this.newest ? this.#main : this.#at(position, 0);
  }

  sub(position: number): number {
    return position === this.newest ? this.#sub : this.#at(position, 1);
  }

  /** The create revision of the change at `position`, or 0 if that change is a deletion. */
  create(position: number): number {
    return position === this.newest ? this.#create : this.#at(position, 2);
  }

  version(position: number): number {
    return position === this.newest ? this.#version : this.#at(position, 3);
  }

  /** The size of the record that stores the change at `position`. */
  bytes(position: number): number {
    return position === this.newest ? this.#bytes : this.#at(position, 4);
  }

  /**
   * The position of the last change at or before `revision`, or -1 if there is none. That change
   * may be a deletion, in which case its version() is 0.
   */
  positionAt(revision: number): number {
    const newest = this.newest;
    if (this.#main <= revision) return newest;
    let low = 0;
    let high = newest;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#at(middle, 0) <= revision) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** Like positionAt(), but also returns -1 if the change at that position is a deletion. */
  livePositionAt(revision: number): number {
    // Try the newest change first, because this is a hot path. A range request calls this method
    // for each key, including the many deleted keys that a heavily used lock leaves behind.
    if (this.#main <= revision) return this.#version > 0 ? this.newest : -1;
    const position = this.positionAt(revision);
    return position >= 0 && this.version(position) > 0 ? position : -1;
  }

  /** The size of the key's record at `revision`, or 0 if the key does not exist then. */
  liveBytesAt(revision: number): number {
    const position = this.livePositionAt(revision);
    return position < 0 ? 0 : this.bytes(position);
  }

  append(main: number, sub: number, create: number, version: number, bytes: number): void {
    const older = this.#older;
    if (older === null) {
      this.#older = [this.#main, this.#sub, this.#create, this.#version, this.#bytes];
    } else if (Array.isArray(older) && older.length < EXACT_GROWTH) {
      this.#older = older.concat([this.#main, this.#sub, this.#create, this.#version, this.#bytes]);
    } else {
      older.push(this.#main, this.#sub, this.#create, this.#version, this.#bytes);
      if (Array.isArray(older) && older.length >= CHUNK) this.#older = new ChunkedNumbers(older);
    }
    this.#main = main;
    this.#sub = sub;
    this.#create = create;
    this.#version = version;
    this.#bytes = bytes;
  }

  /** Removes the newest change. There must be an older one. */
  undo(): void {
    const older = this.#older;
    if (older === null) {
      throw new Error('a key history cannot become empty, remove the key instead');
    }
    this.#bytes = older.pop() as number;
    this.#version = older.pop() as number;
    this.#create = older.pop() as number;
    this.#sub = older.pop() as number;
    this.#main = older.pop() as number;
    if (older.length === 0) this.#older = null;
  }

  /**
   * Returns the position of the oldest change that a compaction at `revision` keeps, or
   * `newest + 1` if it keeps none. A compaction keeps the newest change at or before `revision`,
   * unless that change is a deletion. It also keeps all changes at `revision` itself, even
   * deletions, because a watch can start there.
   */
  firstKept(revision: number): number {
    let kept = this.positionAt(revision);
    if (kept < 0) return 0;
    if (this.version(kept) === 0 && this.main(kept) < revision) return kept + 1;
    while (kept > 0 && this.main(kept - 1) === revision) kept--;
    return kept;
  }

  /** Removes the `count` oldest changes. Throws if that would include the newest change. */
  removeOldest(count: number): void {
    if (count > this.newest) {
      throw new Error('a key history cannot become empty, remove the key instead');
    }
    const older = this.#older;
    if (older === null || count === this.newest) {
      this.#older = null;
    } else if (Array.isArray(older) || older.length - count * STRIDE < CHUNK / 2) {
      this.#older = older.slice(count * STRIDE);
    } else {
      older.removeOldest(count * STRIDE);
    }
  }

  #at(position: number, field: number): number {
    const older = this.#older as number[] | ChunkedNumbers;
    const offset = position * STRIDE + field;
    return Array.isArray(older) ? (older[offset] as number) : older.at(offset);
  }
}

/** Each chunk holds 2 ** CHUNK_BITS numbers. */
const CHUNK_BITS = 13;
const CHUNK = 2 ** CHUNK_BITS;

/**
 * A list that can hold millions of numbers, which are added at the end and removed from the start.
 * A plain array would copy all its content when it grows, and would crash the process if there were
 * no memory for the copy.
 */
export class ChunkedNumbers {
  readonly #chunks: Float64Array[] = [];
  /** The offsets at which the list starts and ends, relative to the start of the first chunk. */
  #start = 0;
  #end = 0;

  constructor(numbers: readonly number[]) {
    for (const number of numbers) this.push(number);
  }

  get length(): number {
    return this.#end - this.#start;
  }

  at(position: number): number {
    const index = this.#start + position;
    return (this.#chunks[index >>> CHUNK_BITS] as Float64Array)[index & (CHUNK - 1)] as number;
  }

  push(...numbers: readonly number[]): void {
    for (const number of numbers) {
      const chunk = (this.#chunks[this.#end >>> CHUNK_BITS] ??= new Float64Array(CHUNK));
      chunk[this.#end++ & (CHUNK - 1)] = number;
    }
  }

  pop(): number {
    const last = this.at(this.length - 1);
    this.#end--;
    return last;
  }

  /** Removes the first `count` numbers. */
  removeOldest(count: number): void {
    this.#start += count;
    const emptyChunks = this.#start >>> CHUNK_BITS;
    this.#chunks.splice(0, emptyChunks);
    this.#start -= emptyChunks * CHUNK;
    this.#end -= emptyChunks * CHUNK;
  }

  slice(from: number): number[] {
    return Array.from({ length: this.length - from }, (_, position) => this.at(from + position));
  }
}
