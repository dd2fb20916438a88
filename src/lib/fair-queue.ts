import { Fifo } from './fifo.js';

/**
 * For whom work is done or memory is held. Fairness compares users first, then the hosts of a user,
 * then the connections of a host. The user is null until the client has authenticated, and empty if
 * it need not.
 */
export type Owner = readonly [user: string | null, host: string, connection: number];

/** The owner of what a member does for itself. */
export const MEMBER: Owner = ['', 'member', 0];

/** The most rounds that a group loses for one item. A pause of the process is not its fault. */
const MAX_ROUNDS = 50;
/** The turns of callers without credentials count more: each user can also be one of them. */
const STRANGER_COST = 4;

/**
 * A queue in which groups take turns, and within each group its subgroups (deficit round robin).
 * New groups alternate with those that have had a turn: a client that asks for little does not wait
 * for a round of all busy ones, and none starves. Items with the same path keep their order.
 *
 * Invariant: each group is in one of `#current`, `#new`, `#old`. Only `#current` may be empty.
 */
export class FairQueue<T> {
  size = 0;
  readonly #items = new Fifo<T>();
  readonly #groups = new Map<unknown, FairQueue<T>>();
  readonly #new = new Fifo<FairQueue<T>>();
  readonly #old = new Fifo<FairQueue<T>>();
  #current: FairQueue<T> | undefined;
  #isNewNext = true;
  /** As a group: its name, and the turns that it has used in advance. */
  #name: unknown;
  #usedTurns = 0;

  /**
   * @param path the groups of the item, such as an `Owner`. All paths have the same length
   * @param isNew false: the item has waited here before, so its groups do not count as new
   */
  push(path: readonly unknown[], item: T, isNew = true, level = 0): void {
    this.size++;
    if (level === path.length) return this.#items.push(item);
    let group = this.#groups.get(path[level]);
    if (!group) {
      group = new FairQueue();
      group.#name = path[level];
      this.#groups.set(group.#name, group);
      (isNew ? this.#new : this.#old).push(group);
    }
    group.push(path, item, isNew, level + 1);
  }

  /** The groups of the item keep their turn until `charge` has used it up. */
  shift(): T | undefined {
    if (this.size === 0) return undefined;
    this.size--;
    return this.#items.length > 0 ? this.#items.shift() : this.#nextGroup().shift();
  }

  /** Records what the last item of `shift` has cost. */
  charge(turns: number): void {
    for (let group = this.#current; group; group = group.#current) {
      const cost = group.#name === null ? STRANGER_COST * turns : turns;
      group.#usedTurns += Math.min(cost, MAX_ROUNDS);
    }
  }

  #nextGroup(): FairQueue<T> {
    for (;;) {
      const group = this.#current;
      if (group?.size === 0) {
        this.#groups.delete(group.#name);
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
