import { endOf, type KeyString, laterEnd } from '../../kv/key.js';
import { Fifo } from '../../lib/fifo.js';
import type { Random } from '../../lib/random.js';
import { StringMap } from '../../lib/seeded-map.js';
import type { HubWatch, WatchGroup } from './watch.js';

/**
 * Finds the watches of a key. The time does not depend on the number of watches of other keys.
 *
 * Invariant: a watch is in at most one group, which is `watch.group`. A group without watches may
 * stay until `sweep`, but `groupsOf` never returns it.
 */
export class WatchIndex {
  readonly #groups = new StringMap<WatchGroup>();
  /** Groups of a single key: at most one per combination of filters. */
  readonly #single = new StringMap<WatchGroup[]>();
  readonly #ranges: RangeTree<WatchGroup>;
  /** Groups that have lost their last watch. See `sweep`. */
  readonly #emptied = new Fifo<WatchGroup>();
  #size = 0;

  /** @param random null: deterministic, for tests */
  constructor(random: Random | null = null) {
    this.#ranges = new RangeTree<WatchGroup>(compareGroups, random?.below(2 ** 32));
  }

  get isEmpty(): boolean {
    return this.#size === 0;
  }

  get needsSweep(): boolean {
    return this.#emptied.length > 0;
  }

  add(watch: HubWatch): void {
    this.sweep(2); // so empty groups cannot pile up
    this.#size++;
    const name = groupNameOf(watch);
    const known = this.#groups.get(name);
    if (known !== undefined) {
      known.watches.add(watch);
      watch.group = known;
      return;
    }
    const { key, rangeEnd, noPut, noDelete } = watch.request;
    const end = endOf(key, rangeEnd);
    const isRange = rangeEnd !== '';
    const group: WatchGroup = {
      name,
      isRange,
      from: key,
      end,
      noPut,
      noDelete,
      watches: new Set([watch]),
    };
    watch.group = group;
    if (isRange) this.#ranges.add(group);
    else this.#single.set(key, [...(this.#single.get(key) ?? []), group]);
    this.#groups.set(name, group);
  }

  /** Takes constant time, because a connection can end with 100,000 watches in one turn. */
  remove(watch: HubWatch): void {
    const { group } = watch;
    if (group === null) return;
    watch.group = null;
    group.watches.delete(watch);
    this.#size--;
    if (group.watches.size === 0) this.#emptied.push(group);
  }

  /** Removes up to `maxGroups` groups that have no watches. */
  sweep(maxGroups: number): void {
    for (let left = maxGroups; left > 0 && this.needsSweep; left--) {
      const group = this.#emptied.shift()!;
      if (group.watches.size === 0 && this.#groups.get(group.name) === group) {
        this.#removeGroup(group);
      }
    }
  }

  #removeGroup(group: WatchGroup): void {
    this.#groups.delete(group.name);
    if (group.isRange) {
      this.#ranges.remove(group);
      return;
    }
    const key = group.from;
    const rest = (this.#single.get(key) ?? []).filter((other) => other !== group);
    if (rest.length > 0) this.#single.set(key, rest);
    else this.#single.delete(key);
  }

  /** Returns the groups that receive a change of `key`. */
  groupsOf(key: KeyString, isDelete: boolean): WatchGroup[] {
    const found: WatchGroup[] = [];
    const visit = (group: WatchGroup) => {
      if (group.watches.size > 0 && !(isDelete ? group.noDelete : group.noPut)) found.push(group);
    };
    this.#single.get(key)?.forEach(visit);
    this.#ranges.visit(key, visit);
    return found;
  }

  *watches(): Iterable<HubWatch> {
    for (const group of this.#groups.values()) yield* group.watches;
  }
}

export function groupNameOf({ request: { key, rangeEnd, noPut, noDelete } }: HubWatch): string {
  return `${noPut ? 1 : 0}${noDelete ? 1 : 0}${key.length} ${key}${rangeEnd}`;
}

function compareGroups(a: WatchGroup, b: WatchGroup): number {
  if (a.from !== b.from) return a.from < b.from ? -1 : 1;
  if (a.name === b.name) return 0;
  return a.name < b.name ? -1 : 1;
}

/** A range of keys. `end` is exclusive; null: no end. */
export interface Interval {
  readonly from: KeyString;
  readonly end: KeyString | null;
}

const DEFAULT_SEED = 0x9e3779b9;

interface Node<T extends Interval> {
  readonly item: T;
  /** Random. A parent has a higher priority than its children, which balances the tree. */
  readonly priority: number;
  left: Node<T> | null;
  right: Node<T> | null;
  /** The highest end in this subtree. */
  maxEnd: KeyString | null;
}

/**
 * An interval tree: finds all ranges that contain a key. A treap ordered by the start of the
 * ranges, in which each node knows the highest end of its subtree. O(log n) to add and remove,
 * O(log n + found) to visit.
 */
export class RangeTree<T extends Interval> {
  #root: Node<T> | null = null;
  #seed: number;
  readonly #compare: (a: T, b: T) => number;

