import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { type ClientRequest, type IncomingMessage, request as httpRequest } from 'node:http';
import { connect, type Socket } from 'node:net';
import { test } from 'node:test';
import { MemoryBudget } from '../../../../src/admission/memory-budget.js';
import { Gateway, type GatewayOptions } from '../../../../src/api/gateway/gateway.js';
import { httpRoutes } from '../../../../src/api/http/routes.js';
import { silentLogger as logger } from '../../../../src/lib/logger.js';
import { CallMeters } from '../../../../src/rpc/call-meters.js';
import { KVService, WatchResponse } from '../../../../src/rpc/generated/etcdserverpb.js';
import type {
  ServerStream,
  StreamHandler,
  UnaryHandler,
  UnaryReply,
} from '../../../../src/rpc/handlers.js';
import { Status } from '../../../../src/rpc/status.js';
import { stopTime } from '../../../support/manual-clock.js';
import { until } from '../../../support/until.js';
import { FakeMember } from '../fake-member.js';
import { atEnd, MAX_REQUEST_BYTES, serve } from '../server.js';

const RANGE = KVService.Range.path;
const WATCH = '/etcdserverpb.Watch/Watch';

interface Open {
  readonly port: number;
  readonly meters: CallMeters;
  readonly close: () => Promise<void>;
}

/** Starts a gateway with these handlers. */
async function open(
  handlers: { unary?: Record<string, UnaryHandler>; streams?: Record<string, StreamHandler> },
  {
    budget = new MemoryBudget(),
    ...options
  }: Partial<GatewayOptions> & { budget?: MemoryBudget } = {},
): Promise<Open> {
  const { unary = {}, streams = {} } = handlers;
  const table = {
    unary: new Map(Object.entries(unary)),
    streams: new Map(Object.entries(streams)),
  };
  const meters = new CallMeters();
  const gateway = new Gateway({
    table,
    maxRequestBytes: MAX_REQUEST_BYTES,
    meters,
    logger,
    ...options,
  });
  const http = httpRoutes({ member: new FakeMember(), logger, version: '1.2.3', gateway });
  const { hostAndPort, server } = await serve({
    table,
    http,
    budget,
    onDrain: () => gateway.drain(),
  });
  return { port: Number(hostAndPort.split(':')[1]), meters, close: () => server.close(60_000) };
}

/** Begins a request. The test sends the body. */
function begin({ port }: Open, path: string, headers: Record<string, string> = {}): ClientRequest {
  const request = httpRequest({
    host: '127.0.0.1',
    port,
    path,
    method: 'POST',
    headers,
    agent: false,
  });
  atEnd(() => request.destroy());
  return request.on('error', () => undefined);
}

async function responseTo(request: ClientRequest): Promise<IncomingMessage> {
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return response;
}

async function post(
  gateway: Open,
  path: string,
  body: string | Buffer,
  headers: Record<string, string> = {},
) {
  const response = await responseTo(begin(gateway, path, headers).end(body));
  const text = Buffer.concat((await response.toArray()) as Buffer[]).toString();
  return { status: response.statusCode, headers: response.headers, text };
}

/** Records what a stream handler receives, and gives the test access to the stream. */
function recording(): {
  events: string[];
  streams: Record<string, StreamHandler>;
  stream: () => ServerStream;
} {
  const events: string[] = [];
  let opened: ServerStream | undefined;
  const handler: StreamHandler = (stream) => {
    opened = stream;
    return {
      onMessage: (message) => events.push(message.toString('hex')),
      onEnd: () => events.push('end'),
      onCancel: () => events.push('cancel'),
    };
  };
  return { events, streams: { [WATCH]: handler }, stream: () => opened as ServerStream };
}

test('the handler receives message and metadata, and the client gets the reply as JSON', async () => {
  const seen: unknown[] = [];
  const range: UnaryHandler = (request, context, reply) => {
    const { peerCommonName } = context;
    seen.push([
      request.toString('latin1'),
      context.metadata('authorization'),
      context.metadata('token'),
      peerCommonName,
    ]);
    reply(null, KVService.Range.response.encode({ count: 3 }));
  };
  const gateway = await open({ unary: { [RANGE]: range } });
  const headers = { authorization: 'secret', 'grpc-metadata-token': 'other' };
  const reply = await post(gateway, '/v3/kv/range', '{"key":"YQ=="}', headers);
  assert.deepEqual([reply.status, reply.text], [200, '{"count":"3"}']);
  assert.equal(reply.headers['content-type'], 'application/json');
  await post(gateway, '/v3beta/kv/range', '');
  assert.deepEqual(seen, [
    ['\n\x01a', 'secret', 'other', null],
    ['', undefined, undefined, null],
  ]);
  const meter = gateway.meters.of(RANGE, false);
  assert.deepEqual(
    [meter.started, meter.handled[Status.OK], meter.received, meter.sent],
    [2, 2, 2, 2],
  );
});

