import type { Clock } from '../lib/clock.js';
import { MAX_BATCH_BYTES, MAX_SHARED_CALLS } from '../lib/limits.js';
import { onAbort } from '../lib/on-abort.js';
import type { Method } from '../rpc/service.js';
import { CANCELLED, type Channel, type ChannelCall } from './channel.js';
import { aborted, noAnswer } from './errors.js';

/** This leaves room for what a batch adds to its requests. */
const MAX_REQUEST_BYTES = MAX_BATCH_BYTES / 2;
/** A larger response saves little per byte, and would delay its small values. */
const MAX_RESPONSE_BYTES = 256 * 1024;

/** A request, and how it may be shared. */
export interface Shareable {
  readonly method: Pick<Method, 'response'>;
  readonly bytes: Buffer;
  /** Only requests of the same kind share. */
  readonly kind: string;
}

/** One attempt of a call that may share a request. */
export interface SharedCall {
  readonly request: Shareable;
  readonly call: ChannelCall;
  readonly deadline: number;
  readonly resolve: (response: unknown) => void;
  readonly reject: (error: unknown) => void;
  /** Present once the call was sent. It is called if the caller then cancels. */
  onCancel?: () => void;
}

/**
 * Groups the concurrent calls on one channel, because a request costs grpc-js far more than its
 * content. A call that is alone goes at once. The others wait for the end of this turn of the event
 * loop, and never join a request that has been sent. A subclass puts a group into one request.
 */
export abstract class SharedCalls {
  readonly #groups = new Map<string, SharedCall[]>();
  #inFlight = 0;
  /** The number of calls per request. It adapts to the sizes of responses and to failures. */
  protected limit = MAX_SHARED_CALLS;

  constructor(
    protected readonly channel: Channel,
    protected readonly clock: Clock,
  ) {}

  /** Resolves to the decoded response. Rejects like `Channel.unary`. */
  async send(call: ChannelCall, request: Shareable): Promise<unknown> {
    let removeListener: (() => void) | undefined;
    try {
      if (this.#inFlight++ === 0 || !this.canShare()) return await this.#unary(call, request);
      return await new Promise((resolve, reject) => {
        const deadline = this.clock.now() + call.timeoutMs;
        const shared: SharedCall = { request, call, deadline, resolve, reject };
        removeListener = call.signal && onAbort(call.signal, () => this.#cancel(shared));
        this.#enqueue(shared);
      });
    } finally {
      this.#inFlight--;
      removeListener?.();
    }
  }

  protected canShare(): boolean {
    return true;
  }

  /** Returns what calls must have in common, besides their kind and metadata. */
  protected abstract classOf(call: SharedCall): number;

  /** Settles each call, or passes it to `sendAlone`. Never rejects. */
  protected abstract sendTogether(calls: readonly SharedCall[]): Promise<void>;

  /** Whether a response that took this long allows sharing again. */
  protected abstract isFast(elapsedMs: number, timeoutMs: number): boolean;

  #cancel({ call, reject, onCancel }: SharedCall): void {
    reject(onCancel ? CANCELLED : aborted(this.channel.endpoint, call.signal));
    onCancel?.();
  }

  #enqueue(shared: SharedCall): void {
    const { requireLeader, isMovable, token } = shared.call;
    const { kind } = shared.request;
    const name = `${kind} ${this.classOf(shared)} ${requireLeader} ${isMovable} ${token}`;
    if (this.#groups.size === 0) this.clock.defer(() => this.#flush());
    const group = this.#groups.get(name);
    if (group) group.push(shared);
    else this.#groups.set(name, [shared]);
  }

  #flush(): void {
    const now = this.clock.now();
    for (const group of this.#groups.values()) {
      let part: SharedCall[] = [];
      let partBytes = 0;
      for (const shared of group) {
        if (shared.call.signal?.aborted) continue;
        if (shared.deadline <= now) {
          shared.reject(noAnswer(this.channel.endpoint));
          continue;
        }
        const { length } = shared.request.bytes;
        if (part.length >= this.limit || partBytes + length > MAX_REQUEST_BYTES) {
          this.#sendPart(part);
          [part, partBytes] = [[], 0];
        }
        shared.onCancel = ignore;
        part.push(shared);
        partBytes += length;
      }
      this.#sendPart(part);
    }
    this.#groups.clear();
  }

  #sendPart(calls: readonly SharedCall[]): void {
    if (calls.length > 1) void this.sendTogether(calls);
    else this.sendAlone(calls);
  }

  protected sendAlone(calls: readonly SharedCall[]): void {
    for (const { call, request, deadline, resolve, reject } of calls) {
      const timeoutMs = Math.max(1, deadline - this.clock.now());
      this.#unary({ ...call, timeoutMs }, request).then(resolve, reject);
    }
  }

  async #unary(call: ChannelCall, { method, bytes }: Shareable): Promise<unknown> {
    const sentAt = this.clock.now();
    const response = await this.channel.unary(call, bytes);
    // Resume sharing when single calls are small and fast again.
    if (this.limit === 1 && this.isFast(this.clock.now() - sentAt, call.timeoutMs)) {
      this.adapt(response.length);
    }
    return method.response.decode(response);
  }

  protected adapt(bytesPerResponse: number): void {
    const fitting = Math.max(1, Math.floor(MAX_RESPONSE_BYTES / bytesPerResponse));
    this.limit = Math.min(this.limit + 1, fitting, MAX_SHARED_CALLS);
  }
}

function ignore(): void {}
