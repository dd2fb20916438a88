import assert from 'node:assert/strict';
import { test } from 'node:test';
import { deflateSync, gzipSync } from 'node:zlib';
import { ErrorCode } from '../../../src/http2/frames.js';
import { Status } from '../../../src/rpc/status.js';
import { stopTime } from '../../support/manual-clock.js';
import { until } from '../../support/until.js';
import { MAX_REQUEST_BYTES } from '../api/server.js';
import {
  ACK,
  callOf,
  CONTINUATION,
  DATA,
  END_HEADERS,
  END_STREAM,
  field,
  frame,
  HEADERS,
  headersOf,
  message,
  openCall,
  opening,
  PADDED,
  PING,
  PRIORITIZED,
  PRIORITY,
  type RawClient,
  RST_STREAM,
  setting,
  SETTINGS,
  text,
  uint32,
} from './raw-client.js';
import { ECHO, serveTest, STREAM, WAIT } from './served.js';

const { dial, seen } = await serveTest();
const limit = MAX_REQUEST_BYTES + 512 * 1024;

async function connected(): Promise<RawClient> {
  const client = await dial();
  client.send(opening);
  return client;
}

/** DATA frames that carry `bytes`, the last of them with END_STREAM. */
function dataFrames(stream: number, bytes: Buffer, size: number): Buffer[] {
  const frames: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += size) {
    const flags = at + size >= bytes.length ? END_STREAM : 0;
    frames.push(frame(DATA, flags, stream, bytes.subarray(at, at + size)));
  }
  return frames;
}

const bodyOf = (body: Buffer): string => body.subarray(5).toString('latin1');

test('the server sends its SETTINGS first and acknowledges the SETTINGS of the client', async () => {
  const client = await connected();
  await client.until(() =>
    client.frames.some(({ type, flags }) => type === SETTINGS && flags === ACK),
  );
  assert.deepEqual([client.frames[0]?.type, client.frames[0]?.flags], [SETTINGS, 0]);
});

test('acknowledges a ping with the same payload', async () => {
  const client = await connected();
  client.send(frame(PING, 0, 0, Buffer.from('are you?')));
  await client.until(() => client.frames.some(({ type }) => type === PING));
  const pong = client.frames.find(({ type }) => type === PING);
  assert.deepEqual([pong?.flags, pong?.payload.toString()], [ACK, 'are you?']);
});

test('a reply consists of headers, a message and trailers with the status', async () => {
  const client = await connected();
  client.send(callOf(1, ECHO, 'hello'));
  assert.deepEqual(await client.outcome(1), {
    http: '200',
    status: 0,
    message: '',
    body: message('hello'),
    reset: null,
  });
  const [head, , trailers] = client.of(1);
  assert.deepEqual(
    [...(head?.headers ?? [])],
    [
      [':status', '200'],
      ['content-type', 'application/grpc'],
      ['grpc-accept-encoding', 'identity,deflate,gzip'],
    ],
  );
  assert.deepEqual([...(trailers?.headers ?? [])], [['grpc-status', '0']]);
});

test('from the second reply on, headers take three bytes and trailers one', async () => {
  const client = await connected();
  client.send(callOf(1, ECHO), callOf(3, ECHO), callOf(5, '/no/Such'), callOf(7, ECHO));
  await client.outcome(7);
  for (const stream of [3, 7]) {
    assert.deepEqual(
      client.of(stream, HEADERS).map(({ payload }) => payload.length),
      [3, 1],
    );
    assert.equal((await client.outcome(stream)).status, 0);
  }
});

