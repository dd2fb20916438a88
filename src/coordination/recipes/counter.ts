import { is, type Rules } from '../../lib/options.js';
import { CALL, checkCall } from '../arguments.js';
import { type Codec, text } from '../codecs.js';
import type { Context } from '../context.js';
import { KeyStore } from '../kv.js';
import type { Call } from '../types.js';
import { ValueProblem } from '../value-problem.js';

/** A codec that stores safe integers as decimal text. */
const DECIMAL: Codec<number> = {
  encode(value) {
    if (Number.isSafeInteger(value)) return String(value);
    throw new ValueProblem('the sum is not a safe integer');
  },
  decode(stored) {
    const digits = text.decode(stored);
    if (/^-?\d+$/.test(digits) && Number.isSafeInteger(Number(digits))) return Number(digits);
    throw new ValueProblem(
      'the value of a counter must be a safe integer, written in decimal digits',
    );
  },
};

/** The options of {@link Counter.add}. */
export interface AddOptions extends Call {
  /**
   * Gives the counter an expiry, in milliseconds, if it has none. It then begins at 0 again. The
   * time is rounded as for {@link PutOptions.ttlMs}.
   */
  readonly ttlMs?: number | undefined;
}

const ADD: Rules<AddOptions> = { ttlMs: is.positive, ...CALL };

/**
 * An integer that many clients change without losing an update. It begins at 0, and is stored as
 * decimal text, regardless of the namespace's codec. Delete the key to reset it.
 */
export class Counter {
  readonly #store: KeyStore<number, number>;
  readonly #key: string;

  /** @internal */
  constructor(context: Context, key: string) {
    checkCall('counter', { name: key });
    this.#store = new KeyStore(context, DECIMAL);
    this.#key = key;
  }

  /**
   * Returns the current value.
   * @throws {@link CoordinationError} `COORDINATION_BAD_VALUE` if the key holds no integer
   */
  async get(call: Call = {}): Promise<number> {
    checkCall('get of a counter', {}, call);
    return (await this.#store.get(this.#key, call))?.value ?? 0;
  }

  /**
   * Adds `amount` to the counter and returns the new value. Each call needs a read and a write.
   * Calls for the same counter run one at a time if they are made through the same coordinator.
   * After an error with `maybeApplied`, the amount may have been added.
   *
   * @param amount an integer, which can be negative. Default: 1
   * @throws {@link CoordinationError} `COORDINATION_BAD_VALUE` if the key holds no integer or the
   *   sum is not a safe integer; `COORDINATION_TIMEOUT` if `timeoutMs` passes while this call waits
   *   for earlier calls
   */
  async add(amount = 1, options: AddOptions = {}): Promise<number> {
    checkCall('add', { amount }, options, ADD);
    const { ttlMs, signal, timeoutMs } = options;
    const call = { signal, timeoutMs };
    return (await this.#store.update(this.#key, (old = 0) => old + amount, call, ttlMs)).value;
  }
}
