import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import type { Duplex } from 'node:stream';
import { afterEach, test } from 'node:test';
import { type CallError, GrpcClient, type GrpcClientOptions } from '../../../src/http2/client.js';
import { ClientConnection } from '../../../src/http2/client-connection.js';
import { ErrorCode } from '../../../src/http2/frames.js';
import { OutputPool } from '../../../src/http2/output.js';
import { Status } from '../../../src/rpc/status.js';
import { stopTime } from '../../support/manual-clock.js';
import {
  DATA,
  duplexPair,
  END_HEADERS,
  END_STREAM,
  field,
  frame,
  GOAWAY,
  HEADERS,
  message,
  PING,
  PREFACE,
  PUSH_PROMISE,
  RawClient,
  RST_STREAM,
  setting,
  SETTINGS,
  uint32,
  WINDOW_UPDATE,
} from './raw-client.js';
import { ECHO, grpcServer, STREAM, testTable, WAIT } from './served.js';

const CALLER = { authority: 'peer:2380', isSecure: false } as const;
/** No test waits for it. */
const LONG_MS = 3_600_000;

const cleanups: (() => unknown)[] = [];
afterEach(() => {
  for (const cleanup of cleanups.splice(0).reverse()) cleanup();
});

function clientOf(
  dial: GrpcClientOptions['dial'],
  change: Partial<GrpcClientOptions> = {},
): GrpcClient {
  const client = new GrpcClient({ dial, maxMessageBytes: 32 << 20, ...change });
  cleanups.push(() => client.close());
  return client;
}

/** A client of a server of this project. */
function served() {
  const { table, seen } = testTable();
  const server = grpcServer({ table, maxRequestBytes: 32 << 20 });
  const client = clientOf(async () => {
    const [near, far] = duplexPair();
    server.accept(far);
    return { stream: near, authority: CALLER.authority };
  });
  return { client, seen };
}

/**
 * A client whose server sends what a test wants. `accept` resolves to the server's end of the next
 * connection.
 */
function unserved(change: Partial<GrpcClientOptions> = {}) {
  const ends: Duplex[] = [];
  const dialed = new EventEmitter();
  const client = clientOf(async () => {
    const [near, far] = duplexPair();
    ends.push(far);
    dialed.emit('far');
    return { stream: near, authority: CALLER.authority };
  }, change);
  const accept = async (): Promise<RawClient> => {
    if (ends.length === 0) await once(dialed, 'far');
    const far = ends.shift() as Duplex;
    await once(far, 'readable');
    assert.deepEqual(far.read(PREFACE.length), PREFACE);
    return new RawClient(far);
  };
  return { client, accept };
}

const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'success',
    (error: CallError) => `${error.code} ${error.message}`,
  );
const block = (...fields: Buffer[]): Buffer => Buffer.concat(fields);
const OK_HEADERS = frame(
  HEADERS,
  END_HEADERS,
  1,
  block(Buffer.from([0x88]), field('content-type', 'application/grpc')),
);
const trailers = (...fields: Buffer[]): Buffer =>
  frame(HEADERS, END_HEADERS | END_STREAM, 1, block(...fields));

test('calls that begin before the connection is open get their replies', async () => {
  const { client, seen } = served();
  const calls = Array.from({ length: 50 }, (_, number) =>
    client.call(ECHO, Buffer.from(`call ${number}`), LONG_MS),
  );
  assert.deepEqual(
    (await Promise.all(calls)).map(String),
    calls.map((_, number) => `call ${number}`),
  );
  const remainingMs = seen.contexts[0]?.remainingMs ?? 0;
  assert.ok(remainingMs > 0 && remainingMs <= LONG_MS, String(remainingMs));
});

test('messages larger than all flow control windows arrive in both directions', async () => {
  const { client } = served();
  const large = Buffer.alloc(20 << 20, 'abc');
  const [reply, other] = await Promise.all([
    client.call(ECHO, large, LONG_MS),
    client.call(ECHO, large, LONG_MS),
  ]);
  assert.ok(reply.equals(large) && other.equals(large));
});

test('a stream carries messages until the server ends it with a status', async () => {
  const { client, seen } = served();
  const received: string[] = [];
  const ended = new Promise<unknown>((resolve) => {
    const call = client.stream(STREAM, {
      onMessage: (bytes) => received.push(String(bytes)),
      onEnd: resolve,
    });
    call.send(Buffer.from('one'));
    call.send(Buffer.from('two'));
  });
  await client.call(ECHO, Buffer.alloc(0), LONG_MS); // the stream was opened before
  const [stream] = seen.streams;
  assert.ok(stream);
  stream.send(Buffer.from('three'));
  stream.end({ code: Status.ABORTED, message: 'ändert 100 %' });
  assert.deepEqual(await ended, { code: Status.ABORTED, message: 'ändert 100 %' });
  assert.deepEqual(received, ['three']);
  assert.deepEqual(seen.requests.map(String), ['one', 'two', '']);
});

