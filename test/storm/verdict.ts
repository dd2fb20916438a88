import { setTimeout as sleep } from 'node:timers/promises';

/** What a storm asserts. */
export type Assertion =
  | 'no member exits'
  | 'the honest client is served'
  | 'the honest client keeps its watches'
  | 'no term changes without a fault'
  | 'no turn is long'
  | 'an error that means "not applied" is true'
  | 'an acknowledged write is applied'
  | 'memory stays within its limit'
  | 'files stay within their limit'
  | 'every gauge returns to zero';

/** How long something may take that has to happen, without the time spent waiting for a CPU. */
const PATIENCE_MS = 30_000;
const POLL_MS = 100;

/** The violated assertions of one storm, each with the first evidence for it. */
export class Verdict {
  readonly violations = new Map<Assertion, string>();
  /** Resolves when the storm is over, or cannot go on. */
  readonly ended: Promise<void>;
  #isOver = false;
  #nowMs = 0;
  #onEnd: () => void = () => undefined;

  constructor() {
    this.ended = new Promise((resolve) => (this.#onEnd = resolve));
  }

  /** Counts time in which the processes of the storm could run. */
  advanceClock(ms: number): void {
    this.#nowMs += ms;
  }

  /** Resolves after this time, or when `isDone`, or when the storm is over. */
  async wait(ms: number, isDone = () => false): Promise<void> {
    const endMs = this.#nowMs + ms;
    while (this.#nowMs < endMs && !isDone() && !this.#isOver) await sleep(POLL_MS);
  }

  /** Records a violation after which the storm can go on. */
  report(assertion: Assertion, evidence: string): void {
    if (!this.#isOver && !this.violations.has(assertion)) {
      this.violations.set(assertion, evidence);
    }
  }

  /** Records a violation and ends the storm. */
  abort(assertion: Assertion, evidence: string): void {
    this.report(assertion, evidence);
    this.end();
  }

  end(): void {
    this.#isOver = true;
    this.#onEnd();
  }

  /**
   * Repeats `attempt` until it resolves. Ends the storm if it still fails after `PATIENCE_MS`.
   * Rejects only when the storm is over.
   */
  async eventually<T>(assertion: Assertion, what: string, attempt: () => Promise<T>): Promise<T> {
    const deadline = this.#nowMs + PATIENCE_MS;
    while (!this.#isOver) {
      const isLast = this.#nowMs > deadline;
      try {
        return await attempt();
      } catch (error) {
        if (isLast) {
          const { message } = error as Error;
          this.abort(assertion, `${what}: still fails after ${PATIENCE_MS / 1000} s: ${message}`);
        }
      }
      await sleep(POLL_MS);
    }
    throw new Error(`the storm ended before: ${what}`);
  }
}
