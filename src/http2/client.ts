import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { backoffMs } from '../lib/backoff.js';
import { SystemClock } from '../lib/clock.js';
import { Deadlines } from '../lib/deadlines.js';
import { asError } from '../lib/errors.js';
import type { CallStatus } from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';
import { ClientCall, type ReplyListener } from './client-call.js';
import { ClientConnection } from './client-connection.js';
import { OutputPool } from './output.js';

/**
 * After a connection attempt has failed, new calls fail at once until a backoff period has passed.
 * The period doubles with each failed attempt.
 */
const BACKOFF = { firstMs: 100, maxMs: 1_000 };

const outputs = new OutputPool();
const deadlines = new Deadlines(new SystemClock());

/** A connection on which HTTP/2 can begin. */
interface Dialed {
  readonly stream: Duplex;
  /** The host and port of the server, for `:authority`. */
  readonly authority: string;
}

export interface GrpcClientOptions {
  /**
   * Connects to the server, and resolves when the connection is ready for HTTP/2. If connecting
   * fails, it rejects with an error that says why.
   *
   * @param signal aborting this signal closes the connection, even if it is already established
   */
  readonly dial: (signal: AbortSignal) => Promise<Dialed>;
  /**
   * How long the server may be silent before it is pinged. The connection is closed if the server
   * does not answer within two seconds.
   */
  readonly keepaliveMs?: number;
  /** The maximum size of a reply message. */
  readonly maxMessageBytes: number;
}

/** The error with which `GrpcClient.call` rejects when a call fails. */
export class CallError extends Error {
  readonly code: Status;

  constructor({ code, message }: CallStatus) {
    super(message);
    this.code = code;
  }
}

/**
 * Calls one gRPC server over one connection. It connects on the first call, and reconnects on the
 * next call after the connection has closed.
 */
export class GrpcClient {
  readonly #options: GrpcClientOptions;
  readonly #calls = new Set<ClientCall>();
  readonly #closing = new AbortController();
  #connection: ClientConnection | null = null;
  #nextCheckId = 0;
  #isConnecting = false;
  #retries = 0;
  /** The monotonic time (ms) at which the backoff ends. */
  #retryAt = 0;
  #lastFailure = '';

  constructor(options: GrpcClientOptions) {
    this.#options = options;
  }

  /**
   * Opens a call with any number of messages. The listener is not called before this method has
   * returned.
   */
  stream(path: string, listener: ReplyListener, timeoutMs = Infinity): ClientCall {
    const deadline = timeoutMs === Infinity ? Infinity : performance.now() + timeoutMs;
    const forget = (ended: ClientCall): void => {
      this.#calls.delete(ended);
      deadlines.delete(deadlineId);
    };
    const call = new ClientCall(path, deadline, this.#options.maxMessageBytes, listener, forget);
    this.#calls.add(call);
    const deadlineId = deadlines.add(call);
    if (this.#connection?.isOpen) {
      this.#connection.start(call);
    } else if (this.#isClosed || performance.now() < this.#retryAt) {
      process.nextTick(() => call.end(this.#unavailable));
    } else if (!this.#isConnecting) {
      void this.#connect();
    }
    return call;
  }

  /** Makes a call with one request and one reply. Rejects with CallError. */
  call(path: string, request: Uint8Array, timeoutMs: number): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      let reply: Buffer | null = null;
      const onEnd = (status: CallStatus): void => {
        if (status.code === Status.OK && reply) resolve(reply);
        else reject(new CallError(status));
      };
      this.stream(path, { onMessage: (message) => (reply = message), onEnd }, timeoutMs).sendLast(
        request,
      );
    });
  }

  /** Ends all calls and the connection. */
  close(): void {
    this.#lastFailure = 'closed by this member';
    this.#closing.abort(null);
    this.#connection?.close(this.#lastFailure);
    this.#endWaiting();
  }

  get #isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  get #unavailable(): CallStatus {
    return { code: Status.UNAVAILABLE, message: this.#lastFailure };
  }

  async #connect(): Promise<void> {
    this.#isConnecting = true;
    try {
      const { keepaliveMs = Infinity } = this.#options;
      const { stream, authority } = await this.#options.dial(this.#closing.signal);
      const caller = { authority, isSecure: stream instanceof TLSSocket };
      const connection = new ClientConnection(stream, caller, keepaliveMs, outputs, (reason) => {
        this.#onClosed(connection, reason);
      });
      this.#isConnecting = false;
      this.#connection = connection;
      for (const call of this.#calls) if (call.id === 0) connection.start(call);
      this.#checkConnection();
    } catch (thrown) {
      this.#isConnecting = false;
      this.#onFailure(asError(thrown).message);
    }
  }

  #onClosed(connection: ClientConnection, reason: string): void {
    if (this.#connection === connection) this.#connection = null;
    this.#checkConnection();
    if (connection.hasSettings) this.#retries = 0;
    else this.#onFailure(reason); // the server does not speak HTTP/2
  }

  #onFailure(reason: string): void {
    if (this.#isClosed) return;
    this.#lastFailure = reason;
    this.#retryAt = performance.now() + backoffMs(BACKOFF, this.#retries++);
    this.#endWaiting();
  }

  #endWaiting(): void {
    for (const call of [...this.#calls]) if (call.id === 0) call.end(this.#unavailable);
  }

  /**
   * Pings or closes a silent connection, and schedules the next check. The check runs only after
   * pending input has been read, so that an answer that has already arrived is not missed.
   */
  #checkConnection(): void {
    deadlines.delete(this.#nextCheckId);
    if (!this.#connection) return;
    const deadline = this.#connection.check(performance.now());
    this.#nextCheckId = deadlines.add({
      deadline,
      onDeadline: () => void setImmediate(() => this.#checkConnection()),
    });
  }
}