test('errors have the HTTP status and the fields of etcd', async () => {
  let code: Status = Status.UNKNOWN;
  const gateway = await open({
    unary: { [RANGE]: (_request, _context, reply) => reply({ code, message: '<no>' }) },
  });
  for (const [grpcStatus, status] of [
    [Status.UNKNOWN, 500] as const,
    [Status.INVALID_ARGUMENT, 400] as const,
    [Status.NOT_FOUND, 404] as const,
    [Status.PERMISSION_DENIED, 403] as const,
    [Status.UNAVAILABLE, 503] as const,
    [Status.UNAUTHENTICATED, 401] as const,
  ]) {
    code = grpcStatus;
    const reply = await post(gateway, '/v3/kv/range', '{}');
    assert.equal(reply.status, status);
    assert.deepEqual(JSON.parse(reply.text), { code, message: '<no>', error: '<no>' });
  }
  assert.equal((await post(gateway, '/v3/kv/range', '{')).status, 400);
  assert.equal((await post(gateway, '/v3/kv/nothing', '{}')).status, 404);
  assert.equal((await post(gateway, '/v3alpha/kv/range', '{}')).status, 404);
  assert.equal((await fetch(`http://127.0.0.1:${gateway.port}/v3/kv/range`)).status, 501);
});

test('a reply that cannot be converted to JSON fails its call, not the process', async () => {
  const truncated = Buffer.from([0x0a, 0x7f]);
  const handler: UnaryHandler = (_request, _call, reply) => setImmediate(reply, null, truncated);
  const gateway = await open({ unary: { [RANGE]: handler } });
  assert.equal((await post(gateway, '/v3/kv/range', '{}')).status, 500);
});

test('rejects a body that is too large before it is complete', async () => {
  const gateway = await open({
    unary: { [RANGE]: () => assert.fail('the handler must not be called') },
  });
  const request = begin(gateway, '/v3/kv/range', { 'content-length': '10000000' });
  const responded = responseTo(request);
  request.write(Buffer.alloc(5 * 1024 * 1024, ' '));
  assert.equal((await responded).statusCode, 429);
  const key = Buffer.alloc(MAX_REQUEST_BYTES + 600_000, 'a').toString('base64');
  assert.match(
    (await post(gateway, '/v3/kv/range', `{"key":"${key}"}`)).text,
    /received message larger than max/,
  );
});

test('a call is cancelled when its client disconnects, even if it has sent several requests at once', async () => {
  const events: string[] = [];
  const wait: UnaryHandler = (_request, context) => {
    events.push('call');
    context.onCancel(() => events.push('cancel'));
  };
  const { port } = await open({ unary: { [RANGE]: wait } });
  for (const count of [1, 3]) {
    events.length = 0;
    const socket = connect(port, '127.0.0.1');
    socket.write(
      'POST /v3/kv/range HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 2\r\n\r\n{}'.repeat(count),
    );
    await until('the handler is called', () => events.includes('call'));
    if (count === 1) socket.destroy();
    await until('the handler is notified', () => events.includes('cancel'));
    assert.deepEqual(events, ['call', 'cancel']);
  }
});

test('stops parsing the requests of a client that sends many at once', async (t) => {
  const { port } = await open({});
  let parsed = 0;
  const count = (): number => parsed++;
  subscribe('http.server.request.start', count);
  t.after(() => unsubscribe('http.server.request.start', count));
  for (const headers of ['host: 127.0.0.1\r\n', '', 'host: 127.0.0.1\r\nexpect: x\r\n']) {
    parsed = 0;
    const socket = connect(port, '127.0.0.1')
      .on('error', () => undefined)
      .resume();
    socket.write(`GET /version HTTP/1.1\r\n${headers}\r\n`.repeat(1000));
    await until('the connection is closed', () => socket.closed);
    assert.ok(parsed > 0 && parsed < 20, `${parsed} requests`);
  }
});

