import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { MEMBER } from '../../../../src/admission/callers.js';
import { ConnectionBudget } from '../../../../src/admission/connection-budget.js';
import { MemoryBudget } from '../../../../src/admission/memory-budget.js';
import { TURN_MS, TurnScheduler } from '../../../../src/admission/turn-scheduler.js';
import { listenForHttp } from '../../../../src/api/http/listen.js';
import { ListenError } from '../../../../src/net/urls.js';
import { WatchService } from '../../../../src/rpc/generated/etcdserverpb.js';
import type { StreamHandler, UnaryHandler, UnaryReply } from '../../../../src/rpc/handlers.js';
import { Status } from '../../../../src/rpc/status.js';
import { settle, stopTime } from '../../../support/manual-clock.js';
import { until } from '../../../support/until.js';
import {
  callOf,
  DATA,
  frame,
  message,
  openCall,
  opening,
  RST_STREAM,
} from '../../http2/raw-client.js';
import { serveTest, WAIT } from '../../http2/served.js';
import { assertNoSlower } from '../../lib/collisions.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';
import { intercepting } from '../interceptors/support.js';
import { ask, atEnd, call, callRaw, dial, serve } from '../server.js';

const PUT = '/etcdserverpb.KV/Put';
const a = Buffer.from('a');
const GET_VERSION = 'GET /version HTTP/1.1\r\nhost: x\r\n\r\n';

async function open(hostAndPort: string): Promise<Socket> {
  const [host, port] = hostAndPort.split(':') as [string, string];
  const socket = connect(Number(port), host).on('error', () => undefined);
  atEnd(() => socket.destroy());
  await once(socket, 'connect');
  return socket;
}

/** Sends `parts` one after the other, and returns the first output of the server. */
async function converse(hostAndPort: string, ...parts: readonly string[]): Promise<string> {
  const socket = await open(hostAndPort);
  const replied = once(socket, 'data') as Promise<[Buffer]>;
  for (const part of parts) {
    socket.setNoDelay().write(part);
    await settle();
  }
  return (await replied)[0].toString('latin1');
}

test('detects the protocol of a request that arrives in parts, even if both protocols begin alike', async () => {
  const { hostAndPort } = await serve();
  const [, rest] = GET_VERSION.split('GET');
  assert.match(await converse(hostAndPort, 'P', `UT${rest}`), /^HTTP\/1\.1 405 /);
  assert.match(await converse(hostAndPort, 'P', 'R', `OPFIND${rest}`), /^HTTP\/1\.1 405 /);
  const settings = await converse(hostAndPort, 'P', 'RI', ' * HTTP/2.0\r\n\r\nSM\r\n\r\n');
  assert.equal(settings.charCodeAt(3), 4, 'expected a SETTINGS frame');
});

test('answers a client that half-closes its connection after the request', async () => {
  const { hostAndPort } = await serve();
  const socket = await open(hostAndPort);
  socket.end(GET_VERSION);
  assert.match(Buffer.concat((await socket.toArray()) as Buffer[]).toString(), /^HTTP\/1\.1 200 /);
});

test('ignores headers whose names are too long to be hashed', async () => {
  const { hostAndPort } = await serve({
    http: ({ headers }, response) => response.end(`names: ${Object.keys(headers).join()}.`),
  });
  const request = `GET / HTTP/1.1\r\nhost: x\r\n${'n'.repeat(20_000)}: 1\r\nlast: 1\r\n\r\n`;
  assert.ok((await converse(hostAndPort, request)).endsWith('names: host,last.'));
});

test('a request waits for its turn, and the end of its connection does not overtake it', async (t) => {
  const budget = new MemoryBudget();
  const turns = t.mock.method(budget.scheduler, 'run', () => undefined);
  const listener = await listenForHttp({
    listenUrls: ['http://127.0.0.1:0'],
    http: (request, response) => response.end(request.url),
    budget,
    logger: recordingLogger([]),
  });
  atEnd(() => listener.close(0));
  const socket = await open(new URL(listener.addresses[0]!).host);
  socket.end(GET_VERSION);
  await until('the connection waits', () => turns.mock.callCount() === 1);
  await settle();
  assert.equal(budget.bytes, GET_VERSION.length);
  turns.mock.calls[0]!.arguments[2]!();
  assert.match(await text(socket), /^HTTP\/1\.1 200 .*\/version$/s);
});

test('a new connection waits for its turn', async (t) => {
  const budget = new MemoryBudget();
  const turns = t.mock.method(budget.scheduler, 'run', () => undefined);
  const { hostAndPort } = await serve({ budget });
  const socket = await open(hostAndPort);
  socket.write(opening);
  await until('the connection waits', () => turns.mock.callCount() === 1);
  assert.equal(budget.held.parts.size, 0, 'no server has it yet');
  turns.mock.restore();
  turns.mock.calls[0]!.arguments[2]!();
  await once(socket, 'data');
});

