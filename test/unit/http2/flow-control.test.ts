import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { UnaryHandler } from '../../../src/rpc/handlers.js';
import { until } from '../../support/until.js';
import {
  callOf,
  DATA,
  END_STREAM,
  frame,
  message,
  openCall,
  opening,
  type RawClient,
  RST_STREAM,
  setting,
  SETTINGS,
  uint32,
  WINDOW_UPDATE,
} from './raw-client.js';
import { ECHO, serveTest, STREAM } from './served.js';

const LARGE = '/t/Large';
const LARGE_BYTES = 300_000;
const large = Buffer.alloc(LARGE_BYTES, 'l');
const replyLarge: UnaryHandler = (_request, _context, reply) => reply(null, large);
const { dial, seen } = await serveTest();
const { dial: dialLarge } = await serveTest({
  table: { unary: new Map([[LARGE, replyLarge]]), streams: new Map() },
});

const received = (client: RawClient, stream: number) =>
  client.of(stream, DATA).reduce((sum, { payload }) => sum + payload.length, 0);

test('a reply stops when the stream window is used up and continues when it grows', async () => {
  const client = await dialLarge();
  client.send(opening, callOf(1, LARGE));
  await client.until(() => received(client, 1) === 65_535);
  client.send(frame(WINDOW_UPDATE, 0, 0, uint32(2 ** 30)), frame(WINDOW_UPDATE, 0, 1, uint32(1)));
  await client.until(() => received(client, 1) === 65_536);
  client.send(frame(WINDOW_UPDATE, 0, 1, uint32(2 ** 30)));
  const { status, body } = await client.outcome(1);
  assert.equal(status, 0);
  assert.ok(body.equals(message(large)));
  assert.ok(client.of(1, DATA).every(({ payload }) => payload.length <= 16_384));
});

test('all streams share the connection window', async () => {
  const client = await dialLarge();
  client.send(
    opening,
    frame(SETTINGS, 0, 0, setting(4, 2 ** 30)),
    callOf(1, LARGE),
    callOf(3, LARGE),
  );
  await client.until(() => received(client, 1) + received(client, 3) === 65_535);
  assert.equal(received(client, 3), 0);
  client.send(frame(WINDOW_UPDATE, 0, 0, uint32(200_000)));
  await client.until(() => received(client, 1) + received(client, 3) === 265_535);
  assert.ok(received(client, 3) > 60_000, 'one of them takes it all');
  // Frames other than DATA are not subject to flow control.
  client.send(callOf(5, '/no/Such'));
  assert.equal((await client.outcome(5)).status, 12);
  client.send(frame(WINDOW_UPDATE, 0, 0, uint32(2 ** 30)));
  for (const stream of [1, 3]) {
    assert.ok((await client.outcome(stream)).body.equals(message(large)));
  }
});

test('a large reply does not take a whole update of the default connection window', async () => {
  const client = await dialLarge();
  const settings = frame(SETTINGS, 0, 0, setting(4, 2 ** 30));
  client.send(opening, settings, callOf(1, LARGE), callOf(3, LARGE), callOf(5, '/no/Such'));
  await client.outcome(5);
  client.send(frame(WINDOW_UPDATE, 0, 0, uint32(32_768)));
  await client.until(() => received(client, 1) + received(client, 3) === 65_535 + 32_768);
  assert.ok(received(client, 3) > 0);
});

test('SETTINGS_INITIAL_WINDOW_SIZE changes the windows of open streams, even below zero', async () => {
  const client = await dialLarge();
  client.send(opening, frame(WINDOW_UPDATE, 0, 0, uint32(2 ** 30)), callOf(1, LARGE));
  await client.until(() => received(client, 1) === 65_535);
  // The window shrinks from 0 to -65,535. An update of 65,535 only brings it back to 0, and one
  // more permits one byte.
  client.send(
    frame(SETTINGS, 0, 0, setting(4, 0)),
    frame(WINDOW_UPDATE, 0, 1, uint32(65_535)),
    callOf(3, '/no/Such'),
  );
  await client.outcome(3);
  assert.equal(received(client, 1), 65_535);
  client.send(frame(WINDOW_UPDATE, 0, 1, uint32(1)));
  await client.until(() => received(client, 1) === 65_536);
  client.send(frame(SETTINGS, 0, 0, setting(4, 2 ** 20)));
  assert.equal((await client.outcome(1)).status, 0);
});

