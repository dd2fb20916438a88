import { once } from 'node:events';
import { connect } from 'node:net';
import type { Duplex } from 'node:stream';
import {
  ConnectionError,
  DEFAULT_WINDOW,
  Flag,
  FrameType,
  MAX_FRAME_BYTES,
  MAX_WINDOW,
  PREFACE,
  Setting,
} from '../../../src/http2/frames.js';
import { IncomingFrames } from '../../../src/http2/incoming-frames.js';
import { ControlFrames, Output, OutputPool } from '../../../src/http2/output.js';
import { ReplyHead } from '../../../src/http2/reply-headers.js';
import { HeaderEncoder, type Metadata } from './hpack.js';

export type { Metadata };

/** How a call ended. */
export interface Reply {
  /** gRPC status code; CONNECTION_LOST or STREAM_RESET when the server never gave one. */
  readonly status: number;
  readonly message: string;
  /** The DATA of the reply, message prefixes included. */
  readonly body: Buffer;
}

export const CONNECTION_LOST = -1;
export const STREAM_RESET = -2;

/** How much data a connection may receive before it sends the server a window update. */
const REFILL_BYTES = 2 ** 29;
const NOTHING: Buffer = Buffer.alloc(0);

const outputs = new OutputPool();

interface Call {
  readonly id: number;
  readonly done: (reply: Reply) => void;
  readonly parts: Buffer[];
  /** What was sent, less the window updates of this stream. */
  usedWindow: number;
  /** What the server's windows have not let through yet. */
  unsent: Buffer;
  readonly staysOpen: boolean;
}

/** `message` with the five bytes gRPC puts before each message. */
export function framed(message: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(message.length + 5);
  frame[0] = 0;
  frame.writeUInt32BE(message.length, 1);
  frame.set(message, 5);
  return frame;
}

/** The messages in the body of a reply. */
export function messagesOf(body: Buffer): Buffer[] {
  const messages: Buffer[] = [];
  for (let at = 0; at + 5 <= body.length;) {
    const end = at + 5 + body.readUInt32BE(at + 1);
    messages.push(body.subarray(at + 5, end));
    at = end;
  }
  return messages;
}

/**
 * One HTTP/2 connection that makes gRPC calls: bytes in, bytes out, and each reply as a whole. It
 * is made for load generators. With @grpc/grpc-js, a benchmark would measure its client.
 */
export class GrpcConnection {
  readonly #encoder;
  readonly #output;
  readonly #control;
  readonly #calls = new Map<number, Call>();
  #lastId = -1;
  #failure: string | null = null;
  readonly #blocked: Call[] = [];
  #sendWindow = DEFAULT_WINDOW;
  #initialWindow = DEFAULT_WINDOW;
  #receivedBytes = 0;

  constructor(
    readonly socket: Duplex,
    authority: string,
  ) {
    this.#encoder = new HeaderEncoder(authority);
    this.#output = new Output(socket, outputs);
    this.#control = new ControlFrames(this.#output);
    const frames = this.#incomingFrames();
    socket.on('data', (chunk: Buffer) => {
      try {
        frames.push(chunk);
      } catch (error) {
        if (!(error instanceof ConnectionError)) throw error;
        this.close(error.message);
      }
    });
    socket.on('error', (error) => this.close(error.message));
    socket.on('close', () => this.close('connection closed'));
    socket.write(PREFACE);
    this.#control.settings([[Setting.INITIAL_WINDOW_SIZE, MAX_WINDOW]]);
    this.#control.windowUpdate(0, MAX_WINDOW - DEFAULT_WINDOW);
  }

  /** Resolves once the socket is connected; rejects if it cannot be. */
  static async open(host: string, port: number): Promise<GrpcConnection> {
    const socket = connect({ port, host, noDelay: true });
    await once(socket, 'connect');
    return new GrpcConnection(socket, `${host}:${port}`);
  }

  get isOpen(): boolean {
    return this.#failure === null;
  }

