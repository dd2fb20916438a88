import assert from 'node:assert/strict';
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader';
import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from '../../../src/client/channel.js';
import { aborted, ClientError } from '../../../src/client/errors.js';
import { BatchService } from '../../../src/rpc/generated/raftkv.batch.js';
import { Status } from '../../../src/rpc/status.js';

const definitions = loadSync('rpc.proto', {
  includeDirs: ['proto'],
  keepCase: true,
  longs: Number,
  enums: String,
});

/** The server's end of a stream, controlled by the test. */
export class ScriptedStream implements ChannelStream {
  readonly #received: unknown[] = [];
  isCanceled = false;
  readonly #method;

  constructor(
    readonly call: ChannelCall,
    private readonly listener: ChannelStreamListener,
  ) {
    const [, service = '', name = ''] = call.path.split('/');
    this.#method = (definitions[service] as ServiceDefinition)[name]!;
    call.signal?.addEventListener('abort', () => {
      this.break(1, 'cancelled');
      this.isCanceled = true;
    });
  }

  send(message: Uint8Array): boolean {
    this.#received.push(this.#method.requestDeserialize(Buffer.from(message)));
    return true;
  }

  end(): void {}

  cancel(): void {
    this.isCanceled = true;
  }

  /** All requests since the last call. */
  look(): unknown[] {
    return this.#received.splice(0);
  }

  reply(message: object): void {
    if (!this.isCanceled) this.listener.onMessage(this.#method.responseSerialize(message));
  }

  /** Sends bytes that are not a valid message. */
  garble(): void {
    this.listener.onMessage(Buffer.of(0x0a, 0xff));
  }

  /** Ends the stream with status OK. */
  finish(): void {
    if (!this.isCanceled) this.listener.onEnd(null);
  }

  break(status = 14, text = 'the connection broke'): void {
    if (!this.isCanceled) this.listener.onEnd(new ChannelError(status, text));
  }
}

/** A member controlled by the test. */
export class ScriptedChannel implements Channel {
  state: 'up' | 'refuses' | 'silent' = 'up';
  /** The number of connection attempts. */
  dials = 0;
  readonly streams: ScriptedStream[] = [];
  readonly calls: ChannelCall[] = [];
  #isClosed = false;
  answer: (call: ChannelCall, request: Uint8Array) => Promise<Buffer> = () =>
    Promise.resolve(Buffer.alloc(0));

  constructor(readonly endpoint: string) {}

  get isConnected(): boolean {
    return this.state === 'up' && !this.#isClosed;
  }

  async ready(_timeoutMs: number, signal?: AbortSignal): Promise<void> {
    this.dials++;
    const { endpoint } = this;
    if (this.#isClosed || signal?.aborted) throw aborted(endpoint, signal);
    if (this.state === 'silent') await new Promise(() => undefined);
    if (this.state === 'refuses') {
      throw new ClientError('CLIENT_UNREACHABLE', 'refused', { endpoint, retryable: true });
    }
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    if (call.path === BatchService.Execute.path) {
      return Promise.reject(new ChannelError(Status.UNIMPLEMENTED, 'unknown service'));
    }
    this.calls.push(call);
    return this.answer(call, request);
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ScriptedStream {
    const stream = new ScriptedStream(call, listener);
    this.streams.push(stream);
    return stream;
  }

  close(): void {
    this.#isClosed = true;
  }

  /** The latest stream. */
  get newest(): ScriptedStream {
    return this.streams.at(-1) ?? assert.fail(`${this.endpoint} has no stream`);
  }
}
