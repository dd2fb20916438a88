import { Status } from '../../../src/rpc/status.js';
import { CallError } from '../cluster/harness.js';
import { NO_SPACE } from './requests.js';
import type { Verdict } from './verdict.js';

export const LEDGER_FOLDER = 'ledger/';

/** The codes and messages that mean "not applied", from docs/explanation/guarantees.md. */
const REFUSALS = new Set<number | string>([
  Status.INVALID_ARGUMENT,
  Status.NOT_FOUND,
  Status.FAILED_PRECONDITION,
  Status.OUT_OF_RANGE,
  Status.PERMISSION_DENIED,
  Status.UNAUTHENTICATED,
  'etcdserver: too many requests',
  NO_SPACE,
]);

/** Records the responses to the writes of clients, to compare them with the keys that exist. */
export class Ledger {
  #count = 0;
  readonly #acknowledged: string[] = [];
  readonly #refused = new Map<string, string>();

  /** Calls `send` with a key that no other write has, and returns that key. */
  async write(writer: string, send: (key: string) => Promise<unknown>): Promise<string> {
    const key = `${LEDGER_FOLDER}${writer}/${this.#count++}`;
    try {
      await send(key);
      this.#acknowledged.push(key);
      return key;
    } catch (error) {
      if (
        error instanceof CallError &&
        (REFUSALS.has(error.status) || REFUSALS.has(error.message))
      ) {
        this.#refused.set(key, error.message);
      }
      throw error;
    }
  }

  /** @param existing the keys in `LEDGER_FOLDER`, read after all writers have ended */
  check(verdict: Verdict, existing: ReadonlySet<string>): void {
    for (const key of this.#acknowledged) {
      if (!existing.has(key)) {
        verdict.report('an acknowledged write is applied', `${key} is missing`);
      }
    }
    for (const [key, message] of this.#refused) {
      if (!existing.has(key)) continue;
      verdict.report(
        'an error that means "not applied" is true',
        `${key} exists after "${message}"`,
      );
    }
  }
}
