/*
 * This file implements the calling side of the protocol between a node and its member. Each client
 * has its own channel, and all channels share one connection.
 */
import { performance } from 'node:perf_hooks';
import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from '../client/channel.js';
import { aborted, ClientError, unreachable } from '../client/errors.js';
import { type Clock, SystemClock, withoutPauses } from '../lib/clock.js';
import { type Bounded, Deadlines } from '../lib/deadlines.js';
import { onAbort } from '../lib/on-abort.js';
import { SeededMap } from '../lib/seeded-map.js';
import { type CallStatus, CANCELLED, DEADLINE_PASSED, TOO_MANY_REQUESTS } from '../rpc/handlers.js';
import { EtcdError, Status } from '../rpc/status.js';
import { type ByteSocket, FrameSocket } from './frames.js';
import { type CallHead, type MemberHead, NO_CALL, type NodeHead } from './protocol.js';

/**
 * The status with which open calls fail when the connection ends. A write that fails with this
 * status may still have been applied.
 */
const DISCONNECTED: CallStatus = { code: Status.UNAVAILABLE, message: EtcdError.stopped };

/**
 * If more than this many bytes are queued for the member, the node assumes that the member has
 * stopped reading requests because the member's process is suspended or hung.
 */
const MAX_QUEUED_BYTES = 256 * 1024 * 1024;

/** Provides the current connection to a member. */
export interface Link {
  /** Null while the member accepts no calls. */
  readonly connection: MemberConnection | null;
  /** Why `connection` is currently null. */
  readonly obstacle?: string | undefined;
  /** True if the link has ended and will not connect again. */
  readonly isOver: boolean;
  /** Resolves when `isDone` holds, the timeout expires, a signal fires, or the link ends. */
  until(
    isDone: () => boolean,
    timeoutMs: number,
    ...signals: (AbortSignal | undefined)[]
  ): Promise<void>;
}

interface LinkChannelOptions {
  /** The name by which errors refer to the member. */
  readonly endpoint: string;
  readonly clock: Clock;
  /** The user whose permissions apply. If undefined, calls have all permissions. */
  readonly user?: string | undefined;
}

/**
 * The channel through which one client calls the node's member. All channels of a node share one
 * connection.
 */
export class LinkChannel implements Channel {
  readonly hasCheapCalls = true;
  readonly endpoint: string;
  readonly #calls: Deadlines<OpenCall>;
  readonly #closer = new AbortController();
  readonly #closed = this.#closer.signal;

  constructor(
    private readonly link: Link,
    private readonly options: LinkChannelOptions,
  ) {
    this.endpoint = options.endpoint;
    this.#calls = new Deadlines(withoutPauses(options.clock));
  }

  get isConnected(): boolean {
    return !this.#closed.aborted && this.link.connection !== null;
  }