test('a client may set the size of its header table to zero and change it later', async () => {
  const client = await dial();
  const tableOf = (bytes: number) => frame(SETTINGS, 0, 0, setting(1, bytes));
  client.send(opening, tableOf(0), callOf(1, ECHO), callOf(3, ECHO));
  client.send(
    tableOf(4096),
    callOf(5, ECHO),
    callOf(7, ECHO),
    tableOf(100),
    callOf(9, ECHO),
    tableOf(200),
  );
  client.send(callOf(11, ECHO), callOf(13, ECHO));
  for (const stream of [1, 3, 5, 7, 9, 11, 13]) {
    const { http, status } = await client.outcome(stream);
    assert.deepEqual([http, status], ['200', 0], `stream ${stream}`);
  }
  // The first block after a change begins with two table size updates. The first one empties the
  // table.
  assert.deepEqual([...(client.of(1, HEADERS)[0]?.payload.subarray(0, 2) ?? [])], [0x20, 0x20]);
  assert.deepEqual(
    [...(client.of(5, HEADERS)[0]?.payload.subarray(0, 4) ?? [])],
    [0x20, 0x3f, 0xe1, 0x1f],
  );
});

test('accepts padding, priorities and CONTINUATION frames', async () => {
  const client = await connected();
  const headers = headersOf(ECHO);
  const priority = Buffer.from([0, 0, 0, 0, 15]);
  const head = Buffer.concat([Buffer.from([3]), priority, headers.subarray(0, 9), Buffer.alloc(3)]);
  client.send(
    frame(PRIORITY, 0, 9, priority),
    frame(HEADERS, PADDED | PRIORITIZED, 1, head),
    frame(CONTINUATION, 0, 1),
    frame(CONTINUATION, END_HEADERS, 1, headers.subarray(9)),
    frame(DATA, PADDED, 1, Buffer.from([4, ...message('ab').subarray(0, 6), 0, 0, 0, 0])),
    frame(DATA, PADDED | END_STREAM, 1, Buffer.from([0, ...message('ab').subarray(6)])),
  );
  assert.equal(bodyOf((await client.outcome(1)).body), 'ab');
});

test('ignores frames of unknown types', async () => {
  const client = await connected();
  client.send(openCall(1, ECHO), frame(0xaa, 0xff, 1, Buffer.from('?')), frame(0xbb, 0, 0));
  client.send(frame(DATA, END_STREAM, 1, message('x')));
  assert.equal(bodyOf((await client.outcome(1)).body), 'x');
});

test('joins messages, however they are split into frames, and accepts END_STREAM in a frame of its own', async () => {
  const client = await connected();
  const content = message('0123456789'.repeat(30));
  let stream = 1;
  for (const size of [1, 2, 4, 5, 6, 7, 100, 304]) {
    client.send(openCall(stream, ECHO), ...dataFrames(stream, content, size));
    assert.ok((await client.outcome(stream)).body.equals(content), `${size} bytes at a time`);
    stream += 2;
  }
  client.send(
    openCall(stream, ECHO),
    frame(DATA, 0, stream, content),
    frame(DATA, END_STREAM, stream),
  );
  assert.ok((await client.outcome(stream)).body.equals(content));
  stream += 2;
  client.send(openCall(stream, ECHO), frame(DATA, 0, stream, content));
  client.send(frame(HEADERS, END_HEADERS | END_STREAM, stream, field('trailer', 'x')));
  assert.ok((await client.outcome(stream)).body.equals(content));
});

test('accepts a request of the maximum size', async () => {
  const client = await connected();
  client.send(openCall(1, ECHO), frame(SETTINGS, 0, 0, setting(4, 2 ** 31 - 1)));
  client.send(frame(8, 0, 0, uint32(2 ** 30)));
  const content = message(Buffer.alloc(limit, 'x'));
  client.send(...dataFrames(1, content, 16_384));
  const { status, body } = await client.outcome(1);
  assert.equal(status, 0);
  assert.ok(body.equals(content));
});

/** A call whose DATA are these bytes. */
const withData = (bytes: Buffer, ...headers: [string, string][]): Buffer =>
  Buffer.concat([openCall(1, ECHO, ...headers), ...dataFrames(1, bytes, 16_384)]);
const compressed = (bytes: Buffer | string, encoding: string) =>
  withData(message(bytes, 1), ['grpc-encoding', encoding]);
const { INTERNAL, RESOURCE_EXHAUSTED, UNIMPLEMENTED } = Status;

