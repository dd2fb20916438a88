import { opPut } from '../../client/messages.js';
import { checkCall, checkOptions } from '../arguments.js';
import { type Context, run, untilClosed } from '../context.js';
import type { Call } from '../types.js';
import { ifCreatedAt } from '../values.js';
import { WAIT, Wait, type WaitOptions } from './watch.js';

/**
 * A barrier blocks the clients that call `wait` until a client calls `lift`. It is stored as a key
 * without a lease, so it stays in place even if the client that created it crashes.
 */
export class Barrier {
  /** @internal */
  constructor(
    private readonly context: Context,
    private readonly name: string,
  ) {
    checkCall('barrier', { name });
  }

  /** Puts the barrier in place by creating its key. Does nothing if the key already exists. */
  async hold(call: Call = {}): Promise<void> {
    checkCall('hold', {}, call);
    const txn = ifCreatedAt(this.name, 0, opPut(this.name, ''));
    await run(untilClosed(this.context), call, (operation) => operation.repeatableTxn(txn));
  }

  /** Deletes the key, which lets all waiting clients continue. */
  async lift(call: Call = {}): Promise<void> {
    checkCall('lift', {}, call);
    await run(untilClosed(this.context), call, ({ request }) =>
      this.context.client.del(this.name, {}, request),
    );
  }

  /**
   * Resolves when the barrier is lifted, or at once if it is not in place.
   * @throws {@link CoordinationError} `COORDINATION_TIMEOUT` if the barrier is still in place after
   *   `waitMs`
   */
  async wait(options: WaitOptions = {}): Promise<void> {
    checkOptions('wait', options, WAIT);
    const { context, name: key } = this;
    const wait = new Wait(context, options, `barrier ${key} was not lifted`);
    await wait.untilFound({ key, noPut: true }, async (operation) => {
      const { kv, revision } = await operation.get(key);
      return kv ? { nothingAt: revision } : { found: null };
    });
  }
}
