import { ClientError } from '../../client/errors.js';
import { opDelete } from '../../client/messages.js';
import type { KeyValue } from '../../client/types.js';
import { formatPaddedId } from '../../lib/ids.js';
import { checkCall, checkOptions } from '../arguments.js';
import { type Context, type Operation, run } from '../context.js';
import type { KeyStore } from '../kv.js';
import type { Call } from '../types.js';
import { decodeValue, ifCreatedAt } from '../values.js';
import { readOldest } from './own-keys.js';
import { newKeyFilter, WAIT, Wait, type WaitOptions } from './watch.js';

/**
 * How many of the oldest items one request reads. If another client takes the first one, the next
 * one is tried.
 */
const READ_ITEMS = 16;

/**
 * Whether the key is an item of the queue. A lock's key can have the same form, but it has a lease,
 * and an item does not.
 */
function isItem(suffix: string, { lease }: KeyValue): boolean {
  return lease === 0n && /^[0-9a-f]{16}$/.test(suffix);
}

/**
 * A first-in, first-out queue. Each item is delivered at most once: it is lost if its receiver
 * crashes. Items are keys `<name>/<16 random hexadecimal digits>`, ordered by create revision.
 */
export class Queue<out T, in Input = T> {
  /** @internal */
  constructor(
    private readonly context: Context,
    private readonly store: KeyStore<T, Input>,
    private readonly name: string,
  ) {
    checkCall('queue', { name });
  }

  /**
   * Appends an item. If the call fails with an error whose `maybeApplied` is true, the item may
   * have been added anyway.
   */
  async add(item: Input, call: Call = {}): Promise<void> {
    checkCall('add', {}, call);
    const { random } = this.context;
    const id = (BigInt(random.below(2 ** 32)) << 32n) | BigInt(random.below(2 ** 32));
    const key = `${this.name}/${formatPaddedId(id)}`;
    // Do not retry if the outcome is unknown, because a consumer may already have taken the item. A
    // retry would then add the item again.
    await this.store.put(key, item, call);
  }

  /**
   * Removes the oldest item and returns it, waiting for one if the queue is empty. Rejects with
   * COORDINATION_TIMEOUT after `waitMs`. If the call fails with an error whose `maybeApplied` is
   * true, an item may have been removed without being delivered.
   */
  async take(options: WaitOptions = {}): Promise<T> {
    checkOptions('take', options, WAIT);
    const { context, name } = this;
    const items = { prefix: `${name}/`, matches: isItem };
    const wait = new Wait(context, options, `no item arrived in queue ${name}`);
    return wait.untilFound<T>(newKeyFilter(items), async (operation) => {
      for (;;) {
        const { header, kvs } = await readOldest(
          context.client,
          items,
          READ_ITEMS,
          operation.request,
        );
        if (kvs.length === 0) return { nothingAt: header.revision };
        for (const item of kvs) {
          // Decode first, so that an unreadable item stays in the queue.
          const found = decodeValue(item, this.store.codec);
          if (await this.#tryToTake(item, operation, options.timeoutMs)) return { found };
        }
        // Other clients took all of these. There may be more items.
      }
    });
  }

  /**
   * Deletes the item, unless another client has already taken it. The caller's signal does not
   * abort this request, because an aborted request could still delete the item, which would then
   * never be delivered.
   */
  async #tryToTake(
    { key, createRevision }: KeyValue,
    taking: Operation,
    timeoutMs?: number,
  ): Promise<boolean> {
    const txn = ifCreatedAt(key, createRevision, opDelete(key));
    const send = (operation: Operation) => operation.txn(txn);
    for (;;) {
      taking.signal.throwIfAborted();
      try {
        return (await run(this.store.context, { timeoutMs }, send)).succeeded;
      } catch (thrown) {
        if (!(thrown instanceof ClientError) || !thrown.retryable || taking.leftMs <= 0) {
          throw thrown;
        }
      }
    }
  }
}
