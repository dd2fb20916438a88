import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Duplex } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { MemoryBudget } from '../../../src/admission/memory-budget.js';
import { SERVER_STOPPED } from '../../../src/api/errors.js';
import { PingPolicy } from '../../../src/http2/flood-guard.js';
import { ErrorCode } from '../../../src/http2/frames.js';
import { HeaderBlocks } from '../../../src/http2/header-blocks.js';
import { RequestHead } from '../../../src/http2/request-headers.js';
import { KVService, WatchService } from '../../../src/rpc/generated/etcdserverpb.js';
import {
  mergeTables,
  type ServiceTable,
  type StreamHandler,
  type UnaryHandler,
  type UnaryReply,
} from '../../../src/rpc/handlers.js';
import { stopTime } from '../../support/manual-clock.js';
import { until } from '../../support/until.js';
import { collectGarbage, heapBytes } from '../api/heap.js';
import { intercepting } from '../api/interceptors/support.js';
import { assertNoSlower, collidingStreamIds } from '../lib/collisions.js';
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
import { ECHO, grpcServer, type Seen, serveTest, STREAM, testTable, WAIT } from './served.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const TOO_MANY = [2, 'etcdserver: too many requests'];
/** With an initial window of zero, the server cannot send any message. */
const notReading = Buffer.concat([PREFACE, frame(SETTINGS, 0, 0, setting(4, 0))]);
/** Opens the window again. */
const readingAgain = Buffer.concat([frame(SETTINGS, 0, 0, setting(4, 2 ** 30)), largeWindow]);

const said = ({ status, message: text }: Outcome) => [status, text];
const repeat = (count: number, part: (index: number) => Buffer): Buffer =>
  Buffer.concat(Array.from({ length: count }, (_, index) => part(index)));

/** A call with an incomplete message. */
const beginning = (stream: number, bytes: number): Buffer =>
  Buffer.concat([
    openCall(stream, ECHO),
    frame(DATA, 0, stream, Buffer.concat([Buffer.from([0]), uint32(80_000), Buffer.alloc(bytes)])),
  ]);

test('rejects the newest incomplete request of the largest connection, and its other calls continue', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: 112 * KIB });
  const { dial } = await serveTest({ budget });
  const client = await dial();
  client.send(opening, ...[1, 3, 5, 7].map((stream) => beginning(stream, 10_000)));
  assert.deepEqual(said(await client.outcome(7)), TOO_MANY);
  client.send(callOf(9, ECHO, 'whole'), frame(DATA, 0, 1, Buffer.alloc(10_000)));
  assert.equal((await client.outcome(9)).status, 0);
  assert.equal(client.of(1).length, 0);
  client.socket.destroy();
  await until('everything is released', () => budget.bytes === 0);
});

test('calls with large headers and no message do not keep a new client out', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: MIB });
  const { dial } = await serveTest({ budget });
  // 6 KiB for each call
  const headers = Array.from({ length: 40 }, (): [string, string] => ['token', 'x'.repeat(120)]);
  for (const path of [ECHO, STREAM]) {
    for (let count = 0; count < 30; count++) {
      const other = await dial();
      other.send(
        opening,
        ...[1, 3, 5, 7].map((stream) => openCall(stream, path, ...headers)),
        callOf(9, '/no/Such'),
      );
      await other.outcome(9);
    }
    assert.ok(budget.evictions > 0 && budget.bytes <= MIB);
    const newClient = await dial();
    const parts = [0, 1, 2, 3, 4].map((index) =>
      message(Buffer.alloc(79_995))
        .subarray(index * 16_000)
        .subarray(0, 16_000),
    );
    newClient.send(
      opening,
      readingAgain,
      openCall(1, ECHO),
      ...parts.map((part) => frame(DATA, 0, 1, part)),
      frame(DATA, END_STREAM, 1),
    );
    assert.equal((await newClient.outcome(1)).status, 0);
  }
});

