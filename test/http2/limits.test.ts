import assert from 'node:assert/strict';
import { Duplex } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { SERVER_STOPPED } from '../../src/api/errors.js';
import { PingPolicy } from '../../src/http2/flood-guard.js';
import { ErrorCode } from '../../src/http2/frames.js';
import type { UnaryHandler } from '../../src/http2/handlers.js';
import { HeaderBlocks } from '../../src/http2/header-blocks.js';
import { type HeldRequest, ReplyMemory, RequestMemory, type Share } from '../../src/http2/limits.js';
import { RequestHead } from '../../src/http2/request-headers.js';
import { heapBytes } from '../api/heap.js';
import { until } from '../until.js';
import {
  ACK,
  callOf,
  CONTINUATION,
  DATA,
  duplexPair,
  END_STREAM,
  frame,
  GOAWAY,
  HEADERS,
  largeWindow,
  message,
  openCall,
  opening,
  type Outcome,
  PING,
  PREFACE,
  RawClient,
  RST_STREAM,
  setting,
  SETTINGS,
  text,
  uint32,
} from './raw-client.js';
import { ECHO, grpcServer, serveTest, STREAM, testTable, WAIT } from './served.js';
import { stopTime } from '../manual-clock.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const TOO_MANY = [2, 'etcdserver: too many requests'];
/** With an initial window of zero, the server cannot send any message. */
const notReading = Buffer.concat([PREFACE, frame(SETTINGS, 0, 0, setting(4, 0))]);
/** Opens the window again. */
const readingAgain = Buffer.concat([frame(SETTINGS, 0, 0, setting(4, 2 ** 30)), largeWindow]);

const said = ({ status, message: text }: Outcome) => [status, text];
const repeat = (count: number, part: (place: number) => Buffer): Buffer =>
  Buffer.concat(Array.from({ length: count }, (_, place) => part(place)));

/** A call with an incomplete message. */
const beginning = (stream: number, bytes: number): Buffer =>
  Buffer.concat([
    openCall(stream, ECHO),
    frame(DATA, 0, stream, Buffer.concat([Buffer.from([0]), uint32(1_000_000), Buffer.alloc(bytes)])),
  ]);

test('a client may use half of the memory, several get equal parts, and another one always finds some', () => {
  const memory = new RequestMemory(100 * KIB);
  const rejected: string[] = [];
  const request = (name: string, share: Share): HeldRequest => ({ share, reject: () => rejected.push(name) });
  const fill = (name: string): [number, HeldRequest[]] => {
    const share = { bytes: 0 };
    const held: HeldRequest[] = [];
    for (; !rejected.includes(name); memory.hold(held.at(-1) as HeldRequest, KIB)) held.push(request(name, share));
    return [share.bytes / KIB, held];
  };
  const [first, ofFirst] = fill('first');
  const [second] = fill('second');
  const [third] = fill('third');
  assert.deepEqual([first, second, third], [50, 25, 12]);
  const growing = request('growing', { bytes: 0 });
  memory.hold(growing, 5 * KIB);
  memory.hold(growing, 7 * KIB);
  assert.deepEqual(rejected, ['first', 'second', 'third', 'growing']);
  for (const one of ofFirst) memory.hold(one, 0);
  assert.equal(memory.bytes, 37 * KIB);
});

test('large reads wait while too many bytes are unread, small ones do not', async () => {
  const memory = new ReplyMemory(10 * MIB);
  const begun: string[] = [];
  memory.add(10 * MIB + 1);
  assert.deepEqual([memory.hasRoom(MIB), memory.hasRoom(1000)], [false, true]);
  memory.whenRoom(() => {
    begun.push('first');
    memory.add(2 * MIB); // full again
  });
  memory.whenRoom(() => begun.push('second'));
  memory.whenRoom(() => begun.push('cancelled'))();
  await turn();
  assert.deepEqual(begun, []);
  memory.take(MIB);
  await turn();
  assert.deepEqual(begun, ['first']);
  memory.take(5 * MIB);
  await turn();
  assert.deepEqual(begun, ['first', 'second']);
});

test('rejects the newest incomplete request of a client that uses too much memory, and its other calls go on', async () => {
  const requests = new RequestMemory(80 * KIB);
  const { dial } = await serveTest({ requests });
  const client = await dial();
  client.send(opening, ...[1, 3, 5, 7].map((stream) => beginning(stream, 10_000)));
  assert.deepEqual(said(await client.outcome(7)), TOO_MANY);
  client.send(callOf(9, ECHO, 'whole'), frame(DATA, 0, 1, Buffer.alloc(10_000)));
  assert.equal((await client.outcome(9)).status, 0);
  client.socket.destroy();
  await until('everything is released', () => requests.bytes === 0);
});