test('keeps serving after input of an unknown protocol, and after connections were reset without input', async () => {
  const { hostAndPort } = await serve();
  assert.match(await converse(hostAndPort, '\0\x01\x02\x03\xff'), /^HTTP\/1\.1 400 /);
  assert.ok(await converse(hostAndPort, 'PRI \r\n\r\nno HTTP/2 either\r\n\r\n'));
  for (let count = 0; count < 10; count++) (await open(hostAndPort)).resetAndDestroy();
  await call(dial(hostAndPort), PUT, { key: a });
});

for (const [what, input] of [
  ['has sent nothing', ''],
  ['has made no gRPC call', opening],
  ['is idle after an HTTP request', GET_VERSION],
] as const) {
  test(`at the limit, a new connection replaces one that ${what}`, async () => {
    const { hostAndPort } = await serve({ connections: new ConnectionBudget(1) });
    const silent = await open(hostAndPort);
    silent.resume().write(input);
    if (input !== '') await once(silent, 'data');
    assert.equal((await ask(hostAndPort, 'GET', '/version')).status, 200);
    await until('the silent connection is closed', () => silent.closed);
  });
}

test('at the limit, closes old connections without a protocol first, then idle ones, then new ones', async (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const { hostAndPort } = await serve({ connections: new ConnectionBudget(3) });
  const [idle, old, used] = [
    await open(hostAndPort),
    await open(hostAndPort),
    await open(hostAndPort),
  ];
  old.write('P');
  idle.write(GET_VERSION);
  used.write(opening);
  await Promise.all([once(idle, 'data'), once(used, 'data')]);
  now += 5_000;
  const sockets = [old, idle, used];
  for (let count = 0; count < 4; count++) {
    sockets.push(await open(hostAndPort));
    await until('a connection is closed', () => sockets.some(({ closed }) => closed));
    assert.ok(sockets.shift()?.closed, `connection ${count} is closed`);
  }
});

test('at the limit, refuses new connections while all others have a request in progress', async () => {
  const connections = new ConnectionBudget(2);
  let requests = 0;
  const { hostAndPort, seen } = await serveTest({ connections, http: () => requests++ });
  const [grpc, http] = [await open(hostAndPort), await open(hostAndPort)];
  grpc.write(Buffer.concat([opening, callOf(1, WAIT)]));
  http.write(GET_VERSION);
  await until('both requests have arrived', () => seen.replies.length + requests === 2);
  await once(await open(hostAndPort), 'close');
  assert.equal(connections.refused, 1);
  grpc.destroy();
  await until('its place is free', () => connections.open === 1);
});

/** A port with a limit of 16 connections, on which `watch` opens one with a call of a user. */
async function limitedPort() {
  const connections = new ConnectionBudget(16);
  const budget = new MemoryBudget({ isAuthEnabled: () => true });
  const { path } = WatchService.Watch;
  const hold: StreamHandler = (stream) => ({
    onMessage: (request) => stream.send(request),
    onEnd() {},
    onCancel() {},
  });
  const table = intercepting().wrap({
    unary: new Map(),
    streams: new Map([[path, hold]]),
  });
  const { hostAndPort, dial } = await serveTest({ connections, budget, table });
  const watch = async (token: string): Promise<Socket> => {
    const client = await dial();
    client.send(opening, openCall(1, path, ['token', token]), frame(DATA, 0, 1, message('answer')));
    let received = '';
    client.socket.on('data', (bytes: Buffer) => (received += bytes.toString('latin1')));
    await until(
      'it is served or closed',
      () => received.includes('answer') || client.socket.closed,
    );
    return client.socket as Socket;
  };
  return { hostAndPort, connections, watch };
}

const openOf = (sockets: readonly Socket[]) => sockets.filter(({ closed }) => !closed).length;

test('a user with a call on each connection does not keep another user out', async () => {
  const { connections, watch } = await limitedPort();
  const [bob, alice]: [Socket[], Socket[]] = [[], []];
  while (bob.length < 17) bob.push(await watch('bob'));
  while (alice.length < 4) alice.push(await watch('alice'));
  bob.push(await watch('bob'));
  assert.equal(openOf(alice), 4);
  await until('the others have made room', () => openOf(bob) === 11);
  assert.equal(connections.refused, 3);
});

test('new connections do not replace an idle connection of a user who has few connections', async () => {
  const { hostAndPort, watch } = await limitedPort();
  const alice = await watch('alice');
  alice.write(frame(RST_STREAM, 0, 1, Buffer.alloc(4)));
  const bob: Socket[] = [];
  while (bob.length < 14) bob.push(await watch('bob'));
  const strangers: Socket[] = [];
  while (strangers.length < 5) strangers.push(await open(hostAndPort));
  await until('they replace each other', () => openOf([alice, ...bob, ...strangers]) <= 16);
  assert.equal(openOf([alice, ...bob]), 15);
});

