import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';

/** What a storm asserts. */
type Assertion =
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

/** How long something that has to happen may take. Long enough for a busy machine. */
const TIMEOUT_MS = 60_000;
const POLL_MS = 100;

/** The result of one storm. */
export class Verdict {
  /** The violated assertions, each with the first evidence for it. */
  readonly violations = new Map<Assertion, string>();
  /** What was measured, and what could not be checked. */
  readonly notes: string[] = [];
  /** Aborted when the storm is over, or cannot continue. */
  readonly end = new AbortController();
  readonly ended = once(this.end.signal, 'abort');

  /** Records a violation after which the storm can continue. */
  report(assertion: Assertion, evidence: string): void {
    if (!this.end.signal.aborted && !this.violations.has(assertion)) {
      this.violations.set(assertion, evidence);
    }
  }

  /** Records a violation and ends the storm. */
  abort(assertion: Assertion, evidence: string): void {
    this.report(assertion, evidence);
    this.end.abort();
  }

  /**
   * Repeats `attempt` until it succeeds. Ends the storm if it still fails after `TIMEOUT_MS`.
   * Rejects only when the storm is over.
   */
  async eventually<T>(
    what: string,
    attempt: () => T | Promise<T>,
    assertion: Assertion = 'the honest client is served',
  ): Promise<T> {
    const deadline = performance.now() + TIMEOUT_MS;
    for (;;) {
      this.end.signal.throwIfAborted();
      try {
        return await attempt();
      } catch (error) {
        if (performance.now() > deadline) this.abort(assertion, `${what}: ${String(error)}`);
      }
      await sleep(POLL_MS);
    }
  }
}
