import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { Duplex } from 'node:stream';
import { HpackDecoder } from '../../src/http2/hpack.js';
import { until } from '../until.js';

export const DATA = 0;
export const HEADERS = 1;
export const PRIORITY = 2;
export const RST_STREAM = 3;
export const SETTINGS = 4;
export const PUSH_PROMISE = 5;
export const PING = 6;
export const GOAWAY = 7;
export const WINDOW_UPDATE = 8;
export const CONTINUATION = 9;
export const END_STREAM = 0x1;
export const ACK = 0x1;
export const END_HEADERS = 0x4;
export const PADDED = 0x8;
export const PRIORITIZED = 0x20;

export const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Buffer;
  /** Only for HEADERS. */
  readonly headers?: ReadonlyMap<string, string>;
}

/** How a call ended. */
export interface Outcome {
  /** The HTTP status; undefined if the stream was reset before the headers. */
  readonly http: string | undefined;
  readonly status: number;
  readonly message: string;
  readonly body: Buffer;
  /** The error code of an RST_STREAM without a reply. */
  readonly reset: number | null;
}

export function frame(
  type: number,
  flags = 0,
  stream = 0,
  payload: Uint8Array = Buffer.alloc(0),
): Buffer {
  const header = Buffer.alloc(9);
  header.writeUIntBE(payload.length, 0, 3);
  header[3] = type;
  header[4] = flags;
  header.writeUInt32BE(stream, 5);
  return Buffer.concat([header, payload]);
}

export function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

export function setting(id: number, value: number): Buffer {
  return Buffer.concat([Buffer.from([0, id]), uint32(value)]);
}

/** A string literal without Huffman coding, shorter than 127 bytes. */
export const text = (value: string): Buffer =>
  Buffer.concat([Buffer.from([value.length]), Buffer.from(value, 'latin1')]);

/** A literal field without indexing. */
export const field = (name: string, value: string): Buffer =>
  Buffer.concat([Buffer.from([0]), text(name), text(value)]);

/** The header block of a call, without indexing. */
export function headersOf(path: string, ...more: (readonly [string, string])[]): Buffer {
  return Buffer.concat([
    Buffer.from([0x83, 0x86, 0x04]),
    text(path),
    field('content-type', 'application/grpc'),
    field('te', 'trailers'),
    ...more.map(([name, value]) => field(name, value)),
  ]);
}

export function message(content: Uint8Array | string, flag = 0): Buffer {
  const bytes = Buffer.from(content);
  return Buffer.concat([Buffer.from([flag]), uint32(bytes.length), bytes]);
}

export const opening = Buffer.concat([PREFACE, frame(SETTINGS)]);

/** Lets the server send 2 GiB on the connection. */
export const largeWindow = frame(WINDOW_UPDATE, 0, 0, uint32(2 ** 31 - 1 - 65_535));

/** The HEADERS frame of a call, without END_STREAM. */
export const openCall = (
  stream: number,
  path: string,
  ...more: (readonly [string, string])[]
): Buffer => frame(HEADERS, END_HEADERS, stream, headersOf(path, ...more));

/** All frames of a call with one message. */
export function callOf(
  stream: number,
  path: string,
  content: Uint8Array | string = '',
  ...more: [string, string][]
): Buffer {
  return Buffer.concat([
    openCall(stream, path, ...more),
    frame(DATA, END_STREAM, stream, message(content)),
  ]);
}

/** A client that can send any bytes and records all frames that it receives. */
export class RawClient {
  readonly frames: Frame[] = [];
  /** The server has closed the connection. */
  isClosed = false;
  #pending: Buffer = Buffer.alloc(0);
  readonly #decoder = new HpackDecoder(Infinity);

  constructor(readonly socket: Duplex) {
    socket.on('data', (bytes: Buffer) => this.#receive(bytes));
    socket.on('error', () => undefined); // the server may reset the connection
    socket.on('close', () => (this.isClosed = true));
    socket.on('end', () => (this.isClosed = true));
  }

  static async connect(hostAndPort: string): Promise<RawClient> {
    const [host = '', port] = hostAndPort.split(':');
    const socket = connect({ port: Number(port), host, noDelay: true });
    await once(socket, 'connect');
    return new RawClient(socket);
  }

  send(...parts: Buffer[]): void {
    this.socket.write(Buffer.concat(parts));
  }

  /** Resolves when the condition is true. Fails if the server closes the connection before. */
  until(isTrue: () => boolean): Promise<void> {
    return until('the server has sent what the test expects', () => {
      const isDone = isTrue();
      assert.ok(
        isDone || !this.isClosed,
        `the server has closed the connection after ${this.frames.length} frames`,
      );
      return isDone;
    });
  }

  of(stream: number, type?: number): Frame[] {
    return this.frames.filter(
      (one) => one.stream === stream && (type === undefined || one.type === type),
    );
  }

  /** Waits for the end of the call on the stream and returns its outcome. */
  async outcome(stream: number): Promise<Outcome> {
    const isEnd = ({ type, flags }: Frame) => type === RST_STREAM || (flags & END_STREAM) !== 0;
    await this.until(() => this.of(stream).some(isEnd));
    const heads = this.of(stream, HEADERS);
    const last = heads.at(-1)?.headers;
    const isReply = heads.some(({ flags }) => (flags & END_STREAM) !== 0);
    return {
      http: heads[0]?.headers?.get(':status'),
      status: Number(last?.get('grpc-status') ?? NaN),
      message: last?.get('grpc-message') ?? '',
      body: Buffer.concat(this.of(stream, DATA).map(({ payload }) => payload)),
      reset: isReply ? null : (this.of(stream, RST_STREAM)[0]?.payload.readUInt32BE(0) ?? null),
    };
  }

  /** Waits until the server closes the connection. Returns the error code of its GOAWAY. */
  async goAway(): Promise<number> {
    await until('the server has closed the connection', () => this.isClosed);
    const last = this.frames.findLast(({ type }) => type === GOAWAY);
    assert.ok(last, 'the server closed the connection without GOAWAY');
    return last.payload.readUInt32BE(4);
  }

  #receive(bytes: Buffer): void {
    this.#pending = this.#pending.length === 0 ? bytes : Buffer.concat([this.#pending, bytes]);
    while (this.#pending.length >= 9) {
      const end = 9 + this.#pending.readUIntBE(0, 3);
      if (this.#pending.length < end) break;
      const [type = 0, flags = 0] = this.#pending.subarray(3, 5);
      const stream = this.#pending.readUInt32BE(5);
      const payload = Buffer.from(this.#pending.subarray(9, end));
      const headers = type === HEADERS ? { headers: this.#headersIn(payload) } : {};
      this.frames.push({ type, flags, stream, payload, ...headers });
      this.#pending = this.#pending.subarray(end);
    }
  }

  #headersIn(block: Buffer): ReadonlyMap<string, string> {
    const fields = this.#decoder.decode(block, 0, block.length);
    return new Map(
      fields.flatMap((name, at) => (at % 2 === 0 ? [[name, fields[at + 1] ?? '']] : [])),
    );
  }
}

/** Two ends of a connection without a network. */
export function duplexPair(): [Duplex, Duplex] {
  const ends: Duplex[] = [0, 1].map(
    (own) =>
      new Duplex({
        read() {},
        write(chunk: Buffer, _encoding, done) {
          // Passes on the same buffer without a copy, as a stream may.
          (ends[1 - own] as Duplex).push(chunk);
          setImmediate(done);
        },
        final(done) {
          (ends[1 - own] as Duplex).push(null);
          done();
        },
      }),
  );
  return [ends[0] as Duplex, ends[1] as Duplex];
}