test('a client with credentials may send large requests before the first one is complete', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: 400 * KIB, isAuthEnabled: () => true });
  const { wrap } = intercepting();
  const { path } = KVService.Put;
  const table = wrap({
    unary: new Map([[path, () => undefined]]),
    streams: new Map(),
  });
  const { dial } = await serveTest({ budget, table });
  const start = Buffer.concat([Buffer.from([0]), uint32(80_000), Buffer.alloc(10_000)]);
  for (const [token, evictions] of [
    ['root', 0],
    ['void', 1],
  ] as const) {
    const client = await dial();
    const call = (id: number) =>
      Buffer.concat([openCall(id, path, ['token', token]), frame(DATA, 0, id, start)]);
    client.send(opening, ...[1, 3, 5, 7, 9].map(call), callOf(11, '/no/Such'));
    await client.outcome(11);
    assert.equal(budget.evictions, evictions);
  }
});

test('a request is charged until its reply, and is never rejected once the handler has it', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: 800 * KIB });
  const { dial, seen } = await serveTest({ budget });
  const client = await dial();
  const streams = Array.from({ length: 60 }, (_, index) => 2 * index + 1);
  client.send(opening, ...streams.map((stream) => callOf(stream, WAIT, Buffer.alloc(12_000))));
  assert.deepEqual(said(await client.outcome(119)), TOO_MANY);
  assert.ok(budget.bytes > 400 * KIB);
  for (const reply of seen.replies) reply(null);
  const outcomes = await Promise.all(streams.map((stream) => client.outcome(stream)));
  assert.equal(outcomes.filter(({ status }) => status === 0).length, seen.replies.length);
  assert.equal(budget.bytes, 0);
});

test('closes a connection whose incomplete header blocks and frames take too much memory', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: 40 * KIB });
  const { dial } = await serveTest({ budget });
  const client = await dial();
  client.send(opening, frame(HEADERS, 0, 1, Buffer.alloc(16_000)));
  await until('they are counted', () => budget.bytes >= 16_000);
  client.send(frame(CONTINUATION, 0, 1, Buffer.alloc(16_000)).subarray(0, 10));
  await until('the connection is closed', () => client.isClosed);
  assert.equal(budget.bytes, 0);
});

test('closes connections that do not read, even if they get no messages', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: 256 * KIB });
  const server = grpcServer({ budget });
  let largest = 0;
  for (let count = 0; count < 5; count++) {
    const stuck = new Duplex({ read() {}, write() {} }); // the operating system takes nothing more
    server.accept(stuck);
    stuck.push(opening);
    for (let stream = 1; !stuck.destroyed; stream += 200) {
      stuck.push(repeat(100, (index) => openCall(stream + 2 * index, '/test.T/Unknown')));
      await turn();
      largest = Math.max(largest, budget.bytes);
    }
  }
  assert.ok(largest > 64 * KIB && largest <= 256 * KIB, `${largest} bytes`);
  assert.equal(budget.bytes, 0);
  await server.drain(SERVER_STOPPED);
});

test('a client with too many unread replies is evicted, but not one with a single large reply', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: MIB });
  const large = Buffer.alloc(2 * MIB);
  const unary = new Map<string, UnaryHandler>([
    ['/t/Large', (_request, _call, reply) => reply(null, large)],
    ['/t/Small', (_request, _call, reply) => reply(null, large.subarray(0, 10_000))],
  ]);
  const { dial } = await serveTest({ budget, table: { unary, streams: new Map() } });
  const patient = await dial();
  patient.send(notReading, callOf(1, '/t/Large'), callOf(3, '/t/Small'));
  await until('the replies wait', () => budget.bytes > large.length + 10_000);
  const [small, greedy] = [await dial(), await dial()];
  const calls = (path: string) => repeat(100, (index) => callOf(2 * index + 1, path));
  small.send(notReading, calls('/t/Small'));
  assert.deepEqual(said(await small.outcome(199)), TOO_MANY);
  greedy.send(notReading, calls('/t/Large'));
  await until('the connection is closed', () => greedy.isClosed);
  assert.ok(budget.bytes < large.length + MIB);
  patient.send(readingAgain);
  assert.equal((await patient.outcome(1)).body.length, large.length + 5);
  assert.equal((await patient.outcome(3)).status, 0);
});

