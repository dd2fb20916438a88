// The client recognizes some failures by a text of Node.js or grpc-js. These tests provoke them.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import http2, { constants, createServer, type ServerHttp2Stream } from 'node:http2';
import { type AddressInfo, createServer as createTcpServer, type Server } from 'node:net';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import * as grpc from '@grpc/grpc-js';
import { toStatus } from '../../../src/api/errors.js';
import { ChannelError } from '../../../src/client/channel.js';
import { toClientError } from '../../../src/client/errors.js';
import { GrpcChannel } from '../../../src/client/grpc-channel.js';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { noSpace } from '../../../src/kv/alarms.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { KVService } from '../../../src/rpc/generated/etcdserverpb.js';
import { serve } from '../api/server.js';

function clientOf(t: TestContext, endpoint: string): RemoteClient {
  const timeouts = { dialTimeoutMs: 60_000, commandTimeoutMs: 60_000 };
  const client = new RemoteClient({ endpoints: [endpoint], ...timeouts });
  t.after(() => client.close());
  return client;
}

async function connectTo(t: TestContext, server: Server): Promise<RemoteClient> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void server.close());
  return clientOf(t, `127.0.0.1:${(server.address() as AddressInfo).port}`);
}

const serverThat = (answer: (stream: ServerHttp2Stream) => void) =>
  createServer().on('stream', (stream) => answer(stream.on('error', () => undefined)));

function resetAfterGoAway(stream: ServerHttp2Stream, code = constants.NGHTTP2_REFUSED_STREAM) {
  stream.session?.goaway();
  setImmediate(() => stream.close(code));
}

for (const [when, value] of [
  ['after the request', ''],
  ['during the request', Buffer.alloc(1_000_000)],
] as const) {
  for (const [code, goesAway, maybeApplied] of [
    ['NGHTTP2_REFUSED_STREAM', true, false],
    ['NGHTTP2_REFUSED_STREAM', false, true],
    ['NGHTTP2_ENHANCE_YOUR_CALM', true, true],
    ['NGHTTP2_ENHANCE_YOUR_CALM', false, true],
    ['NGHTTP2_INADEQUATE_SECURITY', false, true],
    ['NGHTTP2_PROTOCOL_ERROR', false, true],
  ] as const) {
    const frames = goesAway ? `GOAWAY and ${code}` : code;
    test(`after ${frames} ${when}, maybeApplied is ${maybeApplied}`, async (t) => {
      const client = await connectTo(
        t,
        serverThat((stream) =>
          goesAway ? resetAfterGoAway(stream, constants[code]) : stream.close(constants[code]),
        ),
      );
      const expected = { code: 'CLIENT_UNAVAILABLE', maybeApplied, retryable: !maybeApplied };
      await assert.rejects(client.put('k', value), expected);
    });
  }
}

test('a write that is refused after a GOAWAY is repeated, even with only one endpoint', async (t) => {
  let streams = 0;
  const server = serverThat((stream) => {
    if (++streams === 1) resetAfterGoAway(stream);
    else stream.respond({ 'grpc-status': 3, 'grpc-message': 'arrived' }, { endStream: true });
  });
  await assert.rejects((await connectTo(t, server)).put('k', 'v'), /arrived/);
});

test('a read that is refused without a GOAWAY is repeated', async (t) => {
  const server = serverThat((stream) => {
    if (stream.id === 1) stream.close(constants.NGHTTP2_REFUSED_STREAM);
    else stream.respond({ 'grpc-status': 3, 'grpc-message': 'arrived' }, { endStream: true });
  });
  await assert.rejects((await connectTo(t, server)).get('k'), /arrived/);
});

