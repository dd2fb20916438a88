/**
 * The requests and the CPU time of an unauthenticated client count this many times. Otherwise any
 * user could get a second full share by also connecting without credentials.
 */
const UNAUTHENTICATED_COST = 4;

/** The caller on whose behalf work is done or memory is held. */
export class Owner {
  /**
   * The user, host and connection. Resources are shared fairly first among users, then among the
   * hosts of a user, then among the connections of a host.
   */
  readonly path: readonly unknown[];
  /** Admission control and the scheduler multiply the cost of this caller's work by this factor. */
  readonly costFactor: number;

  /**
   * @param user the user name. It is null until the client has authenticated, and the empty string
   *   if the client does not need to authenticate
   */
  constructor(
    readonly user: string | null,
    readonly host: string,
    readonly connectionId: number,
  ) {
    this.path = [user, host, connectionId];
    this.costFactor = user === null ? UNAUTHENTICATED_COST : 1;
  }
}

/** The owner of the work that a member does for itself, rather than for a client. */
export const MEMBER = new Owner('', 'member', 0);

/**
 * Tracks an amount, such as memory, for all callers together and for each user, host and
 * connection. The amount of a node includes the amounts of its children (`parts`). In a subclass,
 * the children are instances of that subclass too.
 */
export class CallerTree {
  amount = 0;
  readonly parts = new Map<unknown, this>();
  whole: this | null = null;
  name: unknown = null;

  /**
   * Finds or creates the node for a path such as `Owner.path`. The node stays in the tree until
   * `remove` is called.
   */
  at(path: readonly unknown[]): this {
    return path.reduce<this>((whole, name) => whole.parts.get(name) ?? whole.addPart(name), this);
  }

  find(path: readonly unknown[]): this | undefined {
    return path.reduce<this | undefined>((whole, name) => whole?.parts.get(name), this);
  }

  protected addPart(name: unknown): this {
    const part = new (this.constructor as new () => this)();
    part.whole = this;
    part.name = name;
    this.parts.set(name, part);
    return part;
  }

  /** Adds `amount` to this node and its ancestors. The amount may be negative. */
  add(amount: number): void {
    this.amount += amount;
    for (let node = this.whole; node; node = node.whole) node.amount += amount;
  }

  /** Subtracts an amount, and removes this node if it is then empty. */
  release(amount: number): void {
    this.add(-amount);
    if (this.amount === 0) this.remove();
  }

  /**
   * Removes this node, whose amount must be 0. Also removes the nodes of its host and its user if
   * they have no other connections.
   */
  remove(): void {
    this.whole?.parts.delete(this.name);
    if (this.whole?.parts.size === 0) this.whole.remove();
  }

  largestPart(isSpared?: (part: this) => boolean): this | undefined {
    let largest: this | undefined;
    for (const part of this.parts.values()) {
      if (part.amount > (largest?.amount ?? 0) && !isSpared?.(part)) largest = part;
    }
    return largest;
  }

  /**
   * Picks a user, then one of that user's hosts, and returns one of that host's connections. At
   * each level, it picks the node with the largest amount.
   */
  largest(isSpared?: (part: this) => boolean): this | undefined {
    const part = this.largestPart(isSpared);
    return part?.parts.size ? part.largest(isSpared) : part;
  }

  /**
   * Whether a rival of the caller at `path` has more than twice the caller's amount. A rival is
   * another user, another host of the same user, or another connection of the same host.
   */
  hasLargerRival(path: readonly unknown[], level = 0): boolean {
    const own = this.parts.get(path[level]);
    if ((this.largestPart()?.amount ?? 0) > 2 * (own?.amount ?? 0)) return true;
    return own?.hasLargerRival(path, level + 1) ?? false;
  }
}