test('a busy member frees the replies of an evicted client before it cancels the calls', async (t) => {
  const budget = new MemoryBudget({ limitBytes: MIB });
  const pending: UnaryReply[] = [];
  const wait: UnaryHandler = (_request, _call, reply) => void pending.push(reply);
  const waiting = { unary: new Map([[WAIT, wait]]), streams: new Map() };
  const [near] = duplexPair();
  grpcServer({ table: waiting, budget }).accept(near);
  near.push(Buffer.concat([notReading, repeat(4, (index) => callOf(2 * index + 1, WAIT))]));
  await until('the calls have arrived', () => pending.length === 4);
  // The scheduler has no time for the task that cancels the calls.
  t.mock.method(budget.scheduler, 'run', () => undefined);
  const answer = (reply: UnaryReply) => {
    const response = Buffer.alloc(2 * MIB);
    reply(null, response);
    return new WeakRef(response.buffer);
  };
  const responses = pending.slice(0, 2).map(answer);
  await once(near, 'close');
  responses.push(...pending.slice(2).map(answer));
  await turn();
  collectGarbage();
  assert.equal(responses.filter((response) => response.deref()).length, 0);
});

/** A read that waits for room in the budget, as the reads of a member do. */
const read: UnaryHandler = (request, { budget }, reply) => {
  const size = Number(request);
  const run = (): void =>
    budget.hasRoom(size) ? reply(null, Buffer.alloc(size)) : budget.whenRoom(run);
  run();
};
const reads = { unary: new Map([['/t/Read', read]]), streams: new Map() };

test('reads of a client wait until it has read earlier replies, and so does their memory', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: 16 * MIB });
  const { dial } = await serveTest({ budget, table: reads });
  const client = await dial();
  const streams = Array.from({ length: 40 }, (_, index) => 2 * index + 1);
  client.send(
    notReading,
    ...streams.map((stream) => callOf(stream, '/t/Read', '100000')),
    callOf(81, '/no/Such'),
  );
  await client.outcome(81);
  assert.ok(budget.bytes > MIB / 2 && budget.bytes < 1.5 * MIB, `${budget.bytes} bytes`);
  client.send(frame(RST_STREAM, 0, 79, uint32(8)), readingAgain);
  for (const stream of streams.slice(0, -1)) {
    assert.equal((await client.outcome(stream)).body.length, 100_005);
  }
  assert.equal(budget.bytes, 0);
});

test('reads do not wait for streams that the client does not read', async () => {
  const { table, seen } = testTable();
  const { dial } = await serveTest({
    budget: new MemoryBudget({ limitBytes: 16 * MIB }),
    table: mergeTables(table, reads),
  });
  const client = await dial();
  client.send(opening, largeWindow, ...[1, 3, 5, 7].map((stream) => openCall(stream, STREAM)));
  await until('the streams are open', () => seen.streams.length === 4);
  for (const stream of seen.streams) while (stream.send(Buffer.alloc(64 * KIB)));
  client.send(callOf(9, '/t/Read', '50000'));
  assert.equal((await client.outcome(9)).status, 0);
});

test('drops a client that reads nothing for three seconds while large reads of others wait', async (t) => {
  const clock = stopTime(t);
  const { dial } = await serveTest({
    budget: new MemoryBudget({ limitBytes: 4 * MIB }),
    table: reads,
  });
  const [stuck, honest] = [await dial(), await dial()];
  stuck.send(notReading, callOf(1, '/t/Read', String(2 * MIB)), callOf(3, '/no/Such'));
  await stuck.outcome(3);
  honest.send(opening, readingAgain, callOf(1, '/t/Read', '100000'), callOf(3, '/t/Read', '1000'));
  assert.equal((await honest.outcome(3)).status, 0);
  assert.equal(honest.of(1).length, 0);
  await until('the connection is closed', () => {
    clock.jump(50);
    return stuck.isClosed;
  });
  assert.equal((await honest.outcome(1)).status, 0);
});