test('open calls count with their headers. Beyond the limit they are refused, and can be repeated', async () => {
  const requests = new RequestMemory(64 * KIB);
  const { dial, seen } = await serveTest({ requests });
  const client = await dial();
  // 6 KiB for each call
  const headers = Array.from({ length: 40 }, (): [string, string] => ['token', 'x'.repeat(120)]);
  client.send(opening, ...[1, 3, 5, 7, 9, 11].map((stream) => callOf(stream, WAIT, '', ...headers)));
  assert.equal((await client.outcome(11)).reset, ErrorCode.REFUSED_STREAM);
  assert.equal(seen.replies.length, 5);
  for (const reply of seen.replies) reply(null, Buffer.alloc(0));
  await client.outcome(9);
  assert.equal(requests.bytes, 0);
  client.send(callOf(13, ECHO));
  assert.equal((await client.outcome(13)).status, 0);
});

test('closes a connection whose incomplete header blocks and frames take too much memory', async () => {
  const requests = new RequestMemory(64 * KIB);
  const { dial } = await serveTest({ requests });
  const client = await dial();
  client.send(opening, frame(HEADERS, 0, 1, Buffer.alloc(16_000)), frame(CONTINUATION, 0, 1, Buffer.alloc(10_000)));
  await until('they are counted', () => requests.bytes >= 26_000);
  client.send(frame(DATA, 0, 1, Buffer.alloc(16_000)).subarray(0, 10));
  await until('the connection is closed', () => client.isClosed);
  assert.equal(requests.bytes, 0);
});

test('closes connections that do not read, even if they get no messages', async () => {
  const requests = new RequestMemory(256 * KIB);
  const server = grpcServer({ requests });
  let largest = 0;
  for (let count = 0; count < 5; count++) {
    const stuck = new Duplex({ read() {}, write() {} }); // the operating system takes nothing more
    server.accept(stuck);
    stuck.push(opening);
    for (let stream = 1; !stuck.destroyed; stream += 200) {
      stuck.push(repeat(100, (place) => openCall(stream + 2 * place, '/test.T/Unknown')));
      await turn();
      largest = Math.max(largest, requests.bytes);
    }
  }
  assert.ok(largest > 64 * KIB && largest <= 256 * KIB, `${largest} bytes`);
  assert.equal(requests.bytes, 0);
  await server.drain(SERVER_STOPPED);
});

test('closes connections with too many unread replies. A single large one does not count', async () => {
  const requests = new RequestMemory(MIB);
  const replies = new ReplyMemory();
  const large = Buffer.alloc(2 * MIB);
  const unary = new Map<string, UnaryHandler>([
    ['/t/Large', (_request, _call, reply) => reply(null, large)],
    ['/t/Small', (_request, _call, reply) => reply(null, large.subarray(0, 10_000))],
  ]);
  const { dial } = await serveTest({ requests, replies, tables: [{ unary, streams: new Map() }] });
  const patient = await dial();
  patient.send(notReading, callOf(1, '/t/Large'), callOf(3, '/t/Small'));
  await until('the replies wait', () => replies.bytes > large.length + 10_000);
  for (let count = 0; count < 8; count++) {
    const client = await dial();
    client.send(
      notReading,
      repeat(100, (place) => callOf(2 * place + 1, '/t/Small')),
    );
    await until('the connection is closed', () => client.isClosed);
    assert.ok(requests.bytes < 100 * KIB);
  }
  patient.send(readingAgain);
  assert.equal((await patient.outcome(1)).body.length, large.length + 5);
  assert.equal((await patient.outcome(3)).status, 0);
});

/** A read that waits for room, as those of a member do. */
const read: UnaryHandler = (request, { flowControl }, reply) => {
  const size = Number(request);
  const run = (): void => (flowControl?.hasRoom(size) ? reply(null, Buffer.alloc(size)) : flowControl?.whenRoom(run));
  run();
};
const reads = [{ unary: new Map([['/t/Read', read]]), streams: new Map() }];

