import { opPut } from '../../client/messages.js';
import { type Context, run } from '../context.js';
import type { Call } from '../types.js';
import { isCreatedAt } from '../values.js';
import { type WaitOptions, waitUntil } from './watch.js';

/**
 * Blocks waiting clients until it is lifted. It is a key without a lease, so it remains after a
 * crash of its owner.
 */
export class Barrier {
  constructor(
    private readonly context: Context,
    private readonly name: string,
  ) {}

  async hold(call: Call = {}): Promise<void> {
    const txn = { compare: [isCreatedAt(this.name, 0)], success: [opPut(this.name, '')] };
    await run(this.context, call, ({ repeatable }) => this.context.client.txn(txn, repeatable));
  }

  async lift(call: Call = {}): Promise<void> {
    await run(this.context, call, ({ request }) => this.context.client.del(this.name, {}, request));
  }

  wait(options: WaitOptions = {}): Promise<void> {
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