test('a flood from one host takes no more time at a high limit than at a low one', async (t) => {
  stopTime(t);
  const socketOf = (remoteAddress: string) =>
    ({ remoteAddress, destroy: () => undefined }) as unknown as Socket;
  await assertNoSlower(
    [5_000],
    () => 10,
    ([limit = 0]) => {
      const connections = new ConnectionBudget(limit);
      const honest = socketOf('10.0.0.7');
      honest.destroy = () => assert.fail('the connection of another host was closed');
      connections.take(honest);
      for (let count = 0; count < 12_000; count++) connections.take(socketOf('10.0.0.8'));
      assert.equal(connections.refused, 0);
    },
  );
});

test('closes connections that have not shown their protocol after 30 seconds, and no others', async (t) => {
  const connections = new ConnectionBudget(10);
  const { hostAndPort } = await serve({ connections });
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const [silent, slow, used] = [
    await open(hostAndPort),
    await open(hostAndPort),
    await open(hostAndPort),
  ];
  slow.write('P');
  used.write(GET_VERSION);
  await once(used, 'data');
  t.mock.timers.tick(30_000);
  t.mock.timers.reset();
  await until('both are closed', () => silent.closed && slow.closed);
  await until('the server has released them', () => connections.open < 2);
  assert.equal(connections.open, 1);
});

test('gRPC calls wait until the member serves, HTTP requests do not', async () => {
  let begin = (): void => undefined;
  const { hostAndPort, member } = await serve({
    serving: new Promise<void>((resolve) => (begin = resolve)),
  });
  const put = call(dial(hostAndPort), PUT, { key: a });
  assert.equal((await fetch(`http://${hostAndPort}/version`)).status, 200);
  assert.equal(member.asked.length, 0);
  begin();
  await put;
});

test('close waits for open calls and refuses new connections', async () => {
  const replies: UnaryReply[] = [];
  const hold: UnaryHandler = (_request, _context, reply) => replies.push(reply);
  const table = { unary: new Map([['/test.T/U', hold]]), streams: new Map() };
  const { hostAndPort, server, member } = await serve({ table });
  const called = callRaw(dial(hostAndPort), '/test.T/U', a);
  let answer: (() => void) | undefined;
  member.linearizableRead = () => new Promise((resolve) => (answer = resolve));
  const response = fetch(`http://${hostAndPort}/health`);
  await until('both requests have arrived', () => replies.length === 1 && answer !== undefined);
  const closed = server.close(60_000);
  await assert.rejects(
    fetch(`http://${hostAndPort}/version`, { headers: { connection: 'close' } }),
  );
  replies[0]?.(null, Buffer.from('done'));
  answer?.();
  assert.equal((await called).toString(), 'done');
  assert.equal((await response).status, 200);
  await closed;
});

test('close disconnects open calls after the grace period, and clients get UNAVAILABLE', async () => {
  const lines: LogLine[] = [];
  const { hostAndPort, server, member } = await serve({ logger: recordingLogger(lines) });
  member.kvOutcome = 'silence';
  member.readOutcome = 'silence';
  const open = assert.rejects(call(dial(hostAndPort), PUT, { key: a }), {
    code: Status.UNAVAILABLE,
    details: 'etcdserver: server stopped',
  });
  await until('the call has arrived', () => member.asked.length === 1);
  await server.close(10);
  await open;
  assert.equal(lines.at(-1)?.message, 'closing connections with calls in progress');
});

test('the error for a port in use names the URL and a solution', async () => {
  const blocker = createServer().listen(0, '127.0.0.1');
  await once(blocker, 'listening');
  atEnd(() => blocker.close());
  const url = `http://127.0.0.1:${(blocker.address() as AddressInfo).port}`;
  const solution =
    'the port is in use (EADDRINUSE); stop the process that holds it or choose another port';
  await assert.rejects(
    serve({ listenUrls: ['http://127.0.0.1:0', url] }),
    new ListenError(url, solution),
  );
});

test('serves the same member on several addresses', async () => {
  const { server } = await serve({ listenUrls: ['http://127.0.0.1:0', 'http://localhost:0'] });
  for (const url of server.addresses) {
    await call(dial(url.slice('http://'.length)), PUT, { key: a });
  }
});

test('a busy member accepts waiting connections without running a turn for each of them', async (t) => {
  let now = 0;
  const scheduler = new TurnScheduler({
    now: () => now,
    defer: (task) => void setImmediate(task),
    sleep: () => assert.fail('it never sleeps'),
  });
  const connections = new ConnectionBudget(100);
  const { hostAndPort } = await serve({ connections, budget: new MemoryBudget({ scheduler }) });
  const opened = Array.from({ length: 50 }, () => open(hostAndPort));
  const seenByTurns = new Set<number>();
  let isBusy = true;
  t.after(() => (isBusy = false));
  scheduler.defer('reads', MEMBER, () => {
    now += TURN_MS;
    seenByTurns.add(connections.open);
    return isBusy;
  });
  await Promise.all(opened);
  await until('all are accepted', () => connections.open === opened.length);
  assert.ok(seenByTurns.size < opened.length / 2, [...seenByTurns].join());
});