test('reads of a client wait until it has read earlier replies, and so does their memory', async () => {
  const [requests, replies] = [new RequestMemory(8 * MIB), new ReplyMemory()];
  const { dial } = await serveTest({ requests, replies, tables: reads });
  const client = await dial();
  const streams = Array.from({ length: 40 }, (_, place) => 2 * place + 1);
  client.send(notReading, ...streams.map((stream) => callOf(stream, '/t/Read', '100000')), callOf(81, '/no/Such'));
  await client.outcome(81);
  assert.ok(replies.bytes > MIB / 2 && replies.bytes < 1.5 * MIB, `${replies.bytes} bytes`);
  client.send(frame(RST_STREAM, 0, 79, uint32(8)), readingAgain);
  for (const stream of streams.slice(0, -1)) assert.equal((await client.outcome(stream)).body.length, 100_005);
  assert.deepEqual([requests.bytes, replies.bytes], [0, 0]);
});

test('reads do not wait for streams that the client does not read', async () => {
  const { table, seen } = testTable();
  const { dial } = await serveTest({ requests: new RequestMemory(8 * MIB), tables: [table, ...reads] });
  const client = await dial();
  client.send(opening, largeWindow, ...[1, 3, 5, 7].map((stream) => openCall(stream, STREAM)));
  await until('the streams are open', () => seen.streams.length === 4);
  for (const stream of seen.streams) while (stream.send(Buffer.alloc(64 * KIB)));
  client.send(callOf(9, '/t/Read', '50000'));
  assert.equal((await client.outcome(9)).status, 0);
});

test('drops a client that reads nothing for ten seconds while large reads of others wait', async (t) => {
  const clock = stopTime(t);
  const { dial } = await serveTest({ replies: new ReplyMemory(MIB), tables: reads });
  const [stuck, honest] = [await dial(), await dial()];
  stuck.send(notReading, callOf(1, '/t/Read', String(2 * MIB)), callOf(3, '/no/Such'));
  await stuck.outcome(3);
  honest.send(opening, readingAgain, callOf(1, '/t/Read', '100000'), callOf(3, '/t/Read', '1000'));
  assert.equal((await honest.outcome(3)).status, 0);
  assert.equal(honest.of(1).length, 0);
  clock.jump(11_000);
  await until('the connection is closed', () => stuck.isClosed);
  assert.equal((await honest.outcome(1)).status, 0);
});

test('streams send less when the unread replies of all clients use too much memory', async () => {
  const replies = new ReplyMemory(100 * KIB);
  const { dial, seen } = await serveTest({ replies });
  const client = await dial();
  client.send(notReading, openCall(1, STREAM));
  await until('the stream is open', () => seen.streams.length === 1);
  const [stream] = seen.streams;
  const event = Buffer.alloc(10 * KIB);
  let sent = 1;
  while (stream?.send(event)) sent++;
  assert.ok(sent <= 11, `${sent} events`);
  let drained = 0;
  stream?.onDrain(() => drained++);
  client.send(readingAgain);
  await until('the stream may send again', () => drained === 1 && replies.bytes === 0);
  assert.equal(stream?.send(event), true);
});

test('a connection holds few decoded headers, whatever its client has sent', () => {
  const count = 10;
  const block = (first: number, ...rest: number[]) => Buffer.from([0x83, 0x86, 0x84, first, ...rest]);
  const fill = (): unknown => {
    const blocks = new HeaderBlocks((fields) => new RequestHead(fields));
    const field = Buffer.concat([block(0x40), text('name'), text('v'.repeat(100))]);
    blocks.read(field, 0, field.length);
    for (let i = 0; i < 200; i++) {
      // Refers to the field, or to another one, up to 60 times.
      const references = Array.from({ length: 60 }, (_, bit) => ((i >> bit) & 1 && bit < 10 ? 0x90 : 0xbe));
      const many = block(0xbe, ...references);
      blocks.read(many, 0, many.length);
    }
    return blocks;
  };
  fill();
  const before = heapBytes();
  const all = Array.from({ length: count }, fill);
  const each = (heapBytes() - before) / count;
  assert.ok(each < 64 * KIB, `${each} bytes for each of ${all.length}`);
});

test('a small request does not keep the whole input buffer in memory', async () => {
  const kept: number[] = [];
  const keep: UnaryHandler = (request, _context, reply) => {
    kept.push(request.buffer.byteLength);
    reply(null, request);
  };
  const server = grpcServer({ tables: [{ unary: new Map([[ECHO, keep]]), streams: new Map() }] });
  const [near, far] = duplexPair();
  server.accept(near);
  const client = new RawClient(far);
  const inTwo = [openCall(3, ECHO), frame(DATA, 0, 3, message('one')), frame(DATA, END_STREAM, 3)];
  client.send(opening, callOf(1, ECHO, 'one'), ...inTwo, frame(0xee, 0, 0, Buffer.alloc(16_000)));
  for (const stream of [1, 3]) assert.equal((await client.outcome(stream)).body.subarray(5).toString(), 'one');
  assert.ok(Math.max(...kept) <= Buffer.poolSize, String(kept));
  client.socket.end();
  await server.drain(SERVER_STOPPED);
});

