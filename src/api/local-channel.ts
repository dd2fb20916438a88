import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from '../client/channel.js';
import { ClientError } from '../client/errors.js';
import { toBuffer } from '../client/ranges.js';
import type { Clock } from '../lib/clock.js';
import { type Bounded, Deadlines } from '../lib/deadlines.js';
import { asError } from '../lib/errors.js';
import type { Logger } from '../lib/logger.js';
import { type Credentials, TRUSTED } from '../member/api.js';
import {
  type CallContext,
  type CallStatus,
  CANCELLED,
  DEADLINE_PASSED,
  type ServerStream,
  type ServiceTable,
  type StreamHandler,
  type StreamListener,
  type UnaryContext,
  type UnaryHandler,
  type UnaryReply,
} from '../rpc/handlers.js';
import { ReceiveLimit } from '../rpc/receive-limit.js';
import { EtcdError, Status } from '../rpc/status.js';
import { statusOf } from './errors.js';
import { HAS_LEADER } from './interceptors/interceptors.js';
import { Pipe } from './pipe.js';

/** A call within this process. The handler, the caller, the deadline or the channel can end it. */
abstract class OpenCall implements CallContext, Bounded {
  readonly deadline: number;
  readonly peerCommonName = null;
  readonly peerAddress = 'local';
  readonly caller: Credentials | null;
  #isOver = false;

  constructor(
    private readonly call: ChannelCall,
    private readonly channel: LocalChannel,
  ) {
    const { caller = TRUSTED, clock } = channel.options;
    this.caller = caller;
    this.deadline = clock.now() + call.timeoutMs;
    channel.calls.add(this);
    call.signal?.addEventListener('abort', this.#abort);
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** The gRPC metadata for the handler, from the fields of the call. */
  metadata(key: string): string | undefined {
    return key === HAS_LEADER && this.call.requireLeader === true ? 'true' : undefined;
  }

  get remainingMs(): number {
    return this.deadline - this.channel.options.clock.now();
  }

  onDeadline(): void {
    this.cutOff(DEADLINE_PASSED);
  }

  /** Ends the call before the handler does. */
  abstract cutOff(status: CallStatus): void;

  /** Returns false when the call has already ended. */
  protected over(): boolean {
    if (this.#isOver) return false;
    this.#isOver = true;
    this.channel.calls.delete(this);
    this.call.signal?.removeEventListener('abort', this.#abort);
    return true;
  }

  readonly #abort = (): void => this.cutOff(CANCELLED);
}

export interface LocalChannelOptions {
  /** The name of the member in errors. */
  readonly endpoint: string;
  readonly clock: Clock;
  /** The current services. Null while the member is unavailable. */
  readonly services: () => LocalServices | null;
  /** The user for whom calls are made; null: nobody. Default: all permissions. */
  readonly caller?: Credentials | null | undefined;
  /** Describes why there is no leader, for errors. */
  readonly whyNoLeader?: () => string;
  readonly onClosed?: () => void;
}

/**
 * A channel to a member in this process. It passes the same bytes to the same handlers as a network
 * connection, so that limits, deadlines and errors are the same, but it needs neither gRPC nor a
 * socket.
 */
export class LocalChannel implements Channel {
  readonly endpoint: string;
  /** The open calls. */
  readonly calls: Deadlines<OpenCall>;
  #isClosed = false;

  constructor(readonly options: LocalChannelOptions) {
    this.endpoint = options.endpoint;
    this.calls = new Deadlines(options.clock);
  }

  get isConnected(): boolean {
    return !this.#isClosed && this.options.services() !== null;
  }

  async ready(_timeoutMs: number, signal?: AbortSignal): Promise<void> {
    this.#requireServices(signal);
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      const services = this.#requireServices(call.signal);
      const handler = services.unary.get(call.path);
      if (!handler) throw errorOf(unknownMethod(call));
      const refusal = services.limit.refusalOf(request);
      if (refusal) throw errorOf(refusal);
      const open = new LocalUnary(call, this, resolve, ({ code, message }) => {
        const why = message === EtcdError.noLeader ? this.options.whyNoLeader?.() : undefined;
        reject(new ChannelError(code, why === undefined ? message : `${message}: ${why}`));
      });
      try {
        handler(toBuffer(request), open, open.reply);
      } catch (thrown) {
        open.reply(statusOf(asError(thrown), services.logger));
      }
    });
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    const services = this.options.services();
    const handler = services?.streams.get(call.path);
    if (this.#isClosed || call.signal?.aborted === true) return this.#refused(CANCELLED, listener);
    if (!services) return this.#refused(NOT_RUNNING, listener);
    if (!handler) return this.#refused(unknownMethod(call), listener);
    const open = new LocalStream(call, this, services, listener);
    open.start(handler, services);
    return open.clientStream;
  }

  /** Ends all open calls with `status`. The channel stays open. */
  cutOff(status: CallStatus): void {
    for (const call of this.calls.pending) call.cutOff(status);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.cutOff(CANCELLED);
    this.options.onClosed?.();
  }

  /** @throws ClientError when calls are not possible */
  #requireServices(signal: AbortSignal | undefined): LocalServices {
    const { endpoint } = this;
    if (signal?.aborted === true) {
      throw new ClientError('CLIENT_ABORTED', 'the call was aborted before it was sent', {
        endpoint,
      });
    }
    if (this.#isClosed) {
      throw new ClientError('CLIENT_ABORTED', 'the client is closed', { endpoint });
    }
    const services = this.options.services();
    if (!services) {
      throw new ClientError('CLIENT_UNREACHABLE', NOT_RUNNING.message, {
        endpoint,
        retryable: true,
      });
    }
    return services;
  }

  /** A stream that fails immediately. */
  #refused(status: CallStatus, listener: ChannelStreamListener): ChannelStream {
    let isCancelled = false;
    this.options.clock.defer(() => {
      if (!isCancelled) listener.onEnd(errorOf(status));
    });
    return {
      send: () => true,
      end: () => undefined,
      cancel() {
        isCancelled = true;
      },
    };
  }
}

/** Like a refused connection: the call was not executed. */
const NOT_RUNNING: CallStatus = { code: Status.UNAVAILABLE, message: 'the member does not run' };

export function unknownMethod({ path }: Pick<ChannelCall, 'path'>): CallStatus {
  return { code: Status.UNIMPLEMENTED, message: `unknown method ${path}` };
}

function errorOf(status: CallStatus): ChannelError {
  return new ChannelError(status.code, status.message);
}

/** The services of a member, by the path of the method. */
export class LocalServices {
  readonly limit: ReceiveLimit;
  readonly unary: ReadonlyMap<string, UnaryHandler>;
  readonly streams: ReadonlyMap<string, StreamHandler>;

