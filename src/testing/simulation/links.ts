import type { SeededRandom } from './random.js';

/**
 * Faults of the network. They apply to every link, and are chosen at random once for each
 * simulation run.
 */
export interface NetworkFaults {
  /** Mean delay of a message, in milliseconds. The delay is exponentially distributed. */
  readonly meanDelayMs: number;
  /** Bandwidth of each connection in each direction. Messages wait until earlier ones are sent. */
  readonly bytesPerMs: number;
  /** Probability that a message is lost. */
  readonly loss: number;
  /** Probability that a message arrives twice. */
  readonly duplication: number;
  /** Fraction of the duplicates that arrive very late, up to several minutes after the original. */
  readonly replay: number;
  /** Probability that a message is delayed so long that later ones arrive first. */
  readonly reorder: number;
}

export const perfectNetwork: NetworkFaults = {
  meanDelayMs: 1,
  bytesPerMs: Infinity,
  loss: 0,
  duplication: 0,
  replay: 0,
  reorder: 0,
};

/** The maximum additional delay of a message that is reordered (see NetworkFaults.reorder). */
export const MAX_OVERTAKEN_MS = 500;
const MIN_REPLAY_MS = 1_000;
const MAX_REPLAY_MS = 180_000;

/**
 * The directed links between machines. Stores which links are cut (lose all messages) or clogged
 * (delay all messages), and decides when each message arrives.
 */
export class Links {
  /** Number of calls of repairAll. */
  repairs = 0;
  /** Machines that accept no incoming connections. They can still connect to others. */
  readonly closedPorts = new Set<number>();
  /**
   * Each link has two connections, one for entries and one for other messages. This array holds the
   * time at which each connection finishes sending its queued messages.
   */
  readonly busyUntilMs: Float64Array;
  readonly #cut: Uint8Array;
  /** Time until which each link delivers nothing, in simulated milliseconds. */
  readonly #cloggedUntilMs: Float64Array;

  constructor(
    private readonly size: number,
    private readonly random: SeededRandom,
    public faults: NetworkFaults,
  ) {
    this.busyUntilMs = new Float64Array(2 * size * size);
    this.#cut = new Uint8Array(size * size);
    this.#cloggedUntilMs = new Float64Array(size * size);
  }

  cut(from: number, to: number): void {
    this.#cut[from * this.size + to] = 1;
  }

  repair(from: number, to: number): void {
    this.#cut[from * this.size + to] = 0;
  }

  isCut(from: number, to: number): boolean {
    return this.#cut[from * this.size + to] === 1;
  }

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

  /**
   * Repairs all links that are cut or clogged, and reopens all closed ports. The random faults in
   * `faults` still apply.
   */
  repairAll(): void {
    this.repairs++;
    this.closedPorts.clear();
    this.#cut.fill(0);
    this.#cloggedUntilMs.fill(0);
  }

  /** Cuts all links between the machines in `side` and the others, in both directions. */
  split(side: readonly number[]): void {
    for (let from = 0; from < this.size; from++) {
      for (let to = 0; to < this.size; to++) {
        if (side.includes(from) !== side.includes(to)) this.cut(from, to);
      }
    }
  }

  /**
   * Decides what happens to a message, and returns the delays after which it arrives, in
   * milliseconds. The list normally has one delay. It is empty if the message is lost, and has two
   * delays if the message is duplicated.
   */
  fate(
    from: number,
    to: number,
    nowMs: number,
    bytes = 0,
    isForEntries = false,
  ): readonly number[] {
    const { random } = this;
    const { meanDelayMs, bytesPerMs, loss, duplication, replay, reorder } = this.faults;
    // Draw these four random values even if the message is lost. Otherwise cutting one link would
    // change the random values for all other messages.
    const isLost = random.chance(loss);
    const isDoubled = random.chance(duplication);
    const isOvertaken = random.chance(reorder);
    let delayMs = 0.05 + random.exponential(meanDelayMs);
    if (this.isCut(from, to) || isLost) return [];
    const queue = 2 * (from * this.size + to) + Number(isForEntries);
    const sentMs = Math.max(nowMs, this.busyUntilMs[queue] as number) + bytes / bytesPerMs;
    this.busyUntilMs[queue] = sentMs;
    delayMs += sentMs - nowMs;
    if (isOvertaken) delayMs += random.real(0, MAX_OVERTAKEN_MS);
    const cloggedForMs = (this.#cloggedUntilMs[from * this.size + to] as number) - nowMs;
    if (cloggedForMs > delayMs) delayMs = cloggedForMs + random.real(0, 1);
    if (!isDoubled) return [delayMs];
    const isReplayed = random.chance(replay);
    const againMs = isReplayed
      ? random.logUniform(MIN_REPLAY_MS, MAX_REPLAY_MS)
      : random.exponential(4 * meanDelayMs);
    return [delayMs, delayMs + againMs];
  }
}
