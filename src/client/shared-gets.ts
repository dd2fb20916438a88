import type { Clock } from '../lib/clock.js';
import type { Deadlines } from '../lib/deadlines.js';
import { MAX_SHARED_GETS } from '../lib/limits.js';
import { onAbort } from '../lib/on-abort.js';
import { KVService, type RangeRequest, type RangeResponse } from '../rpc/generated/etcdserverpb.js';
import type { Input } from '../rpc/message.js';
import { EtcdError } from '../rpc/status.js';
import { CANCELLED, type Channel, type ChannelCall, ChannelError } from './channel.js';

/** A larger response saves little per byte, and would delay its small values. */
const MAX_SHARED_BYTES = 256 * 1024;
/**
 * A shared request is cancelled after this fraction of its shortest timeout, because large values
 * may be delaying small ones. That is all the time that a get can lose by sharing.
 */
const WAIT_FRACTION = 1 / 8;
const MAX_WAIT_MS = 1_000;

const maxWaitMs = (timeoutMs: number) => Math.min(timeoutMs * WAIT_FRACTION, MAX_WAIT_MS);

interface Get {
  readonly call: ChannelCall;
  readonly request: Input<RangeRequest>;
  readonly deadline: number;
  readonly resolve: (response: RangeResponse) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Sends the concurrent reads of single keys on one channel as read-only transactions, because a
 * request costs far more than a key. A get never joins a request that has been sent, so it stays
 * linearizable.
 *
 * If a transaction fails or is slow, each of its gets is sent alone, and so has its own error and
 * timeout.
 */
export class SharedGets {
  /** The gets of this turn of the event loop, grouped by consistency and call options. */
  readonly #groups = new Map<string, Get[]>();
  #inFlight = 0;
  /** The number of gets per request. It adapts to the sizes of values and to failures. */
  #limit = MAX_SHARED_GETS;

  constructor(
    private readonly channel: Channel,
    private readonly clock: Clock,
    private readonly timeouts: Deadlines,
  ) {}

  /** Rejects like `Channel.unary`. */
  async get(call: ChannelCall, request: Input<RangeRequest>): Promise<RangeResponse> {
    let removeListener: (() => void) | undefined;
    try {
      if (this.#inFlight++ === 0) return await this.#range(call, request);
      return await new Promise((resolve, reject) => {
        removeListener = call.signal && onAbort(call.signal, () => reject(CANCELLED));
        this.#enqueue({
          call,
          request,
          deadline: this.clock.now() + call.timeoutMs,
          resolve,
          reject,
        });
      });
    } finally {
      this.#inFlight--;
      removeListener?.();
    }
  }

  #enqueue(get: Get): void {
    const { requireLeader, isMovable, token } = get.call;
    const name = `${get.request.serializable === true} ${requireLeader} ${isMovable} ${token}`;
    if (this.#groups.size === 0) this.clock.defer(() => this.#flush());
    const group = this.#groups.get(name);
    if (group) group.push(get);
    else this.#groups.set(name, [get]);
  }

  #flush(): void {
    for (const group of this.#groups.values()) {
      const wanted = group.filter(({ call }) => !call.signal?.aborted);
      while (wanted.length > 0) {
        const gets = wanted.splice(0, this.#limit);
        if (gets.length > 1) void this.#sendTogether(gets);
        else this.#sendAlone(gets);
      }
    }
    this.#groups.clear();
  }

  /** Never rejects. */
  async #sendTogether(gets: readonly Get[]): Promise<void> {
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
      const success = gets.map((get) => ({
        request: { case: 'requestRange', value: get.request } as const,
      }));
      const bytes = await this.channel.unary(call, request.encode({ success }));
      const { header, responses } = response.decode(bytes);
      this.#adapt(bytes.length / gets.length);
      for (const [index, get] of gets.entries()) {
        const result = responses[index]?.response;
        // etcd fills in only the revision of an inner header.
        if (result?.case === 'responseRange') get.resolve({ ...result.value, header });
        else this.#sendAlone([get]);
      }
    } catch (thrown) {
      if (thrown instanceof ChannelError && thrown.message === EtcdError.tooManyRequests) {
        // Each get must back off by itself, instead of multiplying the member's load.
        for (const { reject } of gets) reject(thrown);
      } else {
        this.#limit = Math.min(this.#limit, Math.floor(gets.length / 2));
        this.#sendAlone(gets);
      }
    } finally {
      this.timeouts.delete(timer);
    }
  }

  #sendAlone(gets: readonly Get[]): void {
    for (const { call, request, deadline, resolve, reject } of gets) {
      const timeoutMs = Math.max(1, deadline - this.clock.now());
      this.#range({ ...call, timeoutMs }, request).then(resolve, reject);
    }
  }

  async #range(call: ChannelCall, request: Input<RangeRequest>): Promise<RangeResponse> {
    const lateAt = this.clock.now() + maxWaitMs(call.timeoutMs);
    const bytes = await this.channel.unary(call, KVService.Range.request.encode(request));
    // Resume sharing when single gets are small and fast again.
    if (this.#limit === 1 && this.clock.now() < lateAt) this.#adapt(bytes.length);
    return KVService.Range.response.decode(bytes);
  }

  #adapt(bytesPerGet: number): void {
    const fitting = Math.max(1, Math.floor(MAX_SHARED_BYTES / bytesPerGet));
    this.#limit = Math.min(this.#limit + 1, fitting, MAX_SHARED_GETS);
  }
}
