import { once } from 'node:events';
import {
  createServer,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import type { AddressInfo, Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Channel, ChannelError } from '../../../../src/client/channel.js';

const PREFIX_BYTES = 5;
const STREAMING = /Watch$|LeaseKeepAlive$|RangeStream$/;

/** Serves a channel over gRPC, and can break its connections in the ways that HTTP/2 allows. */
export class Gateway {
  /** The speed of each stream that stays open. */
  bytesPerSecond = Infinity;
  readonly #server = createServer();
  readonly #sockets = new Set<Socket>();
  readonly #sessions = new Set<ServerHttp2Session>();
  readonly #streams = new Set<ServerHttp2Stream>();

  constructor(private readonly channel: Channel) {
    this.#server.on('connection', (socket: Socket) => track(this.#sockets, socket));
    this.#server.on('session', (session) => track(this.#sessions, session));
    this.#server.on('stream', (stream, headers) => this.#serve(stream, headers));
  }

  /** Returns the endpoint. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  resetConnections(): void {
    this.#streams.clear();
    for (const socket of this.#sockets) {
      setImmediate(() => socket.destroyed || socket.resetAndDestroy());
    }
  }

  /** Like a proxy whose member hangs: only pings and new calls get an answer. */
  silenceStreams(): void {
    this.#streams.clear();
  }

  resetStreams(code: number): void {
    for (const stream of this.#streams) stream.close(code);
    this.#streams.clear();
  }

  /** With an error code, the open calls get no answer. */
  goAway(code: number): void {
    if (code !== 0) this.#streams.clear();
    for (const session of this.#sessions) if (!session.destroyed) session.goaway(code);
  }

  close(): void {
    this.#server.close();
    for (const session of this.#sessions) session.destroy();
  }

  #serve(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    track(this.#streams, stream);
    const path = String(headers[':path']);
    const call = { path, timeoutMs: Infinity };
    const canRespond = (): boolean => {
      if (!this.#streams.has(stream) || stream.destroyed || stream.closed) return false;
      const response = { 'content-type': 'application/grpc' };
      if (!stream.headersSent) stream.respond(response, { waitForTrailers: true });
      return true;
    };
    let written = Promise.resolve();
    const writeSlowly = async (bytes: Buffer): Promise<void> => {
      for (let at = 0; at < bytes.length && canRespond(); at += this.bytesPerSecond) {
        stream.write(bytes.subarray(at, at + this.bytesPerSecond));
        await sleep(1_000);
      }
    };
    const onMessage = (message: Buffer): void => {
      const prefix = Buffer.alloc(PREFIX_BYTES);
      prefix.writeUInt32BE(message.length, 1);
      const bytes = Buffer.concat([prefix, message]);
      if (this.bytesPerSecond < Infinity) written = written.then(() => writeSlowly(bytes));
      else if (canRespond()) stream.write(bytes);
    };
    const onEnd = (error: ChannelError | null): void => {
      const trailers = { 'grpc-status': error?.status ?? 0, 'grpc-message': error?.message ?? '' };
      if (canRespond()) stream.once('wantTrailers', () => stream.sendTrailers(trailers)).end();
    };
    if (STREAMING.test(path)) {
      const inner = this.channel.stream(call, { onMessage, onEnd });
      readMessages(stream, (message) => inner.send(message));
      stream.on('end', () => inner.end()).on('close', () => inner.cancel());
    } else {
      readMessages(stream, (message) => {
        this.channel
          .unary(call, message)
          .then(onMessage)
          .then(() => onEnd(null), onEnd);
      });
    }
  }
}

function track<T extends NodeJS.EventEmitter>(open: Set<T>, emitter: T): void {
  open.add(emitter);
  // The errors are the resets that the test has asked for.
  emitter.on('error', () => undefined).on('close', () => open.delete(emitter));
}

function readMessages(stream: ServerHttp2Stream, onMessage: (message: Buffer) => void): void {
  let unread = Buffer.alloc(0);
  stream.on('data', (chunk: Buffer) => {
    unread = Buffer.concat([unread, chunk]);
    while (unread.length >= PREFIX_BYTES) {
      const end = PREFIX_BYTES + unread.readUInt32BE(1);
      if (unread.length < end) return;
      onMessage(unread.subarray(PREFIX_BYTES, end));
      unread = unread.subarray(end);
    }
  });
}
