import type { Clock } from '../lib/clock.js';
import type { Deadlines } from '../lib/deadlines.js';
import { onAbort } from '../lib/on-abort.js';
import { KVService, type RangeRequest, type RangeResponse } from '../rpc/generated/etcdserverpb.js';
import type { Input } from '../rpc/message.js';
import { EtcdError, Status } from '../rpc/status.js';
import { type Channel, type ChannelCall, ChannelError } from './channel.js';

/** More would save little, and the values can turn out to be large. */
const MAX_SHARED_GETS = 32;
/** A larger response saves little per byte, and would delay its small values. */
const MAX_SHARED_BYTES = 256 * 1024;
/** The gets are also sent alone after this time, or after half of their shortest timeout. */
const MAX_WAIT_MS = 1_000;
/** No signal cancels a shared request, so it has a timeout even if its gets have none. */
const MAX_TIMEOUT_MS = 5_000;

const CANCELLED = new ChannelError(Status.CANCELLED, 'the call was cancelled');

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
  /** The gets of this turn of the event loop, grouped by what a request can have only once. */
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
    let hasFallenBack = false;
    const fallBack = (): void => {
      if (hasFallenBack) return;
      hasFallenBack = true;
      this.#limit = Math.min(this.#limit, Math.floor(gets.length / 2));
      this.#sendAlone(gets);
    };
    const now = this.clock.now();
    const leftMs = gets.map((get) => get.deadline - now);
    const timeoutMs = Math.min(Math.max(1, ...leftMs), MAX_TIMEOUT_MS);
    const deadline = now + Math.min(Math.min(...leftMs) / 2, MAX_WAIT_MS);
    const timer = this.timeouts.add({ deadline, onDeadline: fallBack });
    try {
      const { path, request, response } = KVService.Txn;
      const call = { ...gets[0]?.call, path, timeoutMs, signal: undefined };
      const success = gets.map((get) => ({
        request: { case: 'requestRange', value: get.request } as const,
      }));
      const bytes = await this.channel.unary(call, request.encode({ success }));
      const { header, responses } = response.decode(bytes);
      this.#adapt(bytes.length / gets.length);
      for (const [index, { resolve }] of gets.entries()) {
        const result = responses[index]?.response;
        // etcd fills in only the revision of an inner header.
        if (result?.case === 'responseRange') resolve({ ...result.value, header });
        else fallBack();
      }
    } catch (thrown) {
      // Each get must back off by itself, instead of multiplying the member's load.
      const isOverload =
        thrown instanceof ChannelError && thrown.message === EtcdError.tooManyRequests;
      if (isOverload && !hasFallenBack) for (const { reject } of gets) reject(thrown);
      else fallBack();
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
    const bytes = await this.channel.unary(call, KVService.Range.request.encode(request));
    // Without this, sharing would never resume.
    if (this.#limit === 1) this.#adapt(bytes.length);
    return KVService.Range.response.decode(bytes);
  }

  #adapt(bytesPerGet: number): void {
    const fitting = Math.max(1, Math.floor(MAX_SHARED_BYTES / bytesPerGet));
    this.#limit = Math.min(this.#limit + 1, fitting, MAX_SHARED_GETS);
  }
}
