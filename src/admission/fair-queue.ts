import Denque from 'denque';
import { CallerTree } from './callers.js';

/**
 * By default, a group skips at most this many rounds to pay for one expensive item. The limit is
 * needed when costs are measured in time, because a pause of the process can make a cheap item look
 * expensive.
 */
const MAX_ROUNDS = 50;

/**
 * A queue in which groups take turns, and the subgroups of each group take turns in the same way
 * (deficit round robin). Turns alternate between new groups and groups that have already had a
 * turn. So a client that asks for little does not wait for a full round of busy clients, and no
 * client starves. Items with the same path keep their order.
 *
 * Invariant: each group is either `#current` or is listed in `#new` or `#old`. Only the `#current`
 * group may have no items.
 */
export class FairQueue<T> extends CallerTree {
  readonly #items = new Denque<T>();
  readonly #new = new Denque<this>();
  readonly #old = new Denque<this>();
  #current: this | undefined;
  #isNewNext = true;
  /**
   * The cost, in turns, that has been charged to this group and not yet paid off. Each round pays
   * off one turn.
   */
  #usedTurns = 0;

  /**
   * Adds an item to the queue.
   *
   * @param path the groups that the item belongs to, outermost first, such as `Owner.path`. All
   *   paths must have the same length
   * @param isNew pass false when an item is queued again, so that its groups are not treated as new
   */
  push(path: readonly unknown[], item: T, isNew = true, level = 0): void {
    this.amount++;
    if (level === path.length) return void this.#items.push(item);
    let group = this.parts.get(path[level]);
    if (!group) {
      group = this.addPart(path[level]);
      (isNew ? this.#new : this.#old).push(group);
    }
    group.push(path, item, isNew, level + 1);
  }

  /**
   * Removes and returns the next item. The item's groups keep their turn until the costs passed to
   * `charge` add up to a whole turn.
   */
  shift(): T | undefined {
    if (this.amount === 0) return undefined;
    this.amount--;
    return this.#items.length > 0 ? this.#items.shift() : this.#nextGroup().shift();
  }

  /** Returns the oldest item with this path. At least one such item must be queued. */
  oldest(path: readonly unknown[]): T {
    return this.at(path).#items.peekFront() as T;
  }

  /** Removes the oldest item with this path. At least two such items must be queued. */
  removeOldest(path: readonly unknown[]): void {
    const group = this.at(path);
    group.add(-1);
    group.#items.shift();
  }

  /**
   * Estimates how many items `shift` would return before an item that is pushed now with this path.
   */
  turnsBefore(path: readonly unknown[], level = 0): number {
    if (level === path.length) return this.amount;
    const own = this.parts.get(path[level])?.turnsBefore(path, level + 1) ?? 0;
    return Math.min(this.amount, own * this.parts.size);
  }

  /**
   * Records the cost, in turns, of the item that `shift` returned last.
   *
   * @param maxRounds the maximum number of rounds that the item's groups must skip
   */
  charge(turns: number, maxRounds = MAX_ROUNDS): void {
    for (let group = this.#current; group; group = group.#current) {
      group.#usedTurns += Math.min(turns, maxRounds);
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
