import type { Deadlines } from '../lib/deadlines.js';
import { KVService } from '../rpc/generated/etcdserverpb.js';
import { EtcdError } from '../rpc/status.js';
import { type Channel, ChannelError } from './channel.js';
import { type SharedCall, SharedCalls } from './shared-calls.js';

/**
 * A shared request is cancelled after this fraction of its shortest timeout, because large values
 * may be delaying small ones. That is all the time that a get can lose by sharing.
 */
const WAIT_FRACTION = 1 / 8;
const MAX_WAIT_MS = 1_000;

const maxWaitMs = (timeoutMs: number) => Math.min(timeoutMs * WAIT_FRACTION, MAX_WAIT_MS);

/**
 * Sends reads of single keys as read-only transactions, which etcd serves too. If a transaction
 * fails or is slow, each of its gets is sent alone, and so has its own error and timeout.
 */
export class SharedGets extends SharedCalls {
  constructor(
    channel: Channel,
    private readonly timeouts: Deadlines,
  ) {
    super(channel, timeouts.clock);
  }

  protected classOf(): number {
    return 0;
  }

  protected isFast(elapsedMs: number, timeoutMs: number): boolean {
    return elapsedMs < maxWaitMs(timeoutMs);
  }

  protected async sendTogether(gets: readonly SharedCall[]): Promise<void> {
    const now = this.clock.now();
    const timeoutMs = Math.max(1, Math.min(...gets.map(({ deadline }) => deadline)) - now);
    const slow = new AbortController();
    const timer = this.timeouts.add({
      deadline: now + maxWaitMs(timeoutMs),
      onDeadline: () => slow.abort(),
    });
    try {
      const { path, request, response } = KVService.Txn;
      const call = { ...gets[0]?.call, path, timeoutMs, signal: slow.signal, resetsAtOnce: true };
      const success = gets.map((get) => {
        const value = KVService.Range.request.decode(get.request.bytes);
        return { request: { case: 'requestRange', value } as const };
      });
      const bytes = await this.channel.unary(call, request.encode({ success }));
      const { header, responses } = response.decode(bytes);
      this.adapt(bytes.length / gets.length);
      for (const [index, get] of gets.entries()) {
        const result = responses[index]?.response;
        // etcd fills in only the revision of an inner header.
        if (result?.case === 'responseRange') get.resolve({ ...result.value, header });
        else this.sendAlone([get]);
      }
    } catch (thrown) {
      if (thrown instanceof ChannelError && thrown.message === EtcdError.tooManyRequests) {
        // Each get must back off by itself, instead of multiplying the member's load.
        for (const { reject } of gets) reject(thrown);
      } else {
        this.limit = Math.min(this.limit, Math.floor(gets.length / 2));
        this.sendAlone(gets);
      }
    } finally {
      this.timeouts.delete(timer);
    }
  }
}
