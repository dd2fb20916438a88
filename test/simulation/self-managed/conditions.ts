import type { Message } from '../../../src/testing/simulation/links.js';
import type { Scheduler } from '../../../src/testing/simulation/scheduler.js';
import { CheckedDisk } from '../checked-disk.js';
import { FaultyLinks } from '../faulty-links.js';

/*
 * Disks and links that remember since when they work or fail. The invariants judge a leader by
 * these facts, and not by what it believes.
 */

/** Whether a part has a fault. */
export class Condition {
  isFaulty = false;
  /** Simulated time. */
  changedMs = -Infinity;
  #waiting: (() => void)[] = [];

  constructor(private readonly scheduler: Scheduler) {}

  set(isFaulty: boolean): void {
    if (isFaulty === this.isFaulty) return;
    this.isFaulty = isFaulty;
    this.changedMs = this.scheduler.nowMs;
    for (const resume of this.#waiting.splice(0)) resume();
  }

  /** Calls `resume` at the end of the present fault. */
  afterFault(resume: () => void): void {
    this.#waiting.push(resume);
  }
}

/** Completes no operation while it hangs. Its process keeps running, and answers heartbeats. */
export class HangingDisk extends CheckedDisk {
  constructor(
    private readonly hang: Condition,
    ...parts: ConstructorParameters<typeof CheckedDisk>
  ) {
    super(...parts);
  }

  override later(delayMs: number, label: string, run: () => void): void {
    super.later(delayMs, label, () => {
      if (this.hang.isFaulty) this.hang.afterFault(() => this.later(0, label, run));
      else run();
    });
  }
}

export class ObservedLinks extends FaultyLinks {
  /**
   * By machine: it loses the messages with entries or snapshots, and passes heartbeats and votes.
   * A wrong MTU does this to the connection that carries large messages.
   */
  readonly largeMessages: readonly Condition[];
  readonly #cuts: readonly (readonly Condition[])[];

  constructor(scheduler: Scheduler, ...parts: ConstructorParameters<typeof FaultyLinks>) {
    super(...parts);
    const conditions = () => Array.from({ length: parts[0] }, () => new Condition(scheduler));
    this.largeMessages = conditions();
    this.#cuts = this.largeMessages.map(conditions);
  }

  /** All that must work for one machine to replicate its log to another. */
  between(one: number, other: number): Condition[] {
    if (one === other) return [];
    const { largeMessages } = this;
    const cuts = [this.#cuts[one]![other]!, this.#cuts[other]![one]!];
    return [...cuts, largeMessages[one]!, largeMessages[other]!];
  }

  override cut(from: number, to: number): void {
    super.cut(from, to);
    this.#cuts[from]![to]!.set(true);
  }

  override repair(from: number, to: number): void {
    super.repair(from, to);
    this.#cuts[from]![to]!.set(false);
  }

  override repairAll(): void {
    super.repairAll();
    for (const condition of [...this.#cuts.flat(), ...this.largeMessages]) condition.set(false);
  }

  override fate(...message: Message) {
    const [from, to, , , isForEntries] = message;
    const delays = super.fate(...message);
    const isNarrow = this.largeMessages[from]!.isFaulty || this.largeMessages[to]!.isFaulty;
    return isForEntries && isNarrow ? [] : delays;
  }
}
