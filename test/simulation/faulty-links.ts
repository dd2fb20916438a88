import { Links, type Message } from '../../src/testing/simulation/links.js';

/** Links that also have a bandwidth, can be clogged (delay all messages), and can close ports. */
export class FaultyLinks extends Links {
  /** Machines that accept no incoming connections. They can still connect to others. */
  readonly closedPorts = new Set<number>();
  /**
   * Each link has two connections, one for entries and one for other messages. This array holds the
   * time at which each connection finishes sending its queued messages.
   */
  readonly busyUntilMs = new Float64Array(2 * this.size * this.size);
  /** Time until which each link delivers nothing, in simulated milliseconds. */
  readonly #cloggedUntilMs = new Float64Array(this.size * this.size);

  /**
   * Whether two machines can communicate. A connection carries requests in both directions, so it
   * is enough that one of the two machines can open it.
   */
  canConnect(machine: number, other: number): boolean {
    return !this.closedPorts.has(machine) || !this.closedPorts.has(other);
  }

  /** Delays all messages of a link until `untilMs`. */
  clog(from: number, to: number, untilMs: number): void {
    this.#cloggedUntilMs[from * this.size + to] = untilMs;
  }

  /** Cuts all links between the machines in `side` and the others, in both directions. */
  split(side: readonly number[]): void {
    for (let from = 0; from < this.size; from++) {
      for (let to = 0; to < this.size; to++) {
        if (side.includes(from) !== side.includes(to)) this.cut(from, to);
      }
    }
  }

  /** Also repairs the links that are clogged, and reopens all closed ports. */
  override repairAll(): void {
    super.repairAll();
    this.closedPorts.clear();
    this.#cloggedUntilMs.fill(0);
  }

  protected override delayMs(travelMs: number, overtakenMs: number, message: Message): number {
    const [from, to, nowMs, bytes = 0, isForEntries = false] = message;
    const link = from * this.size + to;
    const queue = 2 * link + Number(isForEntries);
    const sentMs = Math.max(nowMs, this.busyUntilMs[queue]!) + bytes / this.faults.bytesPerMs;
    this.busyUntilMs[queue] = sentMs;
    const delayMs = travelMs + (sentMs - nowMs) + overtakenMs;
    const cloggedForMs = this.#cloggedUntilMs[link]! - nowMs;
    return cloggedForMs > delayMs ? cloggedForMs + this.random.real(0, 1) : delayMs;
  }
}
