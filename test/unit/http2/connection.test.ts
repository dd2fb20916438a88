import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SERVER_STOPPED } from '../../../src/api/errors.js';
import { ErrorCode } from '../../../src/http2/frames.js';
import { mergeTables } from '../../../src/rpc/handlers.js';
import { stopTime } from '../../support/manual-clock.js';
import { until } from '../../support/until.js';
import {
  ACK,
  callOf,
  DATA,
  duplexPair,
  END_STREAM,
  frame,
  GOAWAY,
  HEADERS,
  openCall,
  opening,
  PING,
  PREFACE,
  RawClient,
  RST_STREAM,
  uint32,
} from './raw-client.js';
import { ECHO, grpcServer, serveTest, STREAM, testTable, WAIT } from './served.js';

const HELD = '/t/Held';

test('a draining connection refuses new calls, completes open ones and closes', async () => {
  const replies: (() => void)[] = [];
  const held = new Map([
    [
      HELD,
      (_: Buffer, __: unknown, reply: (failure: null, bytes: Buffer) => void) =>
        void replies.push(() => reply(null, Buffer.from('done'))),
    ],
  ]);
  const { table } = testTable();
  const { dial, server } = await serveTest({
    table: mergeTables(table, { unary: held, streams: new Map() }),
  });
  const client = await dial();
  client.send(opening, callOf(1, HELD), openCall(3, STREAM), callOf(5, WAIT), openCall(7, HELD));
  await until('the first call has begun', () => replies.length === 1);
  // The server may need several turns for these frames. It answers the ping after all of them.
  client.send(frame(PING, 0, 0, Buffer.alloc(8)));
  await client.until(() => client.frames.some(({ type }) => type === PING));
  const closed = server.close(60_000);
  for (const stream of [3, 5]) {
    const { status, message } = await client.outcome(stream);
    assert.deepEqual([status, message], [14, 'etcdserver: server stopped']);
  }
  await client.until(() => client.of(0, GOAWAY).length === 2);
  const goAway = client.of(0, GOAWAY).at(-1);
  assert.deepEqual(
    [goAway?.payload.readUInt32BE(0), goAway?.payload.readUInt32BE(4)],
    [7, ErrorCode.NO_ERROR],
  );
  client.send(callOf(9, HELD));
  assert.equal((await client.outcome(9)).reset, ErrorCode.REFUSED_STREAM);
  // The request of this call was incomplete when the server began to drain.
  client.send(frame(DATA, END_STREAM, 7, Buffer.alloc(5)));
  await until('the last call has begun', () => replies.length === 2);
  for (const reply of replies) reply();
  for (const stream of [1, 7]) {
    assert.equal((await client.outcome(stream)).body.subarray(5).toString(), 'done');
  }
  assert.equal(await client.goAway(), ErrorCode.NO_ERROR);
  await closed;
});

test('draining closes a connection without open calls after a round trip, and a new one too', async () => {
  const { dial, server } = await serveTest();
  const clients = [await dial(), await dial(), await dial()];
  clients[0]?.send(PREFACE);
  clients[1]?.send(opening);
  clients[2]?.send(opening, callOf(1, ECHO));
  for (const client of clients) await client.until(() => client.frames.length > 0);
  await clients[2]?.outcome(1);
  const closed = server.close(60_000);
  clients[0]?.send(opening.subarray(PREFACE.length));
  await closed;
  for (const client of clients) assert.equal(await client.goAway(), ErrorCode.NO_ERROR);

  const drained = grpcServer({ table: mergeTables() });
  await drained.drain(SERVER_STOPPED);
  const [near, far] = duplexPair();
  drained.accept(near);
  const late = new RawClient(far);
  late.send(opening);
  assert.equal(await late.goAway(), ErrorCode.NO_ERROR);
});

test('draining serves a client that has not seen the GOAWAY, but does not wait forever', async (t) => {
  const server = grpcServer({ table: testTable().table });
  const [near, far] = duplexPair();
  const connection = server.accept(near);
  const client = new RawClient(far);
  client.confirmsGoAway = false;
  client.send(opening);
  connection.drain(SERVER_STOPPED);
  client.send(frame(PING, ACK, 0, Buffer.alloc(8)), openCall(1, STREAM), callOf(3, ECHO));
  assert.equal((await client.outcome(3)).status, 0);
  const now = performance.now.bind(performance);
  t.mock.method(performance, 'now', () => now() + 5_000);
  assert.equal((await client.outcome(1)).message, SERVER_STOPPED.message);
  assert.equal(await client.goAway(), ErrorCode.NO_ERROR);
  const lastIds = client.of(0, GOAWAY).map(({ payload }) => payload.readUInt32BE(0));
  assert.deepEqual(lastIds, [2 ** 31 - 1, 3]);
  far.destroy();
});

test('a client may reset calls that have just ended by their deadline', async () => {
  const { dial } = await serveTest();
  const client = await dial();
  const streams = Array.from({ length: 1_000 }, (_, index) => 2 * index + 1);
  client.send(
    opening,
    ...streams.map((stream) => openCall(stream, STREAM, ['grpc-timeout', '1m'])),
  );
  await client.until(
    () => client.frames.filter(({ type }) => type === HEADERS).length === streams.length,
  );
  // Some clients half-close the stream first, since they have not received the status yet.
  const reset = (stream: number) => [
    frame(DATA, END_STREAM, stream),
    frame(RST_STREAM, 0, stream, uint32(8)),
  ];
  client.send(...streams.flatMap(reset), callOf(2_001, ECHO));
  assert.equal((await client.outcome(2_001)).status, 0);
});

test('pings idle clients and disconnects one that does not answer', async (t) => {
  const { dial } = await serveTest({ keepaliveIntervalMs: 60_000, keepaliveTimeoutMs: 20_000 });
  const [alive, dead] = [await dial(), await dial()];
  for (const client of [alive, dead]) client.send(opening, callOf(1, ECHO));
  for (const client of [alive, dead]) await client.outcome(1);
  const clock = stopTime(t);
  clock.jump(61_000);
  for (const client of [alive, dead]) await client.until(() => client.of(0, PING).length === 1);
  alive.send(frame(PING, ACK, 0, Buffer.alloc(8)), callOf(3, ECHO));
  await alive.outcome(3);
  clock.jump(21_000);
  await until('the silent client is disconnected', () => dead.isClosed);
  alive.send(callOf(5, ECHO));
  assert.equal((await alive.outcome(5)).status, 0);
});

test('works over any duplex stream, and does not reuse memory that the stream still holds', async () => {
  const { table } = testTable();
  const server = grpcServer({ table });
  const [near, far] = duplexPair();
  server.accept(near);
  const client = new RawClient(far);
  client.send(opening);
  for (let i = 0; i < 200; i++) {
    client.send(callOf(2 * i + 1, ECHO, `message ${i}`));
    if (i % 10 === 0) await client.outcome(2 * i + 1);
  }
  for (let i = 0; i < 200; i++) {
    assert.equal((await client.outcome(2 * i + 1)).body.subarray(5).toString(), `message ${i}`);
  }
  far.end();
  await server.drain(SERVER_STOPPED);
});
