import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { MemoryBudget } from '../../src/admission/memory-budget.js';
import { SERVER_STOPPED, statusOf } from '../../src/api/errors.js';
import { ErrorCode } from '../../src/http2/frames.js';
import { GrpcServer } from '../../src/http2/server.js';
import type { ServiceTable, UnaryHandler } from '../../src/rpc/handlers.js';
import { Status } from '../../src/rpc/status.js';
import type { SeededRandom } from '../../src/testing/simulation/random.js';
import {
  ACK,
  callOf,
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
  largeWindow,
  message,
  opening,
  PADDED,
  PING,
  PREFACE,
  PRIORITIZED,
  PRIORITY,
  RawClient,
  RST_STREAM,
  setting,
  SETTINGS,
  text,
  uint32,
  WINDOW_UPDATE,
} from '../http2/raw-client.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { randomBytes } from '../rpc/random-message.js';

const PATHS = [
  '/t/Now',
  '/t/Later',
  '/t/Large',
  '/t/Never',
  '/t/Fails',
  '/t/Throws',
  '/t/Stream',
  '/no/Such',
];

/** Calls that are neither answered nor cancelled. */
let open = 0;

const never: UnaryHandler = (_request, context) => {
  open++;
  context.onCancel(() => open--);
};

const table: ServiceTable = {
  unary: new Map<string, UnaryHandler>([
    ['/t/Now', (request, _context, reply) => reply(null, request)],
    ['/t/Later', (request, _context, reply) => void setImmediate(() => reply(null, request))],
    ['/t/Large', (_request, _context, reply) => reply(null, Buffer.alloc(200_000))],
    ['/t/Never', never],
    [
      '/t/Fails',
      (_request, _context, reply) => reply({ code: Status.UNKNOWN, message: 'too bad: 5 €' }),
    ],
    [
      '/t/Throws',
      () => {
        throw new Error('expected by the test');
      },
    ],
  ]),
  streams: new Map([
    [
      '/t/Stream',
      (stream) => {
        open++;
        let isOpen = true;
        const close = () => {
          if (isOpen) open--;
          isOpen = false;
        };
        return {
          onMessage: (request) => void stream.send(request),
          onEnd: () => {
            stream.end(null);
            close();
          },
          onCancel: close,
        };
      },
    ],
  ]),
};

/** Generates valid frames of a client, and some that are nearly valid. */
export class FrameGenerator {
  #nextStream = 1;
  readonly #streams: number[] = [];

  constructor(
    private readonly dice: SeededRandom,
    private readonly paths: readonly string[] = PATHS,
  ) {}