  /**
   * @param compare a total order, first by `from`
   * @param seed 32 bits that clients must not be able to guess. Otherwise they could choose ranges
   *   that unbalance the tree
   */
  constructor(compare: (a: T, b: T) => number, seed = DEFAULT_SEED) {
    this.#compare = compare;
    this.#seed = seed >>> 0 || DEFAULT_SEED;
  }

  /** `item` must not be in the tree already. */
  add(item: T): void {
    const node = {
      item,
      priority: this.#nextPriority(),
      left: null,
      right: null,
      maxEnd: item.end,
    };
    this.#root = this.#insert(this.#root, node);
  }

  remove(item: T): void {
    this.#root = this.#without(this.#root, item);
  }

  /** Calls `visitor` with every item whose range contains `key`. */
  visit(key: KeyString, visitor: (item: T) => void): void {
    visitNode(this.#root, key, visitor);
  }

  #insert(tree: Node<T> | null, node: Node<T>): Node<T> {
    if (tree === null) return node;
    if (node.priority > tree.priority) {
      [node.left, node.right] = this.#split(tree, node.item);
      return updated(node);
    }
    if (this.#compare(node.item, tree.item) < 0) tree.left = this.#insert(tree.left, node);
    else tree.right = this.#insert(tree.right, node);
    return updated(tree);
  }

  #split(tree: Node<T> | null, at: T): [Node<T> | null, Node<T> | null] {
    if (tree === null) return [null, null];
    if (this.#compare(tree.item, at) < 0) {
      const [less, greater] = this.#split(tree.right, at);
      tree.right = less;
      return [updated(tree), greater];
    }
    const [less, greater] = this.#split(tree.left, at);
    tree.left = greater;
    return [less, updated(tree)];
  }

  #without(tree: Node<T> | null, item: T): Node<T> | null {
    if (tree === null) return null;
    const order = this.#compare(item, tree.item);
    if (order === 0) return joined(tree.left, tree.right);
    if (order < 0) tree.left = this.#without(tree.left, item);
    else tree.right = this.#without(tree.right, item);
    return updated(tree);
  }

  /** Marsaglia's xorshift32: deterministic for a seed. */
  #nextPriority(): number {
    let seed = this.#seed;
    seed ^= seed << 13;
    seed ^= seed >>> 17;
    seed ^= seed << 5;
    this.#seed = seed;
    return seed >>> 0;
  }
}

function visitNode<T extends Interval>(
  tree: Node<T> | null,
  key: KeyString,
  visitor: (item: T) => void,
): void {
  let node = tree;
  while (node !== null && isBefore(key, node.maxEnd)) {
    if (key < node.item.from) {
      node = node.left;
      continue;
    }
    visitNode(node.left, key, visitor);
    if (isBefore(key, node.item.end)) visitor(node.item);
    node = node.right;
  }
}

function isBefore(key: KeyString, end: KeyString | null): boolean {
  return end === null || key < end;
}

function joined<T extends Interval>(left: Node<T> | null, right: Node<T> | null): Node<T> | null {
  if (left === null) return right;
  if (right === null) return left;
  if (left.priority > right.priority) {
    left.right = joined(left.right, right);
    return updated(left);
  }
  right.left = joined(left, right.left);
  return updated(right);
}

function updated<T extends Interval>(node: Node<T>): Node<T> {
  node.maxEnd = laterEnd(node.item.end, laterEnd(maxEndOf(node.left), maxEndOf(node.right)));
  return node;
}

/** Returns the empty key, which is lower than every end, for an empty tree. */
function maxEndOf<T extends Interval>(node: Node<T> | null): KeyString | null {
  return node === null ? '' : node.maxEnd;
}