  /**
   * Starts a call with `body`, one framed message. `done` is called exactly once, never from within
   * this call.
   *
   * @param staysOpen the request does not end after `body`
   */
  start(
    path: string,
    body: Buffer,
    done: Call['done'],
    metadata?: Metadata,
    staysOpen = false,
  ): void {
    if (this.#failure !== null) return process.nextTick(done, lost(this.#failure));
    const id = (this.#lastId += 2);
    const call = { id, done, parts: [], usedWindow: 0, unsent: body, staysOpen };
    this.#calls.set(id, call);
    const headers = this.#encoder.callHeaders(path, metadata);
    this.#output.frame(FrameType.HEADERS, Flag.END_HEADERS, id, headers);
    this.#sendBody(call);
  }

  /** Makes a call and waits for its end. After `timeoutMs` it counts as lost. */
  call(path: string, message: Uint8Array, timeoutMs = 15_000, metadata?: Metadata): Promise<Reply> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, timeoutMs, lost(`no reply within ${timeoutMs} ms`));
      const done = (reply: Reply) => {
        clearTimeout(timer);
        resolve(reply);
      };
      this.start(path, framed(message), done, metadata);
    });
  }

  close(reason = 'connection closed by this side'): void {
    this.#failure ??= reason;
    this.socket.destroy();
    for (const id of this.#calls.keys()) this.#finish(id, CONNECTION_LOST, this.#failure);
  }

  #sendBody(call: Call): void {
    do {
      const streamWindow = this.#initialWindow - call.usedWindow;
      const room = Math.min(this.#sendWindow, streamWindow, MAX_FRAME_BYTES);
      if (room <= 0) return void this.#blocked.push(call);
      const isLast = call.unsent.length <= room;
      const part = isLast ? call.unsent : call.unsent.subarray(0, room);
      call.unsent = isLast ? NOTHING : call.unsent.subarray(room);
      call.usedWindow += part.length;
      this.#sendWindow -= part.length;
      const flags = isLast && !call.staysOpen ? Flag.END_STREAM : 0;
      this.#output.frame(FrameType.DATA, flags, call.id, part);
    } while (call.unsent.length > 0);
  }

  #sendBlocked(): void {
    for (const call of this.#blocked.splice(0)) if (this.#calls.has(call.id)) this.#sendBody(call);
  }

  #finish(id: number, status: number, message: string): void {
    const call = this.#calls.get(id);
    if (call === undefined) return;
    this.#calls.delete(id);
    const { parts } = call;
    call.done({ status, message, body: parts.length === 1 ? parts[0]! : Buffer.concat(parts) });
  }

  #incomingFrames() {
    return new IncomingFrames<ReplyHead>(
      {
        onData: (id, flowBytes, bytes, start, end, isLast) => {
          this.#receivedBytes += flowBytes;
          if (this.#receivedBytes >= REFILL_BYTES) {
            this.#control.windowUpdate(0, this.#receivedBytes);
            this.#receivedBytes = 0;
          }
          this.#calls.get(id)?.parts.push(bytes.subarray(start, end));
          if (isLast) this.#finish(id, STREAM_RESET, 'reply ended without trailers');
        },
        onHeaders: (id, head, isLast) => {
          if (!isLast) return;
          if (head?.status) this.#finish(id, head.status.code, head.status.message);
          else this.#finish(id, STREAM_RESET, `no grpc-status, HTTP status ${head?.httpStatus}`);
        },
        onReset: (id, code) => this.#finish(id, STREAM_RESET, `stream reset with error ${code}`),
        onSetting: (setting, value) => {
          if (setting === Setting.INITIAL_WINDOW_SIZE) this.#initialWindow = value;
        },
        onSettings: () => {
          this.#control.settingsAck();
          this.#sendBlocked();
        },
        onWindowUpdate: (id, more) => {
          const call = this.#calls.get(id);
          if (call) call.usedWindow -= more;
          if (id === 0) this.#sendWindow += more;
          this.#sendBlocked();
        },
        onPing: (payload) => this.#control.pingAck(payload),
        onGoAway: (text) => this.close(`server said goaway: ${text}`),
        onStreamError: ({ message }) => this.close(message),
      },
      (fields) => new ReplyHead(fields),
      NOTHING,
    );
  }
}

const lost = (message: string): Reply => ({ status: CONNECTION_LOST, message, body: NOTHING });