const failures: [string, Buffer, number, string | RegExp][] = [
  [
    'an unknown method',
    callOf(1, '/test.T/Fly'),
    UNIMPLEMENTED,
    'unknown method Fly for service test.T',
  ],
  ['an unknown service', callOf(1, '/no.Such/Fly'), UNIMPLEMENTED, 'unknown service no.Such'],
  ['a malformed path', callOf(1, '/x'), UNIMPLEMENTED, 'malformed method name: "/x"'],
  [
    'no message',
    frame(HEADERS, END_HEADERS | END_STREAM, 1, headersOf(ECHO)),
    UNIMPLEMENTED,
    /needs one request/,
  ],
  [
    'two messages',
    withData(Buffer.concat([message('a'), message('b')])),
    UNIMPLEMENTED,
    /accepts only one request/,
  ],
  [
    'an incomplete message',
    withData(message('abc').subarray(0, 6)),
    INTERNAL,
    /middle of a message/,
  ],
  ['an incomplete message prefix', withData(Buffer.alloc(3)), INTERNAL, /middle of a message/],
  [
    'a message length above the limit',
    Buffer.concat([openCall(1, ECHO), frame(DATA, 0, 1, Buffer.from([0, 0xff, 0xff, 0xff, 0xff]))]),
    RESOURCE_EXHAUSTED,
    `grpc: received message larger than max (4294967295 vs. ${limit})`,
  ],
  [
    'a message above the limit after decompression',
    compressed(gzipSync(Buffer.alloc(limit + 1)), 'gzip'),
    RESOURCE_EXHAUSTED,
    `grpc: received message after decompression larger than max (${limit})`,
  ],
  [
    'a compressed message without an encoding',
    withData(message('a', 1)),
    INTERNAL,
    /compressed flag set/,
  ],
  [
    'an unknown encoding',
    compressed('a', 'snappy'),
    UNIMPLEMENTED,
    /not installed for grpc-encoding "snappy"/,
  ],
  [
    'a message that cannot be decompressed',
    compressed('a', 'gzip'),
    INTERNAL,
    /failed to decompress/,
  ],
  [
    'an invalid compressed flag',
    withData(message('a', 2)),
    INTERNAL,
    /unexpected payload format 2/,
  ],
  [
    'a malformed timeout',
    callOf(1, ECHO, '', ['grpc-timeout', '5 minutes']),
    INTERNAL,
    /grpc-timeout/,
  ],
  [
    'a timeout of nine digits',
    callOf(1, ECHO, '', ['grpc-timeout', '123456789m']),
    INTERNAL,
    /grpc-timeout/,
  ],
];
for (const [name, said, code, expected] of failures) {
  test(`${name} fails with status ${code}, and the connection stays open`, async () => {
    const client = await connected();
    const before = seen.requests.length;
    client.send(said, callOf(3, ECHO, 'next'));
    const { http, status, message: told, body } = await client.outcome(1);
    assert.deepEqual([http, status, body.length], ['200', code, 0]);
    if (typeof expected === 'string') assert.equal(told, expected);
    else assert.match(told, expected);
    assert.equal(bodyOf((await client.outcome(3)).body), 'next');
    assert.equal(seen.requests.length, before + 1);
  });
}

test('accepts further frames of a call that was rejected early', async () => {
  const client = await connected();
  client.send(
    openCall(1, '/no/Such'),
    frame(DATA, 0, 1, Buffer.alloc(16_000)),
    frame(DATA, END_STREAM, 1),
  );
  client.send(
    openCall(3, '/no/Such'),
    frame(DATA, 0, 3),
    frame(HEADERS, END_HEADERS | END_STREAM, 3, field('a', 'b')),
  );
  client.send(frame(RST_STREAM, 0, 1, uint32(8)), frame(8, 0, 3, uint32(8)), callOf(5, ECHO, 'x'));
  assert.equal(bodyOf((await client.outcome(5)).body), 'x');
  const resets = client.of(1, RST_STREAM).map(({ payload }) => payload.readUInt32BE(0));
  assert.deepEqual(resets, [ErrorCode.NO_ERROR, ErrorCode.STREAM_CLOSED, ErrorCode.STREAM_CLOSED]);
});