for (const goAways of [0, 1]) {
  test(`a write that a proxy forwards and then refuses is not repeated, after ${goAways} GOAWAY on earlier connections`, async (t) => {
    const upstream = http2.connect(`http://${(await serve()).hostAndPort}`);
    t.after(() => upstream.destroy());
    let [streams, forwarded] = [0, 0];
    // HAProxy does this if the member dies before it has answered.
    const proxy = createServer().on('stream', (stream: ServerHttp2Stream, headers) => {
      stream.on('error', () => undefined);
      if (headers[':path'] !== KVService.Put.path) return stream.close();
      if (streams++ < goAways) return resetAfterGoAway(stream);
      const request = stream.pipe(upstream.request(headers)).resume();
      request.on('error', () => undefined);
      request.on('response', () => {
        forwarded++;
        stream.close(constants.NGHTTP2_REFUSED_STREAM);
      });
    });
    const [put] = await Promise.allSettled([(await connectTo(t, proxy)).put('k', 'v')]);
    assert.equal(forwarded, 1);
    assert.ok(put.status === 'rejected' && toClientError(put.reason, '').maybeApplied);
  });
}

test('writes beyond --max-concurrent-streams wait, and are not refused', async (t) => {
  const client = clientOf(t, (await serve({ maxConcurrentStreams: 2 })).hostAndPort);
  await Promise.all(Array.from({ length: 50 }, () => client.put('k', 'v')));
});

test('a write that crosses the GOAWAY of a stopping member is not left in doubt', async (t) => {
  for (const value of ['', Buffer.alloc(1_000_000)]) {
    const { server, hostAndPort } = await serve();
    const client = clientOf(t, hostAndPort);
    await client.put('k', 'v');
    const [put] = await Promise.allSettled([client.put('k', value), server.close(60_000)]);
    if (put.status === 'rejected') assert.equal(toClientError(put.reason, '').maybeApplied, false);
  }
});

test('a write that grpc-js has no connection for was not applied', async (t) => {
  const channel = new GrpcChannel('127.0.0.1:1');
  t.after(() => channel.close());
  const put = channel.unary({ path: KVService.Put.path, timeoutMs: 60_000 }, Buffer.alloc(0));
  await assert.rejects(put, (thrown) => !toClientError(thrown, '', true).maybeApplied);
});

test('explains a port that closes, resets or answers in HTTP/1.1', async (t) => {
  for (const [answer, expected] of [
    ['', /the peer closed the connection/],
    [null, /the peer closed the connection/],
    ['HTTP/1.1 400 Bad Request\r\n\r\n', /does not serve gRPC/],
  ] as const) {
    const server = createTcpServer((socket) => {
      socket.on('error', () => undefined);
      socket.once('data', () => (answer === null ? socket.resetAndDestroy() : socket.end(answer)));
    });
    await assert.rejects((await connectTo(t, server)).put('k', 'v'), expected);
  }
});

test('explains a server of grpc-js that lacks the services of etcd', async (t) => {
  const server = new grpc.Server();
  t.after(() => server.forceShutdown());
  const injector = server.createConnectionInjector(grpc.ServerCredentials.createInsecure());
  const client = await connectTo(
    t,
    createTcpServer((socket) => injector.injectConnection(socket)),
  );
  await assert.rejects(client.put('k', 'v'), /does not serve etcdserverpb\.KV/);
});

test('a write survives a keepalive ping that becomes due after a GOAWAY', async (t) => {
  const server = createServer();
  const connect = t.mock.method(http2, 'connect');
  const setTimer = t.mock.method(globalThis, 'setTimeout');
  const answered = assert.rejects((await connectTo(t, server)).put('k', 'v'), /arrived/);
  const [stream] = (await once(server, 'stream')) as [ServerHttp2Stream];
  stream.resume().session?.goaway();
  await once(connect.mock.calls[0]!.result!, 'goaway');
  const keepalive = setTimer.mock.calls.find(({ arguments: [, ms] }) => ms === 5_500);
  keepalive!.arguments[0]();
  await sleep(20);
  stream.respond({ 'grpc-status': 3, 'grpc-message': 'arrived' }, { endStream: true });
  await answered;
});

test('a write that exceeds the quota may be applied, unless raftkv says that it was not', () => {
  const { code, message, detail } = toStatus(noSpace(), silentLogger);
  const maybeApplied = (error: ChannelError, isWrite: boolean) =>
    toClientError(error, '', isWrite).maybeApplied;
  assert.equal(maybeApplied(new ChannelError(code, message, detail), true), false);
  assert.equal(maybeApplied(new ChannelError(code, message, ''), true), true);
  assert.equal(maybeApplied(new ChannelError(code, message, ''), false), false);
});