test('streams send less when their client has not read much', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: 1600 * KIB });
  const { dial, seen } = await serveTest({ budget });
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
  await until('the stream may send again', () => drained === 1 && budget.bytes < 10 * KIB);
  assert.equal(stream?.send(event), true);
});

test('a stream waits for room for a large message, and not for a small one', async (t) => {
  stopTime(t);
  const { table, seen } = testTable();
  const { dial } = await serveTest({
    budget: new MemoryBudget({ limitBytes: 4 * MIB }),
    table: mergeTables(table, reads),
  });
  const [slow, watcher] = [await dial(), await dial()];
  slow.send(notReading, callOf(1, '/t/Read', String(2 * MIB)), callOf(3, '/no/Such'));
  await slow.outcome(3);
  watcher.send(opening, openCall(1, STREAM));
  await until('the stream is open', () => seen.streams.length === 1);
  const [stream] = seen.streams;
  let drained = 0;
  stream?.onDrain(() => drained++);
  assert.deepEqual([stream?.hasRoom?.(KIB), stream?.hasRoom?.(MIB)], [true, false]);
  slow.send(readingAgain);
  await until('the stream may send', () => drained === 1);
  assert.equal(stream?.hasRoom?.(MIB), true);
});

test('the messages of one frame may inflate to the size of one message', async () => {
  const { dial, seen } = await serveTest();
  const client = await dial();
  const large = message(gzipSync(Buffer.alloc(1.5 * MIB)), 1);
  client.send(opening, openCall(1, STREAM, ['grpc-encoding', 'gzip']), frame(DATA, 0, 1, large));
  client.send(
    frame(
      DATA,
      0,
      1,
      repeat(8, () => large),
    ),
  );
  await until(
    'the stream has ended or has all',
    () => seen.events.length === 9 || seen.events.includes('cancel'),
  );
  assert.deepEqual(seen.events, ['message', 'message', 'cancel']);
});