test('answers requests that are not gRPC with an HTTP status', async () => {
  const client = await connected();
  const [GET, POST] = [0x82, 0x83];
  for (const [stream, method, type, status] of [
    [1, GET, 'text/html', '415'],
    [3, GET, 'application/grpc+proto', '405'],
    [5, POST, 'application/grpc-web', '415'],
  ] as const) {
    const block = Buffer.from([method, 0x86, 0x04, ...text(ECHO), ...field('content-type', type)]);
    client.send(
      frame(HEADERS, END_HEADERS, stream, block),
      frame(DATA, END_STREAM, stream, message('')),
    );
    assert.equal((await client.outcome(stream)).http, status);
  }
});

test('accepts any :authority: etcdctl sends a URL, other clients the path of a socket', async () => {
  const client = await connected();
  for (const [index, authority] of [
    'http://a:2379',
    '#initially=[http://a;http://b]',
    '/run/etcd.sock',
  ].entries()) {
    const named = Buffer.concat([Buffer.from([0x41]), text(authority), headersOf(ECHO)]);
    client.send(frame(HEADERS, END_HEADERS, 2 * index + 1, named));
    client.send(frame(DATA, END_STREAM, 2 * index + 1, message('')));
    assert.equal((await client.outcome(2 * index + 1)).status, 0, authority);
  }
});

test('decompresses messages and keeps their order among uncompressed ones', async () => {
  const client = await connected();
  const content = 'again '.repeat(1_000);
  const gzip: [string, string] = ['grpc-encoding', 'gzip'];
  client.send(openCall(1, ECHO, gzip), frame(DATA, END_STREAM, 1, message(gzipSync(content), 1)));
  client.send(
    openCall(3, ECHO, ['grpc-encoding', 'deflate']),
    frame(DATA, END_STREAM, 3, message(deflateSync(content), 1)),
  );
  client.send(callOf(5, ECHO, 'plain', gzip));
  for (const stream of [1, 3]) assert.equal(bodyOf((await client.outcome(stream)).body), content);
  assert.equal(bodyOf((await client.outcome(5)).body), 'plain');
  const { dial: dialOwn, seen: own } = await serveTest();
  const other = await dialOwn();
  const parts = [
    message('1'),
    message(gzipSync('2'), 1),
    message('3'),
    message(gzipSync('4'), 1),
    message('5'),
  ];
  other.send(opening, openCall(1, STREAM, gzip), frame(DATA, END_STREAM, 1, Buffer.concat(parts)));
  other.send(callOf(3, ECHO));
  await other.outcome(3);
  assert.deepEqual(own.requests.filter((request) => request.length > 0).map(String), [
    '1',
    '2',
    '3',
    '4',
    '5',
  ]);
  assert.deepEqual(own.events, ['message', 'message', 'message', 'message', 'message', 'end']);
});

test('the handler can read the metadata of a call', async () => {
  const client = await connected();
  client.send(
    callOf(
      1,
      ECHO,
      '',
      ['token', 'one'],
      ['token', 'two'],
      ['raw-bin', Buffer.from('bytes').toString('base64')],
      ['empty', ''],
    ),
  );
  await client.outcome(1);
  const context = seen.contexts.at(-1);
  assert.deepEqual(
    ['token', 'raw-bin', 'empty', 'missing', ':path'].map((key) => context?.metadata(key)),
    ['one', 'bytes', '', undefined, undefined],
  );
});

test('percent-encodes status texts, and truncates long ones between two characters', async () => {
  const { dial: dialOwn, seen: own } = await serveTest();
  const client = await dialOwn();
  client.send(opening, callOf(1, WAIT), callOf(3, WAIT));
  await until('both calls are open', () => own.replies.length === 2);
  own.replies[0]?.({ code: Status.UNKNOWN, message: '€'.repeat(4_000) });
  own.replies[1]?.({ code: Status.UNKNOWN, message: '100 % sûr\r\n"~"' });
  assert.equal(decodeURIComponent((await client.outcome(1)).message), '€'.repeat(1_333));
  assert.equal((await client.outcome(3)).message, '100 %25 s%C3%BBr%0D%0A"~"');
  assert.ok(client.frames.every(({ payload }) => payload.length <= 16_384));
});