test('a stream receives messages and sends lines while the request body is incomplete', async () => {
  const { events, streams, stream } = recording();
  const request = begin(await open({ streams }), '/v3/watch');
  const responded = responseTo(request);
  request.write('{"create_request":{"key":"YQ=="}} {"cancel_re');
  await until('the first message arrives', () => events.length === 1);
  stream().send(WatchResponse.encode({ created: true }));
  const response = await responded;
  assert.deepEqual(
    [response.statusCode, response.headers['content-type']],
    [200, 'application/json'],
  );
  request.end('quest":{"watch_id":3}}');
  await until('the request ends', () => events.includes('end'));
  assert.deepEqual(events, ['0a030a0161', '12020803', 'end']);
  stream().end({ code: Status.UNAVAILABLE, message: 'gone' });
  const lines = Buffer.concat((await response.toArray()) as Buffer[]).toString();
  const error =
    '{"code":14,"message":"gone","grpc_code":14,"http_code":503,"http_status":"Service Unavailable"}';
  assert.equal(lines, `{"result":{"created":true}}\n{"error":${error}}\n`);
});

/** The contents of the complete chunks of a raw HTTP response. */
function chunksOf(response: string): string[] {
  // JSON has no carriage return, so sizes and contents alternate.
  const lines = response.split('\r\n\r\n')[1]?.split('\r\n').slice(0, -1) ?? [];
  return lines.filter((_line, at) => at % 2 === 1);
}

test('each message of a stream is one HTTP chunk, as in etcd, unless it is huge', async () => {
  const { events, streams, stream } = recording();
  const socket = connect((await open({ streams })).port, '127.0.0.1');
  atEnd(() => socket.destroy());
  socket.write('POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{}');
  let received = '';
  socket.setEncoding('latin1').on('data', (text: string) => (received += text));
  await until('the request ends', () => events.includes('end'));
  const send = (count: number, valueBytes: number) => {
    const event = { kv: { value: Buffer.alloc(valueBytes) } };
    stream().send(WatchResponse.encode({ events: Array.from({ length: count }, () => event) }));
  };
  const sizes: [count: number, valueBytes: number][] = [
    [1, 1],
    [2, 1],
    [1, 1_500_000],
    [1, 1],
    [5_000, 100],
    [3, 1],
  ];
  for (const size of sizes) send(...size);
  send(6_000, 1_000);
  stream().end(null);
  await until('the response ends', () => received.endsWith('\r\n0\r\n\r\n'));

  const chunks = chunksOf(received);
  const countEvents = (line: string) =>
    (JSON.parse(line) as { result: { events: unknown[] } }).result.events.length;
  assert.deepEqual(
    chunks.splice(0, sizes.length).map(countEvents),
    sizes.map(([count]) => count),
  );
  assert.equal(countEvents(chunks.join('')), 6_000);
  const large = chunks.filter(({ length }) => length > 200_000);
  assert.ok(large.join('').length < 3_000_000, 'a slow reader shows progress in small steps');
});

