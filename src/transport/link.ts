import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { CLOSED_AT_ONCE, detectProtocol, wrongAnswerReason } from '../net/protocols.js';

/**
 * How long a peer may be silent before it is pinged, and how long it may then take to answer. A
 * dead connection is thus detected within four seconds, for example after a power failure.
 */
export const KEEPALIVE_MS = 2_000;
/**
 * The limit for the bytes that wait in the socket. The flow control window of a peer port is
 * smaller, so only a peer that misbehaves can reach this limit.
 */
const MAX_UNSENT_BYTES = 8 * 1024 * 1024;

/**
 * Resolves when grpc-js has delivered what is in the sockets now. The messages of a call take one
 * turn of the event loop, and its status takes another.
 */
export function afterDelivery(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
}

interface LinkListener {
  /** Must send something that the peer answers. */
  ping(): void;
  /** Must destroy the link. */
  onLost(reason: string): void;
}

/**
 * Passes bytes between a socket and `node:http2`, and reports when the peer is silent. Each byte
 * that arrives shows that the link works, because on a slow link a ping waits behind the data.
 *
 * Never give the socket itself to `node:http2`. It does not read while a write is pending, so a
 * slow link would look silent. It can also crash the process with SIGSEGV when the socket beneath
 * TLS is destroyed.
 */
export class Link extends Duplex {
  #hasReceived = false;
  /** The monotonic time (ms) at which data last arrived. */
  #receivedAt = 0;
  /** True at first, because the peer must answer the preface of HTTP/2 like a ping. */
  #isAnswerDue = true;
  #timer = this.#checkAfter(KEEPALIVE_MS);

  constructor(
    private readonly socket: Socket,
    private readonly listener: LinkListener,
  ) {
    super();
    socket
      .on('data', (chunk: Buffer) => this.#onData(chunk))
      .on('error', ({ message }) => this.#onEnd(message))
      .on('end', () =>
        this.#onEnd(this.#hasReceived ? 'the server closed the connection' : CLOSED_AT_ONCE),
      )
      .on('close', () => this.#onEnd('the connection was closed'));
  }

  // Deno's HTTP/2 requires these two methods. The socket keeps the process alive until it closes.
  ref(): void {}
  unref(): void {}

  override _read(): void {
    this.socket.resume();
  }

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    const { socket } = this;
    if (!socket.writable) return done();
    socket.write(Buffer.concat(chunks.map(({ chunk }) => chunk)));
    if (socket.writableLength < MAX_UNSENT_BYTES) done();
    else socket.once('drain', done);
  }

  override _destroy(_error: Error | null, done: () => void): void {
    clearTimeout(this.#timer);
    this.socket.destroy();
    done();
  }

  #onData(chunk: Buffer): void {
    if (!this.#hasReceived && detectProtocol(chunk) !== 'HTTP/2') {
      const reason = wrongAnswerReason(chunk);
      if (reason !== null) return this.listener.onLost(reason);
    }
    this.#hasReceived = true;
    this.#receivedAt = performance.now();
    this.#isAnswerDue = false;
    if (!this.push(chunk)) this.socket.pause();
  }

  #onEnd(reason: string): void {
    void afterDelivery().then(() => this.destroyed || this.listener.onLost(reason));
  }

  #checkAfter(delayMs: number): NodeJS.Timeout {
    // If this process was busy, the answer may be in the socket. Node.js reads sockets before it
    // runs the callbacks of setImmediate.
    return setTimeout(() => setImmediate(() => this.#check()), delayMs);
  }

  #check(): void {
    if (this.destroyed) return;
    if (this.#isAnswerDue) return this.listener.onLost('the server does not respond');
    const leftMs = Math.ceil(this.#receivedAt + KEEPALIVE_MS - performance.now());
    if (leftMs > 0) {
      this.#timer = this.#checkAfter(leftMs);
    } else {
      this.#isAnswerDue = true;
      this.#timer = this.#checkAfter(KEEPALIVE_MS);
      this.listener.ping();
    }
  }
}