test('ends a call at its deadline, and cancels it at the server', async (t) => {
  const clock = stopTime(t);
  const { client, accept } = unserved();
  const call = codeOf(client.call(WAIT, Buffer.alloc(0), 50));
  const server = await accept();
  server.send(frame(SETTINGS));
  clock.jump(51);
  assert.equal(await call, `${Status.DEADLINE_EXCEEDED} no response in time`);
  await server.until(() => server.of(1, RST_STREAM).length > 0);
  assert.match(server.of(1, HEADERS)[0]?.headers?.get('grpc-timeout') ?? '', /^\d+m$/);
});

test('sends no more than the server permits', async () => {
  const { client, accept } = unserved();
  const call = codeOf(client.call(ECHO, Buffer.alloc(100_000), LONG_MS));
  const server = await accept();
  const received = () => server.of(1, DATA).reduce((sum, { payload }) => sum + payload.length, 0);
  await server.until(() => received() === 65_535);
  server.send(
    frame(SETTINGS, 0, 0, setting(4, 80_000)),
    frame(WINDOW_UPDATE, 0, 0, uint32(100_000)),
  );
  await server.until(() => received() === 80_000);
  server.send(frame(WINDOW_UPDATE, 0, 1, uint32(100_000)));
  await server.until(() => server.of(1, DATA).some(({ flags }) => (flags & END_STREAM) !== 0));
  assert.equal(received(), 100_005);
  server.send(OK_HEADERS, frame(DATA, 0, 1, message('')), trailers(field('grpc-status', '0')));
  assert.equal(await call, 'success');
});

const replyTo = (stream: number): Buffer =>
  block(
    frame(
      HEADERS,
      END_HEADERS,
      stream,
      block(Buffer.from([0x88]), field('content-type', 'application/grpc')),
    ),
    frame(DATA, 0, stream, message('')),
    frame(HEADERS, END_HEADERS | END_STREAM, stream, field('grpc-status', '0')),
  );

const WRONG: readonly (readonly [what: string, reply: Buffer, expected: RegExp])[] = [
  [
    'without a status',
    block(OK_HEADERS, frame(DATA, END_STREAM, 1, message('x'))),
    /^2 the reply has no grpc-status/,
  ],
  ['with a malformed status', trailers(Buffer.from([0x88]), field('grpc-status', 'fine')), /^2 /],
  [
    'of a web server',
    frame(HEADERS, END_HEADERS, 1, Buffer.from([0x8d])),
    /^2 the server responds with HTTP status 404/,
  ],
  [
    'that is reset',
    frame(RST_STREAM, 0, 1, uint32(2)),
    /^13 the server has reset the call with code 2/,
  ],
  ['that is refused', frame(RST_STREAM, 0, 1, uint32(ErrorCode.REFUSED_STREAM)), /^14 /],
  [
    'that is too long',
    block(OK_HEADERS, frame(DATA, 0, 1, Buffer.from([0, 0xff, 0, 0, 0]))),
    /^8 a reply of 4278190080/,
  ],
  [
    'that is compressed',
    block(OK_HEADERS, frame(DATA, 0, 1, message('x', 1))),
    /^13 the reply is compressed/,
  ],
];
for (const [what, reply, expected] of WRONG) {
  test(`a reply ${what} fails its call, and the connection continues`, async () => {
    const { client, accept } = unserved();
    const call = codeOf(client.call(ECHO, Buffer.alloc(0), LONG_MS));
    const server = await accept();
    await server.until(() => server.of(1, DATA).length > 0);
    server.send(frame(SETTINGS), reply);
    assert.match(await call, expected);
    const next = codeOf(client.call(ECHO, Buffer.alloc(0), LONG_MS));
    await server.until(() => server.of(3, DATA).length > 0);
    server.send(replyTo(3));
    assert.equal(await next, 'success');
  });
}

