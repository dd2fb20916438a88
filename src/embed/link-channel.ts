import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from '../client/channel.js';
import { aborted, ClientError } from '../client/errors.js';
import type { Clock } from '../lib/clock.js';
import { type Bounded, Deadlines } from '../lib/deadlines.js';
import { onAbort, onAnyAbort } from '../lib/on-abort.js';
import { type CallStatus, CANCELLED, DEADLINE_PASSED, TOO_MANY_REQUESTS } from '../rpc/handlers.js';
import { EtcdError, Status } from '../rpc/status.js';
import type { MemberConnection, Receiver } from './member-connection.js';

/** Provides the current connection to a member. */
export interface Link {
  /** Null while the member accepts no calls. */
  readonly connection: MemberConnection | null;
  /** Why `connection` is currently null. */
  readonly obstacle?: string;
  /** The link will not connect again. */
  readonly isOver: boolean;
  /** Resolves when `isDone` holds, the timeout expires, `signal` fires, or the link ends. */
  until(isDone: () => boolean, timeoutMs: number, signal?: AbortSignal): Promise<void>;
}

export interface LinkChannelOptions {
  /** The name of the member in errors. */
  readonly endpoint: string;
  readonly clock: Clock;
  /** The user whose permissions apply. If undefined, calls have all permissions. */
  readonly user?: string | undefined;
  readonly onClosed?: () => void;
}

/** The channel of one client to the member of a node. All channels share the node's connection. */
export class LinkChannel implements Channel {
  readonly endpoint: string;
  readonly #link: Link;
  readonly #options: LinkChannelOptions;
  readonly #calls: Deadlines<OpenCall>;
  readonly #closed = new AbortController();
  #isClosed = false;

  constructor(link: Link, options: LinkChannelOptions) {
    this.endpoint = options.endpoint;
    this.#link = link;
    this.#options = options;
    this.#calls = new Deadlines(options.clock);
  }

  get isConnected(): boolean {
    return !this.#isClosed && this.#link.connection !== null;
  }

  /** Waits while another process takes the member over, or the member's process is suspended. */
  async ready(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    if (!this.isConnected) {
      const over = new AbortController();
      const removeListeners = onAnyAbort([this.#closed.signal, signal], () => over.abort(null));
      await this.#link.until(() => this.isConnected, timeoutMs, over.signal);
      removeListeners();
    }
    this.#requireConnection(signal);
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      this.#start(call, { onMessage: resolve, onEnd: reject }, request);
    });
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    try {
      return this.#start(call, listener);
    } catch (thrown) {
      if (!(thrown instanceof ClientError || thrown instanceof ChannelError)) throw thrown;
      const isCancelled = this.#isClosed || call.signal?.aborted === true;
      const status = isCancelled ? Status.CANCELLED : Status.UNAVAILABLE;
      let waiting: ChannelStreamListener | null = listener;
      this.#options.clock.defer(() => waiting?.onEnd(new ChannelError(status, thrown.message)));
      return { send: () => true, end: () => undefined, cancel: () => void (waiting = null) };
    }
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#closed.abort(null);
    for (const call of this.#calls.pending) call.cutOff(CANCELLED);
    this.#options.onClosed?.();
  }

  /** @param request the request of a unary call, or undefined for a stream */
  #start(call: ChannelCall, listener: ChannelStreamListener, request?: Uint8Array): OpenCall {
    const connection = this.#requireConnection(call.signal);
    if (connection.isOverloaded) throw errorOf(TOO_MANY_REQUESTS);
    return new OpenCall(connection, this.#calls, this.#options, call, listener, request);
  }

  /** @throws ClientError when calls are not possible */
  #requireConnection(signal: AbortSignal | undefined): MemberConnection {
    const { endpoint } = this;
    if (signal?.aborted === true) throw aborted(endpoint, signal);
    if (this.#isClosed) {
      throw new ClientError('CLIENT_ABORTED', 'the client is closed', { endpoint });
    }
    const { connection, isOver, obstacle = 'the member is not running' } = this.#link;
    if (connection !== null) return connection;
    const details = { endpoint, retryable: true };
    throw isOver
      ? new ClientError('CLIENT_UNAVAILABLE', EtcdError.stopped, details)
      : new ClientError('CLIENT_UNREACHABLE', obstacle, details);
  }
}

/** A call that the member, the caller, the deadline or the channel can end. */
class OpenCall implements Receiver, ChannelStream, Bounded {
  readonly isUnary: boolean;
  readonly deadline: number;
  readonly #id: number;
  readonly #deadlineId: number;
  readonly #removeListener: (() => void) | undefined;

  constructor(
    private readonly connection: MemberConnection,
    private readonly calls: Deadlines<OpenCall>,
    { clock, user }: LinkChannelOptions,
    { path, timeoutMs, requireLeader, signal }: ChannelCall,
    private readonly listener: ChannelStreamListener,
    request: Uint8Array | undefined,
  ) {
    this.isUnary = request !== undefined;
    this.deadline = clock.now() + timeoutMs;
    const head = {
      kind: this.isUnary ? 'unary' : 'stream',
      path,
      timeoutMs: timeoutMs === Infinity ? undefined : Math.ceil(timeoutMs),
      requireLeader,
      user,
    } as const;
    this.#id = connection.start(head, this, request);
    this.#deadlineId = calls.add(this);
    this.#removeListener = signal && onAbort(signal, () => this.cutOff(CANCELLED));
  }

  onMessage(message: Buffer): void {
    if (this.isUnary) this.#release();
    this.listener.onMessage(message);
  }

  onEnd(status: CallStatus | null): void {
    this.#release();
    this.listener.onEnd(status && errorOf(status));
  }

  onDeadline(): void {
    this.cutOff(DEADLINE_PASSED);
  }

  send(message: Uint8Array): boolean {
    return this.connection.send(this.#id, message);
  }

  end(): void {
    this.connection.halfClose(this.#id);
  }

  cancel(): void {
    this.#release();
    this.connection.cancel(this.#id);
  }

  /** Ends the call with `status` without waiting for the member. */
  cutOff(status: CallStatus): void {
    this.connection.cancel(this.#id);
    this.onEnd(status);
  }

  #release(): void {
    this.calls.delete(this.#deadlineId);
    this.#removeListener?.();
  }
}

function errorOf({ code, message }: CallStatus): ChannelError {
  return new ChannelError(code, message);
}
