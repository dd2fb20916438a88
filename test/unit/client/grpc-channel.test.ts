import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { getEventListeners, once } from 'node:events';
import { createServer as createHttp2Server } from 'node:http2';
import net, { type AddressInfo, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { GrpcChannel } from '../../../src/client/grpc-channel.js';
import { until } from '../../support/until.js';
import { ECHO, serveTest, STREAM } from '../http2/served.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const call = { path: STREAM, timeoutMs: Infinity, isBlocking: true };
const listener = { onMessage: () => undefined, onEnd: () => undefined };

test('a stream that is cancelled, at once or later, does not stay open on the server', async (t) => {
  const { hostAndPort, seen } = await serveTest();
  const channel = new GrpcChannel(hostAndPort);
  t.after(() => channel.close());
  await channel.ready(60_000);
  channel.stream(call, listener).cancel();
  const giveUp = new AbortController();
  channel.stream({ ...call, signal: giveUp.signal }, listener);
  giveUp.abort();
  const last = channel.stream(call, listener);
  last.send(Buffer.from('x'));
  await until('the last stream has arrived', () => seen.requests.length === 1);
  last.cancel();
  await until(
    'all are cancelled',
    () => seen.events.filter((event) => event === 'cancel').length === seen.streams.length,
  );
});

test('an abandoned stream that waits for no event is half-closed instead of reset', async (t) => {
  const { hostAndPort, seen } = await serveTest();
  const channel = new GrpcChannel(hostAndPort);
  t.after(() => channel.close());
  const giveUp = new AbortController();
  const renewal = { ...call, isBlocking: false, signal: giveUp.signal };
  channel.stream(renewal, listener).send(Buffer.from('x'));
  await until('the stream has arrived', () => seen.requests.length === 1);
  giveUp.abort();
  const echo = () => channel.unary({ ...call, path: ECHO }, Buffer.from('x'));
  await echo().then(echo);
  assert.ok(seen.events.includes('end'));
});

test('adds only one listener to a signal that many calls share', async (t) => {
  const channel = new GrpcChannel((await serveTest()).hostAndPort);
  t.after(() => channel.close());
  const { signal } = new AbortController();
  const echoes = Array.from({ length: 20 }, async () => {
    await channel.ready(60_000, signal);
    channel.stream({ ...call, signal }, listener);
    return channel.unary({ ...call, path: ECHO, signal }, Buffer.from('x'));
  });
  assert.equal(getEventListeners(signal, 'abort').length, 1);
  await Promise.all(echoes);
  assert.equal(getEventListeners(signal, 'abort').length, 1);
});

test('new calls wait while a suspect connection is checked, which stays if it works', async (t) => {
  const channel = new GrpcChannel((await serveTest()).hostAndPort);
  t.after(() => channel.close());
  const echo = () => channel.unary({ ...call, path: ECHO }, Buffer.from('x'));
  await channel.ready(60_000);
  await echo();
  let isReplaced = false;
  channel.reconnect(() => (isReplaced = true));
  assert.equal(channel.isConnected, false);
  await channel.ready(60_000);
  await echo();
  assert.deepEqual([channel.isConnected, isReplaced], [true, false]);
});

test('names the TLS file that it cannot read', async (t) => {
  const channel = new GrpcChannel((await serveTest()).hostAndPort, { caFile: 'missing.pem' });
  t.after(() => channel.close());
  await assert.rejects(channel.ready(60_000), /missing\.pem/);
});

test('close() ends the sockets that wait for the handshake of a frozen member', async (t) => {
  const sockets: Socket[] = [];
  const server = createServer((socket) =>
    sockets.push(socket.resume().on('error', () => socket.destroy())),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const channel = new GrpcChannel(`https://127.0.0.1:${(server.address() as AddressInfo).port}`);
  channel.reconnect(() => assert.fail('it has connected'));
  await until('it has dialed again', () => sockets.length >= 2);
  collectGarbage();
  channel.close();
  await until('all sockets are closed', () => sockets.every(({ destroyed }) => destroyed));
});

test('frees the sockets of failed dials while a member is down', async (t) => {
  const sockets: WeakRef<Socket>[] = [];
  const onSocket = (message: unknown) =>
    sockets.push(new WeakRef((message as { socket: Socket }).socket));
  subscribe('net.client.socket', onSocket);
  t.after(() => unsubscribe('net.client.socket', onSocket));
  const channel = new GrpcChannel('127.0.0.1:1');
  t.after(() => channel.close());
  await assert.rejects(channel.ready(60_000));
  await until('it has dialed again', () => sockets.length >= 4);
  collectGarbage();
  assert.ok(
    sockets.some((socket) => socket.deref() === undefined),
    'all sockets are in memory',
  );
});

test('a stream knows how much of a large message has yet to arrive', async (t) => {
  const server = createHttp2Server().on('stream', (stream) => {
    stream.on('error', () => undefined).respond({ 'content-type': 'application/grpc' });
    // The prefix of a message with 100 bytes, and the first of them.
    stream.write(Buffer.of(0, 0, 0, 0, 100, 1));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const channel = new GrpcChannel(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  t.after(() => channel.close());
  const stream = channel.stream(call, listener);
  await until('the first byte has arrived', () => stream.missingBytes?.() === 99);
});

test('a dial that was due when the channel closed opens no connection', async (t) => {
  const connect = t.mock.method(net, 'connect');
  const channel = new GrpcChannel('127.0.0.1:1');
  await assert.rejects(channel.ready(60_000));
  channel.close();
  await setImmediate();
  // Node.js would connect in spite of the aborted signal, and nobody would close the socket.
  const [address] = connect.mock.calls[0]!.arguments;
  assert.throws(() => net.connect(address).on('error', () => undefined), { name: 'AbortError' });
});