test('a connection holds few decoded headers, whatever its client has sent', () => {
  const count = 10;
  const block = (first: number, ...rest: number[]) =>
    Buffer.from([0x83, 0x86, 0x84, first, ...rest]);
  const fill = (): unknown => {
    const blocks = new HeaderBlocks((fields) => new RequestHead(fields));
    const field = Buffer.concat([block(0x40), text('name'), text('v'.repeat(100))]);
    blocks.read(field, 0, field.length);
    for (let i = 0; i < 200; i++) {
      // Refers to the field, or to another one, up to 60 times.
      const references = Array.from({ length: 60 }, (_, bit) =>
        (i >> bit) & 1 && bit < 10 ? 0x90 : 0xbe,
      );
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
  const server = grpcServer({ table: { unary: new Map([[ECHO, keep]]), streams: new Map() } });
  const [near, far] = duplexPair();
  server.accept(near);
  const client = new RawClient(far);
  const inTwo = [openCall(3, ECHO), frame(DATA, 0, 3, message('one')), frame(DATA, END_STREAM, 3)];
  client.send(opening, callOf(1, ECHO, 'one'), ...inTwo, frame(0xee, 0, 0, Buffer.alloc(16_000)));
  for (const stream of [1, 3]) {
    assert.equal((await client.outcome(stream)).body.subarray(5).toString(), 'one');
  }
  assert.ok(Math.max(...kept) <= 8 * 1024, String(kept));
  client.socket.end();
  await server.drain(SERVER_STOPPED);
});

test('slow calls of many connections do not make a turn long, and a new client does not wait for all of them', async (t) => {
  const clock = stopTime(t);
  let slowCalls = 0;
  const slow: UnaryHandler = (_request, _call, reply) => {
    clock.jump(1);
    slowCalls++;
    reply(null);
  };
  const before: UnaryHandler = (_request, _call, reply) =>
    reply(null, Buffer.from(String(slowCalls)));
  const unary = new Map([
    [WAIT, slow],
    [ECHO, before],
  ]);
  const server = grpcServer({ table: { unary, streams: new Map() } });
  const dial = (): RawClient => {
    const [near, far] = duplexPair();
    server.accept(near);
    return new RawClient(far);
  };
  const clients = Array.from({ length: 50 }, dial);
  const calls = repeat(10, (index) => callOf(2 * index + 1, WAIT));
  for (const client of clients) client.send(opening, calls);
  const runUntil = async (count: number): Promise<void> => {
    for (let last = slowCalls; last < count; last = slowCalls) {
      await turn();
      assert.ok(slowCalls - last <= 30, `${slowCalls - last} calls of 1 ms in one turn`);
    }
  };
  await runUntil(300);
  const [newClient, arrivedAt] = [dial(), slowCalls];
  newClient.send(opening, callOf(1, ECHO));
  await runUntil(500);
  assert.ok(Number((await newClient.outcome(1)).body.subarray(5)) - arrivedAt <= 30);
  for (const client of [...clients, newClient]) client.socket.end();
  await server.drain(SERVER_STOPPED);
});

/** Opens a call for each id on one connection. */
async function openCalls(ids: readonly number[], table: ServiceTable, seen: Seen) {
  const server = grpcServer({ table });
  const [near, far] = duplexPair();
  server.accept(near);
  new RawClient(far).send(opening, Buffer.concat(ids.map((id) => openCall(id, STREAM))));
  await until('all calls are open', () => seen.streams.length === ids.length);
  return near;
}

test('stream ids that collide in a Map take no more time than others', () =>
  assertNoSlower(
    collidingStreamIds(20_000),
    (index) => 2 * index + 1,
    async (ids) => {
      const { table, seen } = testTable();
      (await openCalls(ids, table, seen)).destroy();
      await until('all calls are cancelled', () => seen.events.length === ids.length);
    },
  ));

test('the calls of a closed connection are ended over several turns, and so are calls whose deadlines pass', async (t) => {
  const clock = stopTime(t);
  for (const isLate of [false, true]) {
    let [opened, cancelled] = [0, 0];
    const wait: UnaryHandler = (_request, call) => {
      opened++;
      call.onCancel(() => {
        cancelled++;
        clock.jump(1);
      });
    };
    const server = grpcServer({ table: { unary: new Map([[WAIT, wait]]), streams: new Map() } });
    const [near, far] = duplexPair();
    server.accept(near);
    const callWithDeadline = (id: number): Buffer =>
      Buffer.concat([
        openCall(id, WAIT, ['grpc-timeout', '1S']),
        frame(DATA, END_STREAM, id, message('')),
      ]);
    new RawClient(far).send(
      opening,
      repeat(200, (index) => callWithDeadline(2 * index + 1)),
    );
    await until('all calls are open', () => opened === 200);
    if (isLate) clock.jump(1000);
    else near.destroy();
    for (let last = 0; last < opened; last = cancelled) {
      await turn();
      assert.ok(cancelled - last <= 30, `${cancelled - last} ends of 1 ms in one turn`);
    }
    near.destroy();
  }
});

test('the messages of one frame take turns, and later frames wait for them', async (t) => {
  const clock = stopTime(t);
  const received: string[] = [];
  const slow: StreamHandler = () => ({
    onMessage(bytes) {
      clock.jump(1);
      received.push(bytes.toString());
    },
    onEnd: () => received.push('end'),
    onCancel() {},
  });
  const server = grpcServer({ table: { unary: new Map(), streams: new Map([[STREAM, slow]]) } });
  const [near, far] = duplexPair();
  server.accept(near);
  const texts = Array.from({ length: 300 }, (_, index) => String(index));
  const hundred = (first: number, flags = 0): Buffer =>
    frame(
      DATA,
      flags,
      1,
      Buffer.concat(texts.slice(first, first + 100).map((payload) => message(payload))),
    );
  const input = Buffer.concat([opening, openCall(1, STREAM), hundred(0), hundred(100)]);
  // The second frame arrives in two parts, and the third alone.
  for (const chunk of [input.subarray(0, -10), input.subarray(-10), hundred(200, END_STREAM)]) {
    far.write(chunk);
  }
  for (let last = 0; last <= texts.length; last = received.length) {
    await turn();
    assert.ok(received.length - last <= 30, `${received.length - last} messages in one turn`);
  }
  assert.deepEqual(received, [...texts, 'end']);
  near.destroy();
});

test('a user with many connections does not evict a user who holds more on a single connection', async (t) => {
  stopTime(t);
  const budget = new MemoryBudget({ limitBytes: 4 * MIB, isAuthEnabled: () => true });
  const { wrap } = intercepting();
  const { path } = WatchService.Watch;
  let charges = 0;
  const cancelled = new Set<string | undefined>();
  const watch: StreamHandler = (_stream, call) => ({
    onMessage() {
      charges++;
      call.budget.charge(100 * KIB);
    },
    onEnd() {},
    onCancel: () => cancelled.add(call.caller?.user),
  });
  const table = wrap({ unary: new Map(), streams: new Map([[path, watch]]) });
  const { dial } = await serveTest({ budget, table });
  const hold = async (token: string, messages: number): Promise<void> => {
    const goal = charges + messages;
    const more = frame(
      DATA,
      0,
      1,
      repeat(messages, () => message('')),
    );
    (await dial()).send(opening, openCall(1, path, ['token', token]), more);
    await until('the watches are charged', () => charges === goal);
  };
  await hold('alice', 10);
  for (let count = 0; count < 40; count++) await hold('bob', 1);
  await until('a stream is cancelled', () => cancelled.size > 0);
  assert.deepEqual([...cancelled], ['bob']);
});

/** Frames that are harmless, but end the connection when there are too many. */
const floods: [string, Buffer][] = [
  ['SETTINGS', repeat(200, () => frame(SETTINGS))],
  [
    'calls that are reset right after they were opened',
    repeat(40_000, (index) => Buffer.concat([openCall(2 * index + 1, WAIT), reset(2 * index + 1)])),
  ],
  ['malformed calls', repeat(2_000, (index) => frame(HEADERS, 5, 2 * index + 1))],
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
  const streams = Array.from({ length: 10_000 }, (_, index) => 2 * index + 1);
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

test('permits pings after data was sent, and otherwise ends the connection with the text that gRPC clients recognize', async () => {
  const { dial, seen } = await serveTest({ keepaliveMinTimeMs: MINUTE_MS });
  const client = await dial();
  const pongs = () =>
    client.frames.filter(({ type, flags }) => type === PING && flags === ACK).length;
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

test('input that waits to be read is charged and limited, and is released when the connection closes', async (t) => {
  const clock = stopTime(t);
  const pending: unknown[] = [];
  const slow: UnaryHandler = (_request, call) => {
    clock.jump(100);
    pending.push(call);
  };
  const budget = new MemoryBudget({ limitBytes: 32 * MIB });
  const waiting = { unary: new Map([[WAIT, slow]]), streams: new Map() };
  const [near] = duplexPair();
  grpcServer({ table: waiting, budget }).accept(near);
  near.push(opening);
  await turn();
  const chunks = Array.from({ length: 100 }, (_, index) => {
    const chunk = Buffer.concat([
      callOf(2 * index + 1, WAIT),
      frame(0xee, 0, 0, Buffer.alloc(16_000)),
    ]);
    near.push(chunk);
    return new WeakRef(chunk.buffer);
  });
  assert.ok(near.isPaused());
  assert.ok(budget.bytes > MIB && budget.bytes < 1.1 * MIB, String(budget.bytes));
  near.destroy();
  await until('the input is released', async () => {
    await turn();
    heapBytes();
    return chunks[50]!.deref() === undefined;
  });
  assert.ok(pending.length < 50);
});
