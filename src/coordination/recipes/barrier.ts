import { opPut } from '../../client/messages.js';
import { is } from '../../lib/options.js';
import { CALL, checkArgument, checkOptions } from '../arguments.js';
import { type Context, run, untilClosed } from '../context.js';
import type { Call } from '../types.js';
import { isCreatedAt } from '../values.js';
import { WAIT, type WaitOptions, waitUntil } from './watch.js';

/**
 * Blocks waiting clients until it is lifted. It is a key without a lease, so it remains after a
 * crash of its owner.
 */
export class Barrier {
  /** @internal */
  constructor(
    private readonly context: Context,
    private readonly name: string,
  ) {
    checkArgument('the key of barrier', name, is.string);
  }

  /** Creates the key, unless it exists. */
  async hold(call: Call = {}): Promise<void> {
    checkOptions('hold', call, CALL);
    const txn = { compare: [isCreatedAt(this.name, 0)], success: [opPut(this.name, '')] };
    await run(untilClosed(this.context), call, ({ repeatable }) =>
      this.context.client.txn(txn, repeatable),
    );
  }

  /** Deletes the key, which lets all waiting clients continue. */
  async lift(call: Call = {}): Promise<void> {
    checkOptions('lift', call, CALL);
    await run(untilClosed(this.context), call, ({ request }) =>
      this.context.client.del(this.name, {}, request),
    );
  }

  /**
   * Resolves when the barrier is not held.
   * @throws {@link CoordinationError} `COORDINATION_TIMEOUT` after `waitMs`
   */
  async wait(options: WaitOptions = {}): Promise<void> {
    checkOptions('wait', options, WAIT);
    const { name } = this;
    const awaited = {
      what: `barrier ${name} was not lifted`,
      range: { key: name },
      filter: { noPut: true },
    };
    return waitUntil(this.context, options, awaited, async ({ request }) => {
      const { header, kvs } = await this.context.client.get(name, {}, request);
      return kvs.length === 0 ? { found: undefined } : { nothingAt: header.revision };
    });
  }
}
