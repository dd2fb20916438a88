import type { Owner } from './fair-queue.js';

/** What all owners hold of a resource, or one user, host or connection. It includes its parts. */
export class Usage {
  amount = 0;
  readonly parts = new Map<unknown, Usage>();

  constructor(
    readonly whole: Usage | null = null,
    readonly name: unknown = null,
  ) {}

  /** The usage of a connection. It stays until its `remove` is called. */
  of(owner: Owner): Usage {
    return owner.reduce<Usage>((whole, name) => {
      const part = whole.parts.get(name) ?? new Usage(whole, name);
      whole.parts.set(name, part);
      return part;
    }, this);
  }

  /** @param amount negative to release it */
  add(amount: number): void {
    this.amount += amount;
    for (let whole = this.whole; whole; whole = whole.whole) whole.amount += amount;
  }

  /** Subtracts what `FairLimit.take` has added, and removes this usage if it is then empty. */
  release(amount: number): void {
    this.add(-amount);
    if (this.amount === 0) this.remove();
  }

  /** Call it when the amount is 0. Also removes a host and a user without other connections. */
  remove(): void {
    this.whole?.parts.delete(this.name);
    if (this.whole?.parts.size === 0) this.whole.remove();
  }

  /** The largest connection of the largest host of the largest user. Null if none has anything. */
  largest(isSpared?: (part: Usage) => boolean): Usage | null {
    let largest: Usage | null = null;
    for (const part of this.parts.values()) {
      if (part.amount > (largest?.amount ?? 0) && !isSpared?.(part)) largest = part;
    }
    return largest?.parts.size ? largest.largest(isSpared) : largest;
  }

  /** Whether another user, host of the user or connection of the host has over twice as much. */
  hasLargerRival(owner: Owner, level = 0): boolean {
    const own = this.parts.get(owner[level]);
    for (const { amount } of this.parts.values()) if (amount > 2 * (own?.amount ?? 0)) return true;
    return own?.hasLargerRival(owner, level + 1) ?? false;
  }
}

/** A user, a host and a connection may each take this part of what the others have left. */
const FAIR_PART = 15 / 16;
/** Callers without credentials get less, because each user can also be one of them. */
const STRANGERS_PART = 1 / 16;
/** Up to this part of a limit, nobody is refused, so hot paths need not find the owner. */
const UNCOUNTED_PART = 1 / 32;

/** A limit that refuses those who hold most, before it is reached. So others still find room. */
export class FairLimit {
  readonly usage = new Usage();

  constructor(private readonly limit: number) {}

  /** A single amount may exceed the limit while nothing else is held. */
  admits(owner: Owner, amount: number): boolean {
    let whole = this.usage;
    let room = this.limit;
    if (whole.amount > 0 && whole.amount + amount > room) return false;
    for (const name of owner) {
      const own = whole.parts.get(name);
      if (!own) break;
      room = (name === null ? STRANGERS_PART : FAIR_PART) * (room - whole.amount + own.amount);
      if (own.amount + amount > room) return false;
      whole = own;
    }
    return true;
  }

  /**
   * @param amount a positive integer
   * @returns where it is counted. Its `release` must be called once, with this amount
   */
  take(owner: Owner, amount: number): Usage {
    const isCounted = this.usage.amount + amount > UNCOUNTED_PART * this.limit;
    const usage = isCounted ? this.usage.of(owner) : this.usage;
    usage.add(amount);
    return usage;
  }
}