  /**
   * Waits until the member accepts calls. Calls are not possible while another process is taking
   * the member over, or while the process that runs the member is suspended.
   */
  async ready(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const isConnected = () => this.isConnected;
    if (!isConnected()) await this.link.until(isConnected, timeoutMs, signal, this.#closed);
    this.#requireConnection(signal);
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      this.stream(call, { onMessage: resolve, onEnd: reject }, request);
    });
  }

  /** @param request if given, the call is unary and this is its request */
  stream(call: ChannelCall, listener: ChannelStreamListener, request?: Uint8Array): ChannelStream {
    const connection = this.#requireConnection(call.signal);
    return new OpenCall(connection, this.#calls, this.options, call, listener, request);
  }

  close(): void {
    this.#closer.abort(null);
    for (const call of this.#calls.pending) call.cutOff(CANCELLED);
  }

  /** @throws ClientError when calls are not possible */
  #requireConnection(signal: AbortSignal | undefined): MemberConnection {
    const { endpoint } = this;
    if (signal?.aborted) throw aborted(endpoint, signal);
    if (this.#closed.aborted) throw aborted(endpoint);
    const { connection, isOver, obstacle = 'the member is not running' } = this.link;
    if (connection !== null) return connection;
    if (!isOver) throw unreachable(endpoint, obstacle);
    throw new ClientError('CLIENT_UNAVAILABLE', EtcdError.stopped, { endpoint, retryable: true });
  }
}

/**
 * A call in progress. It ends when the member finishes it, the caller cancels it, its deadline
 * passes, or the channel is closed.
 */
class OpenCall implements ChannelStream, Bounded {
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
    this.deadline = calls.clock.now() + timeoutMs;
    const head = {
      kind: this.isUnary ? 'unary' : 'stream',
      path,
      timeoutMs: timeoutMs === Infinity ? undefined : Math.ceil(timeoutMs),
      sentAt: clock instanceof SystemClock ? Math.round(performance.now()) : undefined,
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
    this.listener.onEnd(status && toChannelError(status));
  }

  onDeadline(): void {
    this.cutOff(DEADLINE_PASSED);
  }

  send(message: Uint8Array): void {
    this.connection.frames.send(this.#id, null, message);
  }

  end(): void {
    this.connection.frames.send(this.#id, { kind: 'halfClose' });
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

function toChannelError({ code, message, detail }: CallStatus): ChannelError {
  return new ChannelError(code, message, detail);
}

/** The frames from a member that do not belong to any call. */
export type Notice = Exclude<MemberHead, { kind: 'end' | 'stopping' }>;

/**
 * The connection from a node to its member. The connection ends when the node closes it or the
 * member stops.
 */
export class MemberConnection {
  readonly closed: Promise<void>;
  readonly frames: FrameSocket<NodeHead, MemberHead>;
  readonly #calls = new SeededMap<number, OpenCall>();
  #lastId = NO_CALL;
  #unaryCalls = 0;
  /** In the `draining` phase, the member wants to stop and waits for unary calls to end. */
  #phase: 'starting' | 'open' | 'draining' | 'over' = 'starting';

  constructor(
    socket: ByteSocket,
    clock: Clock,
    private readonly onNotice: (notice: Notice) => void,
  ) {
    this.closed = new Promise((resolve) => socket.once('close', resolve));
    this.frames = new FrameSocket(socket, clock, {
      onFrame: (id, head, body) => this.#onFrame(id, head, body),
      onClose: () => {
        this.#phase = 'over';
        for (const [id] of this.#calls) this.#remove(id)?.onEnd(DISCONNECTED);
      },
    });
  }

  get acceptsCalls(): boolean {
    return this.#phase === 'open';
  }

  /**
   * Starts a call and returns its id.
   * @throws ChannelError if the member has stopped reading requests
   */
  start(head: CallHead, call: OpenCall, request?: Uint8Array): number {
    if (this.frames.queuedBytes > MAX_QUEUED_BYTES) throw toChannelError(TOO_MANY_REQUESTS);
    const id = ++this.#lastId;
    this.#calls.set(id, call);
    if (call.isUnary) this.#unaryCalls++;
    this.frames.send(id, head, request);
    return id;
  }

  /** Cancels a call. Its listener is not called afterwards. */
  cancel(id: number): void {
    if (this.#remove(id)) this.frames.send(id, { kind: 'cancel' });
  }

  close(): void {
    this.#phase = 'over';
    this.frames.close();
  }

  #onFrame(id: number, head: MemberHead | null, body: Buffer): void {
    if (head === null) {
      const call = this.#calls.get(id);
      if (call?.isUnary) this.#remove(id);
      call?.onMessage(body);
    } else if (head.kind === 'end') {
      this.#remove(id)?.onEnd(head.status);
    } else if (head.kind === 'stopping') {
      this.#phase = 'draining';
      this.#reportIfDrained();
    } else {
      if (head.kind === 'state' && this.#phase === 'starting') this.#phase = 'open';
      this.onNotice(head);
    }
  }

  #remove(id: number): OpenCall | undefined {
    const call = this.#calls.get(id);
    this.#calls.delete(id);
    if (call?.isUnary) this.#unaryCalls--;
    this.#reportIfDrained();
    return call;
  }

  #reportIfDrained(): void {
    if (this.#phase !== 'draining' || this.#unaryCalls > 0) return;
    this.#phase = 'over';
    this.frames.send(NO_CALL, { kind: 'drained' });
  }
}