test('accepts all units of grpc-timeout', async () => {
  const client = await connected();
  const timeouts: [string, number][] = [
    ['2H', 7_200_000],
    ['3M', 180_000],
    ['99S', 99_000],
    ['99999999m', 99_999_999],
    ['99999999u', 99_999.999],
  ];
  let stream = 1;
  for (const [given, expected] of timeouts) {
    client.send(callOf(stream, ECHO, '', ['grpc-timeout', given]));
    await client.outcome(stream);
    const remaining = seen.contexts.at(-1)?.remainingMs ?? NaN;
    assert.ok(remaining <= expected && remaining > expected - 60_000, `${given}: ${remaining}`);
    stream += 2;
  }
  client.send(callOf(stream, ECHO));
  await client.outcome(stream);
  assert.equal(seen.contexts.at(-1)?.remainingMs, Infinity);
});

test('a call whose deadline passes ends with DEADLINE_EXCEEDED, and its handler is notified', async (t) => {
  const { dial: dialOwn, seen: own } = await serveTest();
  const client = await dialOwn();
  const clock = stopTime(t);
  // The first call has no request message.
  client.send(opening, openCall(1, WAIT, ['grpc-timeout', '1n']));
  client.send(
    callOf(3, WAIT, '', ['grpc-timeout', '50m']),
    openCall(5, STREAM, ['grpc-timeout', '60m']),
  );
  await until('the calls have arrived', () => own.streams.length === 1);
  assert.deepEqual(own.events, ['call']);
  clock.jump(61);
  for (const stream of [1, 3, 5]) {
    const { status, message: told } = await client.outcome(stream);
    assert.deepEqual([status, told], [Status.DEADLINE_EXCEEDED, 'context deadline exceeded']);
  }
  assert.deepEqual(own.events, ['call', 'cancel', 'cancel']);
  own.replies[0]?.(null, Buffer.from('too late'));
  client.send(callOf(7, ECHO));
  assert.equal((await client.outcome(7)).status, 0);
  assert.equal((await client.outcome(3)).body.length, 0);
});

test('notifies the handler once when a call is reset or its connection is lost', async () => {
  const { dial: dialOwn, seen: own } = await serveTest();
  const client = await dialOwn();
  client.send(opening, callOf(1, WAIT), openCall(3, STREAM), callOf(5, WAIT), openCall(7, STREAM));
  client.send(
    frame(RST_STREAM, 0, 1, uint32(8)),
    frame(RST_STREAM, 0, 3, uint32(8)),
    callOf(9, ECHO),
  );
  await client.outcome(9);
  assert.deepEqual(own.events, ['call', 'call', 'cancel', 'cancel']);
  own.replies[0]?.(null, Buffer.alloc(0));
  own.streams[0]?.send(Buffer.alloc(10));
  own.streams[0]?.end(null);
  client.socket.destroy();
  await until('the other calls are cancelled', () => own.events.length === 6);
  assert.deepEqual(own.events.slice(4), ['cancel', 'cancel']);
});

test('an exception in a handler ends only its own call', async () => {
  const throws = () => {
    throw new Error('out of ink');
  };
  const table = {
    unary: new Map([['/t/U', throws]]),
    streams: new Map([
      ['/t/Open', throws],
      ['/t/Later', () => ({ onMessage: throws, onEnd: throws, onCancel: throws })],
    ]),
  };
  const { dial: dialOwn } = await serveTest({ table });
  const client = await dialOwn();
  client.send(
    opening,
    callOf(1, '/t/U'),
    openCall(3, '/t/Open'),
    openCall(5, '/t/Later'),
    openCall(7, '/t/Later'),
  );
  client.send(frame(DATA, 0, 5, message('x')), frame(DATA, END_STREAM, 7), openCall(9, '/t/Later'));
  client.send(frame(RST_STREAM, 0, 9, uint32(8)));
  for (const stream of [1, 3, 5, 7]) {
    assert.equal((await client.outcome(stream)).status, Status.UNKNOWN);
  }
});