const ENDING: readonly (readonly [what: string, bytes: Buffer, expected: RegExp])[] = [
  [
    'says goodbye',
    frame(GOAWAY, 0, 0, block(uint32(0), uint32(0), Buffer.from('bye'))),
    /^14 bye$/,
  ],
  [
    'pushes a response',
    frame(PUSH_PROMISE, END_HEADERS, 1, uint32(2)),
    /^14 pushed responses are not accepted$/,
  ],
  [
    'sends a frame that is too large',
    Buffer.from([0xff, 0, 0, 0, 0, 0, 0, 0, 1]),
    /^14 frame too large: 16711680 bytes$/,
  ],
];
for (const [what, bytes, expected] of ENDING) {
  test(`connects again after the server ${what}`, async () => {
    const { client, accept } = unserved();
    const call = codeOf(client.call(ECHO, Buffer.alloc(0), LONG_MS));
    const server = await accept();
    server.send(frame(SETTINGS), bytes);
    assert.match(await call, expected);
    const next = codeOf(client.call(ECHO, Buffer.alloc(0), LONG_MS));
    const another = await accept();
    await another.until(() => another.of(1, DATA).length > 0);
    another.send(frame(SETTINGS), replyTo(1));
    assert.equal(await next, 'success');
  });
}

for (const [what, ending, code] of [
  ['an error status', [trailers(field('grpc-status', '7'))], Status.PERMISSION_DENIED],
  ['the end of the connection', [], Status.UNAVAILABLE],
] as const) {
  test(`delivers the messages that arrive together with ${what}`, async () => {
    const { client, accept } = unserved();
    const received: string[] = [];
    const ended = new Promise<{ code: number }>((onEnd) => {
      const onMessage = (bytes: Uint8Array) => received.push(String(bytes));
      client.stream(STREAM, { onMessage, onEnd }).send(Buffer.of(1));
    });
    const server = await accept();
    const texts = ['a', 'b', 'c'];
    const messages = texts.map((text) => frame(DATA, 0, 1, message(text)));
    server.send(frame(SETTINGS), OK_HEADERS, ...messages, ...ending);
    server.socket.end();
    assert.equal((await ended).code, code);
    assert.deepEqual(received, texts);
  });
}

/** A connection that pings its server after two seconds of silence. */
async function connected() {
  const [near, far] = duplexPair();
  let reason = '';
  const connection = new ClientConnection(
    near,
    CALLER,
    2_000,
    new OutputPool(),
    (why) => (reason = why),
  );
  await once(far, 'readable');
  far.read(PREFACE.length);
  const server = new RawClient(far);
  const deliver = async (bytes: Buffer) => {
    const arrived = once(near, 'data');
    server.send(bytes);
    await arrived;
  };
  await deliver(frame(SETTINGS));
  return { connection, near, server, deliver, reason: () => reason };
}

test('keeps a slow link on which bytes arrive, but no answer to a ping', async (t) => {
  let now = 1;
  t.mock.method(performance, 'now', () => now);
  const { connection, server, deliver } = await connected();
  for (const byte of frame(WINDOW_UPDATE, 0, 0, uint32(1))) {
    now += 3_000;
    connection.check(now);
    assert.ok(connection.isOpen);
    await deliver(Buffer.of(byte));
  }
  await server.until(() => server.of(0, PING).length > 1);
});

test('a silent server is pinged, and disconnected if it does not answer', async () => {
  const { connection, near, server, reason } = await connected();
  const now = performance.now();
  assert.ok(connection.check(now + 1_000) <= now + 2_000);
  assert.ok(connection.check(now + 2_000) <= now + 4_000);
  await server.until(() => server.of(0, PING).length > 0);
  connection.check(now + 3_000);
  assert.ok(connection.isOpen);
  connection.check(now + 4_000);
  assert.ok(!connection.isOpen);
  await once(near, 'close');
  assert.equal(reason(), 'the server does not respond');
});

test('close ends all calls, also those that wait for the connection', async () => {
  const { client, accept } = unserved();
  const open = codeOf(client.call(WAIT, Buffer.alloc(0), LONG_MS));
  await accept();
  client.close();
  assert.match(await open, /^14 /);
  assert.match(await codeOf(client.call(WAIT, Buffer.alloc(0), LONG_MS)), /^14 /);
  const signals: AbortSignal[] = [];
  const dialing = clientOf((signal) => new Promise(() => signals.push(signal)));
  const waiting = codeOf(dialing.call(WAIT, Buffer.alloc(0), LONG_MS));
  dialing.close();
  assert.match(await waiting, /^14 /);
  assert.equal(signals[0]?.aborted, true);
});

test('backs off after a failed attempt to connect', async (t) => {
  stopTime(t);
  let attempts = 0;
  const client = clientOf(async () => {
    attempts++;
    throw new Error('nobody is there');
  });
  for (let call = 0; call < 10; call++) {
    assert.equal(await codeOf(client.call(ECHO, Buffer.alloc(0), LONG_MS)), '14 nobody is there');
  }
  assert.equal(attempts, 1);
});