test('if a SETTINGS frame contains a setting several times, the last value counts', async () => {
  const client = await dialLarge();
  const settings = [2 ** 31 - 1, 0, 70_000].map((size) => setting(4, size));
  client.send(
    opening,
    frame(WINDOW_UPDATE, 0, 0, uint32(2 ** 30)),
    callOf(1, LARGE),
    frame(WINDOW_UPDATE, 0, 1, uint32(1)),
  );
  client.send(frame(SETTINGS, 0, 0, Buffer.concat(settings)));
  await client.until(() => received(client, 1) === 70_001);
});

test('with an initial window of zero, small replies wait too', async () => {
  const client = await dial();
  client.send(
    opening,
    frame(SETTINGS, 0, 0, setting(4, 0)),
    callOf(1, ECHO, 'x'),
    callOf(3, '/no/Such'),
  );
  await client.outcome(3);
  assert.equal(client.of(1).length, 0);
  client.send(frame(WINDOW_UPDATE, 0, 1, uint32(3)));
  await client.until(() => received(client, 1) === 3);
  client.send(frame(WINDOW_UPDATE, 0, 1, uint32(3)));
  assert.equal((await client.outcome(1)).body.subarray(5).toString(), 'x');
});

test('discards the rest of a reply when the client resets the call', async () => {
  const client = await dialLarge();
  client.send(opening, callOf(1, LARGE));
  await client.until(() => received(client, 1) === 65_535);
  client.send(
    frame(RST_STREAM, 0, 1, uint32(8)),
    frame(WINDOW_UPDATE, 0, 0, uint32(2 ** 30)),
    callOf(3, '/no/Such'),
  );
  await client.outcome(3);
  assert.equal(received(client, 1), 65_535);
});

test('send returns false when the client is slow, and onDrain follows when it has caught up', async () => {
  const client = await dial();
  client.send(opening, openCall(1, STREAM));
  await until('the stream is open', () => seen.streams.length > 0);
  const stream = seen.streams.at(-1);
  let drains = 0;
  stream?.onDrain(() => drains++);
  let sent = 0;
  while (stream?.send(Buffer.alloc(64 * 1024))) sent++;
  assert.ok(sent > 10 && sent < 20, String(sent));
  client.send(
    frame(WINDOW_UPDATE, 0, 0, uint32(2 ** 30)),
    frame(WINDOW_UPDATE, 0, 1, uint32(300_000)),
  );
  await client.until(() => received(client, 1) === 365_535);
  assert.equal(drains, 0);
  client.send(frame(WINDOW_UPDATE, 0, 1, uint32(300_000)));
  await client.until(() => received(client, 1) === 665_535);
  assert.equal(drains, 1);
  stream?.end({ code: 14, message: 'gone' });
  client.send(frame(WINDOW_UPDATE, 0, 1, uint32(2 ** 30)));
  const { status, body } = await client.outcome(1);
  assert.deepEqual([status, body.length], [14, (sent + 1) * (64 * 1024 + 5)]);
});

test('sends window updates for as much data as it has received', async () => {
  const client = await dial();
  client.send(opening, openCall(1, STREAM));
  for (let i = 0; i < 100; i++) client.send(frame(DATA, 0, 1, message(Buffer.alloc(16_379))));
  client.send(frame(DATA, END_STREAM, 1), callOf(3, ECHO));
  await client.outcome(3);
  const given = (stream: number) =>
    client.of(stream, WINDOW_UPDATE).reduce((sum, { payload }) => sum + payload.readUInt32BE(0), 0);
  assert.ok(given(1) >= 100 * 16_384 - 256 * 1024, String(given(1)));
  assert.ok(given(0) >= 100 * 16_384 - 1024 * 1024);
});
