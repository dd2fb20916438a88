import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { ErrorCode, Setting } from '../../../src/http2/frames.js';
import { PeerConnection } from '../../../src/transport/connection.js';
import { describeCluster } from '../../../src/transport/join.js';
import { until } from '../../support/until.js';
import {
  DATA,
  END_HEADERS,
  END_STREAM,
  field,
  frame,
  GOAWAY,
  HEADERS,
  message,
  RST_STREAM,
  setting,
  SETTINGS,
  uint32,
} from '../http2/raw-client.js';
import { OK_HEADERS, rawServer, trailers } from './raw-server.js';

/** No test waits for it. */
const LONG_MS = 3_600_000;

async function openStream(t: TestContext) {
  const { url, sockets, accept } = await rawServer(t);
  const connection = await PeerConnection.open(url, {}, t.signal);
  const received: string[] = [];
  connection.stream('/test/Stream', (bytes) => received.push(String(bytes))).send(Buffer.of(1));
  return { ended: connection.ended, received, sockets, server: await accept() };
}

const goAway = (lastStreamId: number, code: number): Buffer =>
  frame(GOAWAY, 0, 0, Buffer.concat([uint32(lastStreamId), uint32(code), Buffer.from('bye')]));

const ENDINGS: readonly (readonly [what: string, frames: Buffer[], expected: RegExp])[] = [
  ['refuses the stream', [frame(RST_STREAM, 0, 1, uint32(ErrorCode.REFUSED_STREAM))], /refused/],
  ['resets the stream', [frame(RST_STREAM, 0, 1, uint32(ErrorCode.INTERNAL_ERROR))], /code 2/],
  ['goes away before the stream', [goAway(0, ErrorCode.NO_ERROR)], /^bye$/],
  ['goes away after the stream', [goAway(1, ErrorCode.NO_ERROR)], /^bye$/],
  ['goes away with an error', [goAway(1, ErrorCode.ENHANCE_YOUR_CALM)], /^bye$/],
  ['ends the stream without an error', [OK_HEADERS, trailers(0, 'done')], /^done$/],
  ['ends the stream without a status', [OK_HEADERS, frame(DATA, END_STREAM, 1)], /status/],
  [
    'is a web server',
    [frame(HEADERS, END_HEADERS | END_STREAM, 1, field(':status', '404'))],
    /404/,
  ],
  [
    'announces a huge reply',
    [OK_HEADERS, frame(DATA, 0, 1, Buffer.of(0, 255, 0, 0, 0))],
    /4278190080/,
  ],
];
for (const [what, frames, expected] of ENDINGS) {
  test(`closes the connection, and repeats nothing, if the peer ${what}`, async (t) => {
    const { ended, sockets, server } = await openStream(t);
    server.send(...frames);
    assert.match((await ended).message, expected);
    await until('the connection is closed', () => server.isClosed);
    const calls = server.frames.filter(({ type }) => type === HEADERS);
    assert.deepEqual([sockets.length, calls.length], [1, 1]);
  });
}

for (const [what, ending, reason] of [
  ['an error status', [trailers(7, 'refused')], 'refused'],
  ['the end of the connection', [], 'the server closed the connection'],
] as const) {
  test(`delivers the messages that arrive together with ${what}`, async (t) => {
    const { ended, received, server } = await openStream(t);
    const texts = ['a', 'b', 'c'];
    server.send(OK_HEADERS, ...texts.map((text) => frame(DATA, 0, 1, message(text))), ...ending);
    server.socket.end();
    assert.equal((await ended).message, reason);
    assert.deepEqual(received, texts);
  });
}

test('the default flow control window does not limit the stream', async (t) => {
  const { server } = await openStream(t);
  const large = setting(Setting.INITIAL_WINDOW_SIZE, 16 << 20);
  assert.ok(server.of(0, SETTINGS).some(({ payload }) => payload.includes(large)));
});

test('a single call ends at its timeout', async (t) => {
  const { url } = await rawServer(t);
  await assert.rejects(describeCluster({ url, timeoutMs: 20 }), /no response in time/);
});

test('a single call ends with its signal, and closes its connection', async (t) => {
  const { url, accept } = await rawServer(t);
  const stop = new AbortController();
  const call = () => describeCluster({ url, timeoutMs: LONG_MS, signal: stop.signal });
  const open = call();
  const server = await accept();
  stop.abort();
  await assert.rejects(open, /closed by this member/);
  await assert.rejects(call(), /closed by this member/);
  await until('the connection is closed', () => server.isClosed);
});
