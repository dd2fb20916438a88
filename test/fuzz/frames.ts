import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { MemoryBudget } from '../../src/admission/memory-budget.js';
import { SERVER_STOPPED } from '../../src/api/errors.js';
import { ErrorCode } from '../../src/http2/frames.js';
import { INDEXED, literalField } from '../../src/http2/hpack.js';
import type { StreamHandler, UnaryHandler } from '../../src/rpc/handlers.js';
import { Status } from '../../src/rpc/status.js';
import type { TestRandom } from '../support/random.js';
import { until } from '../support/until.js';
import { framed, GrpcConnection } from '../support/wire/grpc-connection.js';
import {
  ACK,
  CONTINUATION,
  DATA,
  duplexPair,
  END_HEADERS,
  END_STREAM,
  field,
  frame,
  GOAWAY,
  HEADERS,
  headersOf,
  message,
  PADDED,
  PING,
  PREFACE,
  PRIORITIZED,
  PRIORITY,
  RawClient,
  RST_STREAM,
  setting,
  SETTINGS,
  uint32,
  WINDOW_UPDATE,
} from '../unit/http2/raw-client.js';
import { grpcServer } from '../unit/http2/served.js';
import { type LogLine, recordingLogger } from '../unit/lib/recording-logger.js';
import { randomBytes } from '../unit/rpc/random-message.js';

/** The contexts of calls that are neither answered nor cancelled. */
const open = new Set<object>();

const unary = new Map(
  Object.entries<UnaryHandler>({
    '/t/Now': (request, _context, reply) => reply(null, request),
    '/t/Later': (request, _context, reply) => void setImmediate(reply, null, request),
    '/t/Large': (_request, _context, reply) => reply(null, Buffer.alloc(200_000)),
    '/t/Fails': (_request, _context, reply) =>
      reply({ code: Status.UNKNOWN, message: 'costs 5 €' }),
    '/t/Throws': () => assert.fail('expected by the test'),
    '/t/Never': (_request, context) => {
      open.add(context);
      context.onCancel(() => open.delete(context));
    },
  }),
);

const echoStream: StreamHandler = (stream, context) => {
  open.add(context);
  return {
    onMessage: (request) => void stream.send(request),
    onEnd: () => {
      stream.end(null);
      open.delete(context);
    },
    onCancel: () => open.delete(context),
  };
};

const PATHS = [...unary.keys(), '/t/Stream', '/no/Such'];

/** Valid frames of a client, and some that are nearly valid. */
export function randomFrames(random: TestRandom, paths: readonly string[]): Buffer[] {
  const streams: number[] = [];
  const nextStream = () => 2 * streams.length + 1;
  const oldStream = () =>
    streams.length > 0 && random.chance(0.9) ? random.pick(streams) : nextStream();
  const settings = () => {
    const all = [
      setting(1, random.pick([0, 100, 4096, 65_536])),
      setting(2, random.below(2)),
      setting(4, random.pick([0, 10, 65_535, 1_000_000])),
      setting(5, random.pick([16_384, 100_000])),
      setting(99, random.below(1_000)),
    ];
    return frame(SETTINGS, 0, 0, Buffer.concat(all.filter(() => random.chance(0.3))));
  };
  const controlFrames = [
    settings,
    () => frame(SETTINGS, ACK),
    () => frame(PING, random.chance(0.25) ? ACK : 0, 0, randomBytes(random, 8)),
    () =>
      frame(WINDOW_UPDATE, 0, random.pick([0, oldStream()]), uint32(random.between(1, 100_000))),
    () => frame(RST_STREAM, 0, oldStream(), uint32(8)),
    () => frame(PRIORITY, 0, random.between(1, 100), randomBytes(random, 5)),
  ];
  const frames = [settings()];
  const count = random.between(5, 44);
  while (frames.length < count) {
    if (random.chance(0.6)) {
      frames.push(random.pick(controlFrames)());
    } else {
      frames.push(...randomCall(random, nextStream(), random.pick(paths)));
      streams.push(nextStream());
    }
  }
  return frames;
}

function randomCall(random: TestRandom, stream: number, path: string): Buffer[] {
  const isZipped = random.chance(0.12);
  const block = Buffer.concat([headersOf(path), ...randomFields(random, isZipped)]);
  const endFlag = random.chance(0.08) ? END_STREAM : 0;
  const cut = random.below(block.length);
  const padded = [Buffer.of(3), randomBytes(random, 5), block.subarray(0, cut), Buffer.alloc(3)];
  const headers = random.chance(0.75)
    ? [frame(HEADERS, END_HEADERS | endFlag, stream, block)]
    : [
        frame(HEADERS, PADDED | PRIORITIZED | endFlag, stream, Buffer.concat(padded)),
        frame(CONTINUATION, END_HEADERS, stream, block.subarray(cut)),
      ];
  if (endFlag) return headers;
  const messages = Array.from({ length: random.chance(0.17) ? random.below(4) : 1 }, () => {
    const content = randomBytes(random, random.pick([0, 1, 20, 300, 5_000]));
    return isZipped ? message(gzipSync(content), 1) : message(content);
  });
  return [...headers, ...dataFrames(random, stream, messages, random.chance(0.9))];
}

