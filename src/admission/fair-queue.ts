import { Fifo } from '../lib/fifo.js';
import { CallerTree } from './callers.js';

/**
 * The maximum number of rounds that a group can lose for one item, because a pause of the process
 * is not the group's fault.
 */
const MAX_ROUNDS = 50;
/**
 * Turns of unauthenticated clients cost more, because any user could also connect without
 * credentials.
 */
const UNAUTHENTICATED_COST = 4;

/**
 * A queue in which groups take turns, and within each group its subgroups (deficit round robin).
 * New groups alternate with those that have had a turn. So a client that asks for little does not
 * wait for a full round of busy clients, and no client starves. Items with the same path keep their
 * order.
 *
 * Invariant: each group is in one of `#current`, `#new`, `#old`. Only `#current` may be empty.
 */
export class FairQueue<T> extends CallerTree {
  readonly #items = new Fifo<T>();
  readonly #new = new Fifo<this>();
  readonly #old = new Fifo<this>();
  #current: this | undefined;
  #isNewNext = true;
  /** The turns that this group has used in advance. */
  #usedTurns = 0;

  /**
   * @param path the groups of the item, such as `Owner.path`. All paths have the same length
   * @param isNew false: the item has waited here before, so its groups do not count as new
   */
  push(path: readonly unknown[], item: T, isNew = true, level = 0): void {
    this.amount++;
    if (level === path.length) return this.#items.push(item);
    let group = this.parts.get(path[level]);
    if (!group) {
      group = this.addPart(path[level]);
      (isNew ? this.#new : this.#old).push(group);
    }
    group.push(path, item, isNew, level + 1);
  }

  /** The groups of the item keep their turn until `charge` has used it up. */
  shift(): T | undefined {
    if (this.amount === 0) return undefined;
    this.amount--;
    return this.#items.length > 0 ? this.#items.shift() : this.#nextGroup().shift();
  }

  /** The path must have an item. */
  oldest(path: readonly unknown[]): T {
    return this.at(path).#items.first as T;
  }

  /** The path must have another item too. */
  removeOldest(path: readonly unknown[]): void {
    const group = this.at(path);
    group.add(-1);
    group.#items.shift();
  }

  /** Estimates how many items would be shifted before a new one with this path. */
  turnsBefore(path: readonly unknown[], level = 0): number {
    if (level === path.length) return this.amount;
    const own = this.parts.get(path[level])?.turnsBefore(path, level + 1) ?? 0;
    return Math.min(this.amount, own * this.parts.size);
  }

  /** Records what the last item of `shift` has cost. */
  charge(turns: number): void {
    for (let group = this.#current; group; group = group.#current) {
      const cost = group.name === null ? UNAUTHENTICATED_COST * turns : turns;
      group.#usedTurns += Math.min(cost, MAX_ROUNDS);
    }
  }

  #nextGroup(): this {
    for (;;) {
      const group = this.#current;
      if (group?.amount === 0) {
        this.parts.delete(group.name);
      } else if (group) {
        if (group.#usedTurns < 1) return group;
        group.#usedTurns--;
        this.#old.push(group);
      }
      const isNew = this.#old.length === 0 || (this.#isNewNext && this.#new.length > 0);
      this.#isNewNext = !isNew || this.#old.length === 0;
      this.#current = (isNew ? this.#new : this.#old).shift();
    }
  }
}