  constructor(
    tables: readonly ServiceTable[],
    maxRequestBytes: number,
    readonly logger: Logger,
  ) {
    this.limit = new ReceiveLimit(maxRequestBytes);
    this.unary = new Map(tables.flatMap(({ unary }) => [...unary]));
    this.streams = new Map(tables.flatMap(({ streams }) => [...streams]));
  }
}

/** A unary call. */
class LocalUnary extends OpenCall implements UnaryContext {
  #onCancel: (() => void) | null = null;

  constructor(
    call: ChannelCall,
    channel: LocalChannel,
    private readonly resolve: (response: Buffer) => void,
    private readonly reject: (failure: CallStatus) => void,
  ) {
    super(call, channel);
  }

  readonly reply: UnaryReply = (failure, response) => {
    if (!this.over()) return;
    if (failure) this.reject(failure);
    else this.resolve(toBuffer(response ?? EMPTY));
  };

  onCancel(listener: (() => void) | null): void {
    this.#onCancel = listener;
  }

  override cutOff(status: CallStatus): void {
    if (!this.over()) return;
    this.reject(status);
    this.#onCancel?.();
  }
}

const EMPTY = Buffer.alloc(0);

/** A streaming call. */
class LocalStream extends OpenCall {
  /** The caller's side. */
  readonly clientStream: ChannelStream;
  readonly #listener: ChannelStreamListener;
  readonly #toCaller: Pipe;
  readonly #toHandler: Pipe;
  #handler: StreamListener | null = null;
  #onDrain: (() => void)[] = [];

  constructor(
    call: ChannelCall,
    channel: LocalChannel,
    services: LocalServices,
    listener: ChannelStreamListener,
  ) {
    super(call, channel);
    this.#listener = listener;
    this.#toCaller = new Pipe(
      channel.options.clock,
      (message) => listener.onMessage(message),
      () => this.#drained(),
    );
    this.#toHandler = new Pipe(channel.options.clock, (message) =>
      this.#onRequest(message, services),
    );
    this.clientStream = {
      send: (message) => this.#toHandler.send(toBuffer(message)),
      end: () => this.#toHandler.end(() => this.#handler?.onEnd()),
      cancel: () => this.#cancel(),
    };
  }

  start(handler: StreamHandler, services: LocalServices): void {
    const end: ServerStream = {
      // Copy the message: the handler may send the same bytes to several streams, and the caller
      // may change them.
      send: (message) => this.#toCaller.send(Buffer.from(message)),
      onDrain: (listener) => this.#onDrain.push(listener),
      end: (status) => this.#end(status),
    };
    try {
      this.#handler = handler(end, this);
    } catch (thrown) {
      this.#end(statusOf(asError(thrown), services.logger));
    }
  }

  override cutOff(status: CallStatus): void {
    if (this.#end(status)) this.#handler?.onCancel();
  }

  #onRequest(message: Buffer, services: LocalServices): void {
    const refusal = services.limit.refusalOf(message);
    if (refusal) this.cutOff(refusal);
    else this.#handler?.onMessage(message);
  }

  /** Ends the stream after all sent messages. Returns false when it has already ended. */
  #end(status: CallStatus | null): boolean {
    if (!this.over()) return false;
    this.#toHandler.close();
    this.#toCaller.end(() => this.#listener.onEnd(status && errorOf(status)));
    return true;
  }

  #cancel(): void {
    this.#toCaller.close();
    if (!this.over()) return;
    this.#toHandler.close();
    this.#handler?.onCancel();
  }

  #drained(): void {
    if (!this.isOver) for (const listener of this.#onDrain) listener();
  }
}
