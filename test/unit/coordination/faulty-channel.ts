import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from '../../../src/client/channel.js';
import type { Clock } from '../../../src/lib/clock.js';
import { onAnyAbort } from '../../../src/lib/on-abort.js';
import { WatchService } from '../../../src/rpc/generated/etcdserverpb.js';
import { EtcdError, Status } from '../../../src/rpc/status.js';

/**
 * What happens to a request. `noLeader`: rejected. `lost`: the connection breaks before the
 * response; the request was executed. `stuck`: no response until the timeout. `refused`:
 * rejected with an error that the client does not retry.
 */
type Fate = 'done' | 'noLeader' | 'lost' | 'stuck' | 'refused';

const BROKEN = new ChannelError(Status.UNAVAILABLE, 'the connection broke');

/** Records the requests on a channel, and makes them fail. `Fate` does not apply to watches. */
export class FaultyChannel implements Channel {
  readonly endpoint = 'faulty';
  readonly isConnected = true;
  /** The names of the called methods. */
  readonly requests: string[] = [];
  /** Each function breaks the connection of one open watch. */
  readonly watches = new Set<() => void>();
  fate: (method: string) => Fate = () => 'done';
  readonly #closed = new AbortController();

  constructor(
    private readonly inner: Channel,
    private readonly clock: Clock,
  ) {}

  ready(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    return this.inner.ready(timeoutMs, signal);
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    return this.#withFate(call, () => this.inner.unary(call, request));
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    if (call.path === WatchService.Watch.path) return this.#watch(call, listener);
    // The client sends one renewal per stream.
    const renew = (request: Uint8Array) =>
      new Promise<Buffer>((onMessage, onEnd) => {
        const stream = this.inner.stream(call, { onMessage, onEnd });
        stream.send(request);
        stream.end();
      });
    const send = (request: Uint8Array): boolean => {
      this.#withFate(call, () => renew(request)).then(
        (response) => {
          listener.onMessage(response);
          listener.onEnd(null);
        },
        (error: ChannelError) => listener.onEnd(error),
      );
      return true;
    };
    return { send, end() {}, cancel() {} };
  }

  close(): void {
    this.#closed.abort();
    this.inner.close();
  }

  #watch(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    const onEnd = (error: ChannelError | null): void => {
      this.watches.delete(disconnect);
      listener.onEnd(error);
    };
    const onMessage = (message: Buffer) => listener.onMessage(message);
    const stream = this.inner.stream(call, { onMessage, onEnd });
    const cancel = (): void => {
      this.watches.delete(disconnect);
      stream.cancel();
    };
    const disconnect = (): void => {
      cancel();
      listener.onEnd(BROKEN);
    };
    this.watches.add(disconnect);
    return { send: (message) => stream.send(message), end: () => stream.end(), cancel };
  }

  async #withFate(call: ChannelCall, execute: () => Promise<Buffer>): Promise<Buffer> {
    const method = call.path.split('/').at(-1) ?? '';
    this.requests.push(method);
    const fate = this.fate(method);
    if (fate === 'noLeader') throw new ChannelError(Status.UNAVAILABLE, EtcdError.noLeader);
    if (fate === 'refused') throw new ChannelError(Status.DATA_LOSS, 'etcdserver: corrupt cluster');
    if (fate === 'stuck') {
      const canceled = new AbortController();
      onAnyAbort([call.signal, this.#closed.signal], () => canceled.abort());
      await this.clock.sleep(call.timeoutMs, canceled.signal);
      const status = canceled.signal.aborted ? Status.CANCELLED : Status.DEADLINE_EXCEEDED;
      throw new ChannelError(status, 'no answer');
    }
    const response = await execute();
    if (fate === 'lost') throw BROKEN;
    return response;
  }
}
