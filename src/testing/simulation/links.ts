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

export type Message = [
  from: number,
  to: number,
  nowMs: number,
  bytes?: number | undefined,
  isForEntries?: boolean,
];

/**
 * The directed links between machines. Stores which links are cut (lose all messages), and
 * decides when each message arrives.
 */
export class Links {
  /** Number of calls of repairAll. */
  repairs = 0;
  readonly #cut: Uint8Array;

  constructor(
    protected readonly size: number,
    protected readonly random: SeededRandom,
    public faults: NetworkFaults,
  ) {
    this.#cut = new Uint8Array(size * size);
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

  /** Repairs all links that are cut. The random faults in `faults` still apply. */
  repairAll(): void {
    this.repairs++;
    this.#cut.fill(0);
  }

  /**
   * Decides what happens to a message, and returns the delays after which it arrives, in
   * milliseconds. The list normally has one delay. It is empty if the message is lost, and has two
   * delays if the message is duplicated.
   */
  fate(...message: Message): readonly number[] {
    const [from, to] = message;
    const { random } = this;
    const { meanDelayMs, loss, duplication, replay, reorder } = this.faults;
    // Draw these four random values even if the message is lost. Otherwise cutting one link would
    // change the random values for all other messages.
    const isLost = random.chance(loss);
    const isDoubled = random.chance(duplication);
    const isOvertaken = random.chance(reorder);
    const travelMs = 0.05 + random.exponential(meanDelayMs);
    if (this.isCut(from, to) || isLost) return [];
    const overtakenMs = isOvertaken ? random.real(0, MAX_OVERTAKEN_MS) : 0;
    const delayMs = this.delayMs?.(travelMs, overtakenMs, message) ?? travelMs + overtakenMs;
    if (!isDoubled) return [delayMs];
    const isReplayed = random.chance(replay);
    const againMs = isReplayed
      ? random.logUniform(MIN_REPLAY_MS, MAX_REPLAY_MS)
      : random.exponential(4 * meanDelayMs);
    return [delayMs, delayMs + againMs];
  }

  /** Lets a subclass hold up a message that arrives. Returns its whole delay. */
  protected delayMs?(travelMs: number, overtakenMs: number, message: Message): number;
}