/** Cuts the messages into frames of a random size. */
export function dataFrames(
  random: TestRandom,
  stream: number,
  messages: Buffer[],
  isEnded: boolean,
): Buffer[] {
  const body = Buffer.concat(messages);
  const step = random.pick([body.length > 350 ? 16_384 : 7, 1_000, 16_000]);
  const frames = [];
  for (let at = 0; at < body.length; at += step) {
    frames.push(frame(DATA, 0, stream, body.subarray(at, at + step)));
  }
  return isEnded ? [...frames, frame(DATA, END_STREAM, stream)] : frames;
}

function randomFields(random: TestRandom, isZipped: boolean): Buffer[] {
  const fields: Buffer[] = [];
  if (isZipped) fields.push(field('grpc-encoding', random.pick(['gzip', 'deflate'])));
  if (random.chance(0.25)) {
    fields.push(field('grpc-timeout', random.pick(['1n', '20m', '9S', '1H', 'x'])));
  }
  if (random.chance(0.3)) fields.push(literalField(INDEXED, 'k', `v${random.below(5)}`));
  if (random.chance(0.3)) fields.push(Buffer.of(0xbe));
  // A field whose name and value may have invalid characters, or invalid Huffman codes.
  if (random.chance(0.08)) {
    const huffman = random.pick([0, 0x80]);
    fields.push(Buffer.of(random.pick([0, 0x10, 0x40])));
    for (const length of [random.between(1, 9), random.below(30)]) {
      fields.push(Buffer.of(huffman | length), randomBytes(random, length));
    }
  }
  return fields;
}

/** Joins the frames after up to three random changes. */
export function mutate(frames: Buffer[], random: TestRandom): Buffer {
  const overwrite = (original: Buffer) => {
    const changed = Buffer.from(original);
    for (let count = random.between(1, 3); count > 0; count--) {
      changed[random.below(changed.length || 1)] = random.below(256);
    }
    return [changed];
  };
  const anyFrame = () =>
    frame(
      random.below(12),
      random.below(256),
      random.below(20),
      randomBytes(random, random.below(40)),
    );
  /** What takes the place of one frame. */
  const changes: ((original: Buffer) => Buffer[])[] = [
    () => [],
    (original) => [random.pick(frames), original],
    (original) => [anyFrame(), original],
    (original) => [
      original.subarray(0, random.between(0, original.length)),
      randomBytes(random, random.below(3)),
    ],
    overwrite,
    overwrite,
  ];
  const list = [...frames];
  for (let count = random.below(4); count > 0 && list.length > 0; count--) {
    const at = random.below(list.length);
    list.splice(at, 1, ...random.pick(changes)(list[at]!));
  }
  return Buffer.concat(list);
}

/**
 * Sends random valid and invalid frames to the gRPC server, one connection per seed. Another client
 * calls the server after each connection. Then the server may have nothing left of the connection.
 */
export class FramesTarget {
  readonly #lines: LogLine[] = [];
  readonly #budget = new MemoryBudget();
  /** The error codes of all GOAWAY frames: a measure of what was covered. */
  readonly errorCodes = new Set<number>();
  #running = this.#start();

  #start() {
    const server = grpcServer({
      table: { unary, streams: new Map([['/t/Stream', echoStream]]) },
      maxRequestBytes: 100_000,
      logger: recordingLogger(this.#lines),
      maxConcurrentStreams: 50,
      budget: this.#budget,
    });
    const [near, far] = duplexPair();
    server.accept(near);
    return { server, honest: new GrpcConnection(far, 'a') };
  }

  async run(random: TestRandom): Promise<void> {
    const [near, far] = duplexPair();
    this.#running.server.accept(near);
    const client = new RawClient(far);
    const frames = randomFrames(random, PATHS);
    const sent = Buffer.concat([
      PREFACE,
      ...(random.chance(0.8) ? [mutate(frames, random)] : frames),
    ]);
    const step = random.pick([1, 10, 100, 5_000, 65_536]);
    for (let at = 0; at < sent.length; at += step) {
      far.write(sent.subarray(at, at + step));
      if (random.chance(step < 100 ? 0.01 : 0.3)) await turn();
    }
    for (let i = 0; i < 4; i++) await turn();
    if (random.chance(0.12)) {
      const closed = this.close();
      await turn();
      far.end();
      await closed;
      this.#running = this.#start();
    } else if (random.chance(0.5)) {
      far.end();
    } else {
      near.destroy();
    }
    for (const { payload } of client.of(0, GOAWAY)) this.errorCodes.add(payload.readUInt32BE(4));
    assert.ok(!this.errorCodes.has(ErrorCode.INTERNAL_ERROR), 'the server sent INTERNAL_ERROR');

    const request = randomBytes(random, 8);
    const { status, body } = await this.#running.honest.call('/t/Now', request, 60_000);
    assert.deepEqual([status, body], [0, framed(request)], 'another client got a wrong response');
    await until('the server has released everything', () => open.size + this.#budget.bytes === 0);
    const errors = this.#lines
      .splice(0)
      .filter((line) => line.level === 'error' && !line.message.startsWith('request failed'));
    assert.deepEqual(errors, [], 'the server logged an unexpected error');
  }

  async close(): Promise<void> {
    this.#running.honest.socket.end();
    await this.#running.server.drain(SERVER_STOPPED);
  }
}
