import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';
import { loadSync, type MethodDefinition } from '@grpc/proto-loader';
import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from '../../src/client/channel.js';
import { aborted, ClientError } from '../../src/client/errors.js';

const definitions = loadSync('rpc.proto', {
  includeDirs: [fileURLToPath(new URL('../../proto', import.meta.url))],
  keepCase: true,
  longs: Number,
  enums: String,
});

/** The definition of a method, as a library reads it from the proto files. */
function methodOf(path: string): MethodDefinition<object, object> {
  const [, service = '', name = ''] = path.split('/');
  const found = (definitions[service] as Record<string, unknown> | undefined)?.[name];
  assert.ok(found, path);
  return found as MethodDefinition<object, object>;
}

/** The server's end of a stream, controlled by the test. */
export class ScriptedStream implements ChannelStream {
  readonly #received: unknown[] = [];
  isCanceled = false;
  readonly #method: MethodDefinition<object, object>;

  constructor(
    readonly call: ChannelCall,
    private readonly listener: ChannelStreamListener,
  ) {
    this.#method = methodOf(call.path);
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

  ready(_timeoutMs: number, signal?: AbortSignal): Promise<void> {
    this.dials++;
    const { endpoint } = this;
    if (this.#isClosed || signal?.aborted === true) {
      return Promise.reject(aborted(endpoint, signal));
    }
    if (this.state === 'up') return Promise.resolve();
    if (this.state === 'silent') return new Promise(() => undefined);
    return Promise.reject(
      new ClientError('CLIENT_UNREACHABLE', 'refused', { endpoint, retryable: true }),
    );
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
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
    const newest = this.streams.at(-1);
    assert.ok(newest, `${this.endpoint} has no stream`);
    return newest;
  }
}