test('reads from other clients after a chunk that took long', async (t) => {
  const clock = stopTime(t);
  const [near, far] = duplexPair();
  const wasPaused: boolean[] = [];
  const slow: UnaryHandler = (_request, _call, reply) => {
    clock.jump(10);
    process.nextTick(() => wasPaused.push(near.isPaused()));
    reply(null, Buffer.alloc(0));
  };
  const server = grpcServer({ tables: [{ unary: new Map([[ECHO, slow]]), streams: new Map() }] });
  server.accept(near);
  const client = new RawClient(far);
  client.send(opening, callOf(1, ECHO));
  await client.outcome(1);
  client.send(callOf(3, ECHO));
  await client.outcome(3);
  assert.deepEqual(wasPaused, [true, true]);
  client.socket.end();
  await server.drain(SERVER_STOPPED);
});

/** Frames that are harmless, but end the connection when there are too many. */
const floods: [string, Buffer][] = [
  ['SETTINGS', repeat(200, () => frame(SETTINGS))],
  [
    'calls that are reset right after they were opened',
    repeat(40_000, (place) => Buffer.concat([openCall(2 * place + 1, WAIT), reset(2 * place + 1)])),
  ],
  ['malformed calls', repeat(2_000, (place) => frame(HEADERS, 5, 2 * place + 1))],
];
for (const [name, flood] of floods) {
  test(`a flood of ${name} ends the connection`, async (t) => {
    stopTime(t);
    const { dial } = await serveTest();
    const client = await dial();
    client.send(opening, flood);
    assert.equal(await client.goAway(), ErrorCode.ENHANCE_YOUR_CALM);
  });
}

function reset(stream: number): Buffer {
  return frame(RST_STREAM, 0, stream, uint32(8));
}

test('a client may open 10,000 calls and cancel them at once', async () => {
  const { dial } = await serveTest();
  const client = await dial();
  const streams = Array.from({ length: 10_000 }, (_, place) => 2 * place + 1);
  client.send(opening, ...streams.map((stream) => openCall(stream, WAIT)), ...streams.map(reset));
  client.send(callOf(20_001, ECHO));
  assert.equal((await client.outcome(20_001)).status, 0);
});

const MINUTE_MS = 60_000;

test('permits pings at the configured interval with an open call, and every two hours without one', () => {
  const policy = new PingPolicy(5_000);
  for (let now = 0; now <= MINUTE_MS; now += 5_000) policy.onPing(now, false, true);
  for (const early of [1, 2]) policy.onPing(MINUTE_MS + early, false, true);
  assert.throws(() => policy.onPing(MINUTE_MS + 3, false, true), { message: 'too_many_pings' });
  const idle = new PingPolicy(5_000);
  for (let round = 0; round < 10; round++) idle.onPing(round * 120 * MINUTE_MS, false, false);
  for (const early of [1, 2]) idle.onPing((1080 + early) * MINUTE_MS, false, false);
  assert.throws(() => idle.onPing(1083 * MINUTE_MS, false, false), { message: 'too_many_pings' });
});

test('permits pings after data was sent, and else ends the connection with the text that gRPC clients recognize', async () => {
  const { dial, seen } = await serveTest({ keepaliveMinTimeMs: MINUTE_MS });
  const client = await dial();
  const pongs = () => client.frames.filter(({ type, flags }) => type === PING && flags === ACK).length;
  client.send(opening, openCall(1, STREAM));
  await until('the stream is open', () => seen.streams.length === 1);
  for (let count = 0; count < 10; count++) {
    seen.streams[0]?.send(Buffer.alloc(1));
    client.send(callOf(2 * count + 3, ECHO), frame(PING, 0, 0, Buffer.alloc(8)));
    await client.until(() => pongs() > count);
  }
  for (let count = 0; count < 4; count++) client.send(frame(PING, 0, 0, Buffer.alloc(8)));
  assert.equal(await client.goAway(), ErrorCode.ENHANCE_YOUR_CALM);
  assert.equal(client.of(0, GOAWAY)[0]?.payload.subarray(8).toString(), 'too_many_pings');
});