test('a stream that fails before its first message has the same form of error as later, as in etcd', async () => {
  const { events, streams, stream } = recording();
  const responded = post(await open({ streams }), '/v3/watch', '{}');
  await until('the request ends', () => events.includes('end'));
  stream().end({ code: Status.UNAVAILABLE, message: 'gone' });
  const { status, text } = await responded;
  assert.equal(status, 503);
  assert.match(text, /^\{"error":\{"code":14,"message":"gone","grpc_code":14,/);
});

test('an invalid message ends a stream with an error', async () => {
  for (const body of [
    '{"create_request":5}',
    'x',
    '[]',
    '{"create_request":{',
    ' '.repeat(20_000),
  ]) {
    const { events, streams } = recording();
    assert.ok(
      [400, 429].includes((await post(await open({ streams }), '/v3/watch', body)).status ?? 0),
      body,
    );
    assert.deepEqual(events, ['cancel']);
  }
});

test('send returns false for a slow client, and a stream is cancelled when its client disconnects', async () => {
  const { events, streams, stream } = recording();
  const request = begin(await open({ streams }), '/v3/watch').end('{"create_request":{}}');
  const responded = responseTo(request);
  await until('the request ends', () => events.includes('end'));
  let drains = 0;
  stream().onDrain(() => drains++);
  const message = WatchResponse.encode({ cancelReason: 'x'.repeat(100_000) });
  await until('the client is slow', () => !stream().send(message));
  const response = await responded;
  response.resume();
  await until('the client has caught up', () => drains > 0);
  response.destroy();
  await until('the handler is notified', () => events.includes('cancel'));
});

test('disconnects clients that read nothing when the unread messages of all take too much memory', async () => {
  const opened: ServerStream[] = [];
  let cancelled = 0;
  const handler: StreamHandler = (stream) => {
    opened.push(stream);
    return { onMessage() {}, onEnd() {}, onCancel: () => cancelled++ };
  };
  const gateway = await open(
    { streams: { [WATCH]: handler } },
    { budget: new MemoryBudget({ limitBytes: 40_000_000 }) },
  );
  for (let client = 0; client < 3; client++) begin(gateway, '/v3/watch').end('{}');
  await until('all streams are open', () => opened.length === 3);
  const message = WatchResponse.encode({ cancelReason: 'x'.repeat(20_000_000) });
  for (const stream of opened) stream.send(message);
  await until('some are closed', () => cancelled > 0);
  assert.ok(cancelled < 3);
});

test('a stream holds nothing once its client has read its messages', async () => {
  const { events, streams, stream } = recording();
  const budget = new MemoryBudget();
  const responded = responseTo(begin(await open({ streams }, { budget }), '/v3/watch').end('{}'));
  await until('the request ends', () => events.includes('end'));
  const idleBytes = budget.bytes;
  stream().send(WatchResponse.encode({ cancelReason: 'x'.repeat(1_000_000) }));
  assert.ok(budget.bytes > 1_000_000);
  const response = (await responded).resume();
  await until('the message is released', () => budget.bytes === idleBytes);
  response.destroy();
  await until('the stream is released', () => budget.bytes === 0);
});

test('a call that was executed never gets "too many requests", however large its response is', async () => {
  const response = KVService.Range.response.encode({
    kvs: [{ key: Buffer.from('a'), value: Buffer.alloc(3_000_000) }],
  });
  const unary = { [RANGE]: ((_request, _context, reply) => reply(null, response)) as UnaryHandler };
  const gateway = await open({ unary }, { budget: new MemoryBudget({ limitBytes: 1_000_000 }) });
  const { status, text } = await post(gateway, '/v3/kv/range', '{}');
  assert.equal(status, 200);
  assert.ok(text.length > 4_000_000);
});

test('unfinished bodies and headers are evicted to make room for a new client', async (t) => {
  // Input that waited for a later turn would be charged besides the body. The new client would then
  // hold more than an eighth of the budget, and not be spared.
  stopTime(t);
  const accepted: Socket[] = [];
  const onAccepted = (event: unknown) => accepted.push((event as { socket: Socket }).socket);
  subscribe('net.server.socket', onAccepted);
  t.after(() => unsubscribe('net.server.socket', onAccepted));
  const budget = new MemoryBudget({ limitBytes: 1_000_000 });
  let calls = 0;
  const range: UnaryHandler = (_request, _context, reply) => {
    calls++;
    reply(null);
  };
  const gateway = await open({ unary: { [RANGE]: range } }, { budget });
  const head = 'POST /v3/kv/range HTTP/1.1\r\nhost: 127.0.0.1\r\n';
  for (const start of [`${head}content-length: 60000\r\n\r\n`, `${head}x: `]) {
    const { evictions } = budget;
    const sockets = Array.from({ length: 40 }, () =>
      connect(gateway.port, '127.0.0.1').on('error', () => undefined),
    );
    for (const socket of sockets) socket.write(start + ' '.repeat(50_000));
    // The new client is the largest, so any input that came after its own would evict it.
    const hasArrived = ({ bytesRead }: Socket): boolean => bytesRead === start.length + 50_000;
    await until('all input has arrived', () => accepted.filter(hasArrived).length === 40);
    assert.ok(budget.evictions >= evictions + 20);
    const body = JSON.stringify({ key: Buffer.alloc(75_000).toString('base64') });
    assert.equal((await post(gateway, '/v3/kv/range', body)).status, 200);
    for (const socket of sockets) socket.destroy();
    await until('everything is released', () => budget.bytes === 0);
  }
  assert.equal(calls, 2);
});

test('when the server stops, waiting calls and streams end with status 503, and others may complete', async () => {
  const { events, streams } = recording();
  const replies: UnaryReply[] = [];
  const unary = { [RANGE]: ((_request, _context, reply) => replies.push(reply)) as UnaryHandler };
  const gateway = await open({ streams, unary });
  const streamed = responseTo(begin(gateway, '/v3/watch').end('{}'));
  const called = responseTo(begin(gateway, '/v3/kv/range').end('{}'));
  const never = await open({ unary }, { serving: new Promise(() => undefined) });
  const waiting = responseTo(begin(never, '/v3/kv/range').end('{}'));
  await until('the handlers are called', () => events.includes('end') && replies.length === 1);
  await until('the last call waits', () => never.meters.of(RANGE, false).started === 1);
  const closed = [gateway.close(), never.close()];
  assert.equal((await streamed).statusCode, 503);
  assert.equal((await waiting).statusCode, 503);
  replies[0]?.(null);
  assert.equal((await called).statusCode, 200);
  await Promise.all(closed);
  assert.equal(events.at(-1), 'cancel');
});