  frames(count: number): Buffer[] {
    const frames = [frame(SETTINGS, 0, 0, this.#settings())];
    while (frames.length < count) frames.push(...this.#next());
    return frames;
  }

  #next(): Buffer[] {
    const { dice } = this;
    switch (dice.below(12)) {
      case 0:
        return [frame(PING, dice.below(4) === 0 ? ACK : 0, 0, randomBytes(dice, 8))];
      case 1:
        return [frame(SETTINGS, 0, 0, this.#settings())];
      case 2:
        return [frame(SETTINGS, ACK)];
      case 3:
        return [frame(WINDOW_UPDATE, 0, 0, uint32(1 + dice.below(100_000)))];
      case 4:
        return [frame(WINDOW_UPDATE, 0, this.#oldStream(), uint32(1 + dice.below(100_000)))];
      case 5:
        return [frame(RST_STREAM, 0, this.#oldStream(), uint32(8))];
      case 6:
        return [frame(PRIORITY, 0, 1 + dice.below(100), randomBytes(dice, 5))];
      default:
        return this.#call();
    }
  }

  #settings(): Buffer {
    const { dice } = this;
    const all = [
      setting(1, dice.pick([0, 100, 4096, 65_536])),
      setting(2, dice.below(2)),
      setting(4, dice.pick([0, 10, 65_535, 1_000_000])),
      setting(5, dice.pick([16_384, 100_000])),
      setting(99, dice.below(1_000)),
    ];
    return Buffer.concat(all.filter(() => dice.below(3) === 0));
  }

  #oldStream(): number {
    return this.#streams.length > 0 && this.dice.below(10) > 0
      ? this.dice.pick(this.#streams)
      : this.#nextStream;
  }

  #call(): Buffer[] {
    const { dice } = this;
    const stream = this.#nextStream;
    this.#nextStream += 2;
    this.#streams.push(stream);
    const isZipped = dice.below(8) === 0;
    const block = this.#block(isZipped);
    const frames: Buffer[] = [];
    const isBare = dice.below(12) === 0;
    const flags = isBare ? END_STREAM : 0;
    if (dice.below(4) > 0) {
      frames.push(frame(HEADERS, END_HEADERS | flags, stream, block));
    } else {
      const cut = dice.below(block.length);
      const priority = Buffer.concat([
        Buffer.from([3]),
        randomBytes(dice, 5),
        block.subarray(0, cut),
        Buffer.alloc(3),
      ]);
      frames.push(frame(HEADERS, PADDED | PRIORITIZED | flags, stream, priority));
      frames.push(frame(CONTINUATION, END_HEADERS, stream, block.subarray(cut)));
    }
    if (isBare) return frames;
    const body = Buffer.concat(
      Array.from({ length: dice.below(6) === 0 ? dice.below(4) : 1 }, () => {
        const content = randomBytes(dice, dice.pick([0, 1, 20, 300, 5_000]));
        return isZipped ? message(gzipSync(content), 1) : message(content);
      }),
    );
    const step = dice.pick([1_000, 16_000, 7]);
    if (body.length / step > 50) {
      return [...frames, frame(DATA, END_STREAM, stream, body.subarray(0, 16_384))];
    }
    for (let at = 0; at < body.length; at += step) {
      frames.push(frame(DATA, 0, stream, body.subarray(at, at + step)));
    }
    if (dice.below(10) > 0) frames.push(frame(DATA, END_STREAM, stream));
    return frames;
  }

  #block(isZipped: boolean): Buffer {
    const { dice } = this;
    const path = dice.pick(this.paths);
    const more: Buffer[] = [];
    if (isZipped) more.push(field('grpc-encoding', dice.pick(['gzip', 'deflate'])));
    if (dice.below(4) === 0) {
      more.push(field('grpc-timeout', dice.pick(['1n', '20m', '9S', '1H', 'x'])));
    }
    if (dice.below(3) === 0) {
      more.push(Buffer.concat([Buffer.from([0x40]), text('k'), text(`v${dice.below(5)}`)]));
    }
    if (dice.below(3) === 0) more.push(Buffer.from([0xbe]));
    // A field whose name and value may have invalid characters, or invalid Huffman codes.
    if (dice.below(12) === 0) {
      const huffman = dice.pick([0, 0x80]);
      const [name, value] = [
        randomBytes(dice, 1 + dice.below(9)),
        randomBytes(dice, dice.below(30)),
      ];
      more.push(Buffer.from([dice.pick([0, 0x10, 0x40]), huffman | name.length]), name);
      more.push(Buffer.from([huffman | value.length]), value);
    }
    return Buffer.concat([headersOf(path), ...more]);
  }
}

/** Joins the frames after up to three random changes. */
export function mutate(frames: Buffer[], dice: SeededRandom): Buffer {
  const list = [...frames];
  for (let count = dice.below(4); count > 0; count--) {
    const at = dice.below(list.length);
    const other = dice.below(list.length);
    const one = list[at] as Buffer;
    switch (dice.below(6)) {
      case 0:
        list.splice(at, 1);
        break;
      case 1:
        list.splice(other, 0, one);
        break;
      case 2:
        list.splice(
          at,
          0,
          frame(dice.below(12), dice.below(256), dice.below(20), randomBytes(dice, dice.below(40))),
        );
        break;
      case 3:
        list[at] = Buffer.concat([
          one.subarray(0, dice.below(one.length + 1)),
          randomBytes(dice, dice.below(3)),
        ]);
        break;
      default: {
        const changed = Buffer.from(one);
        for (let i = 0; changed.length > 0 && i <= dice.below(3); i++) {
          changed[dice.below(changed.length)] = dice.below(256);
        }
        list[at] = changed;
      }
    }
    if (list.length === 0) break;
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
  #server = this.#start();
  #honest = this.#connect();
  #nextCall = 1;

  #start(): GrpcServer {
    const logger = recordingLogger(this.#lines);
    return new GrpcServer({
      tables: [table],
      maxRequestBytes: 100_000,
      logger,
      statusOf: (error) => statusOf(error, logger),
      maxConcurrentStreams: 50,
      budget: this.#budget,
    });
  }

  #connect(): RawClient {
    const [near, far] = duplexPair();
    this.#server.accept(near);
    const client = new RawClient(far);
    client.send(opening, largeWindow);
    return client;
  }

  async run(random: SeededRandom): Promise<void> {
    const [near, far] = duplexPair();
    this.#server.accept(near);
    const client = new RawClient(far);
    const frames = new FrameGenerator(random).frames(5 + random.below(40));
    const isWrong = random.below(5) > 0;
    const sent = Buffer.concat([PREFACE, isWrong ? mutate(frames, random) : Buffer.concat(frames)]);
    const step = random.pick([1, 10, 100, 5_000, 65_536]);
    for (let at = 0; at < sent.length; at += step) {
      far.write(sent.subarray(at, at + step));
      if (random.below(step < 100 ? 100 : 3) === 0) await turn();
    }
    for (let i = 0; i < 4; i++) await turn();
    if (random.below(8) === 0) {
      const drained = this.#server.drain(SERVER_STOPPED);
      await turn();
      far.end();
      this.#honest.socket.end();
      await drained;
      this.#server = this.#start();
      this.#honest = this.#connect();
      this.#nextCall = 1;
    } else if (random.below(2) === 0) {
      far.end();
    } else {
      near.destroy();
    }
    for (const { type, payload } of client.frames) {
      if (type === GOAWAY) this.errorCodes.add(payload.readUInt32BE(4));
    }
    await this.#check();
  }

  async #check(): Promise<void> {
    const id = this.#nextCall;
    this.#nextCall += 2;
    this.#honest.send(callOf(id, '/t/Now', `call ${id}`));
    const { status, body } = await this.#honest.outcome(id);
    assert.deepEqual(
      [status, body.subarray(5).toString()],
      [0, `call ${id}`],
      'another client got a wrong response',
    );
    this.#honest.frames.length = 0;

    const left = () => ({ handlers: open, bytes: this.#budget.bytes });
    const nothing = { handlers: 0, bytes: 0 };
    for (
      let turns = 0;
      turns < 200_000 && JSON.stringify(left()) !== JSON.stringify(nothing);
      turns++
    ) {
      await turn();
    }
    assert.deepEqual(left(), nothing, 'the server has not released everything');

    const unexpected = this.#lines.filter(
      ({ level, message: text }) => level === 'error' && !/^request failed/.test(text),
    );
    assert.deepEqual(unexpected, [], 'the server logged an unexpected error');
    assert.ok(!this.errorCodes.has(ErrorCode.INTERNAL_ERROR), 'the server sent INTERNAL_ERROR');
    this.#lines.length = 0;
  }

  async close(): Promise<void> {
    this.#honest.socket.end();
    await this.#server.drain(SERVER_STOPPED);
  }
}
