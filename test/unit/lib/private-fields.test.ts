import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import * as http from 'node:http';
import * as http2 from 'node:http2';
import * as net from 'node:net';
import { after, test, type TestContext } from 'node:test';
import * as tls from 'node:tls';
import { GrpcChannel } from '../../../src/client/grpc-channel.js';
import { BTree } from '../../../src/lib/btree.js';
import {
  enforceHeadersTimeout,
  interceptHttpParser,
  onResponseEnded,
  rootOf,
  setServerContext,
  type TreeNode,
  wrappedSocket,
} from '../../../src/lib/private-fields.js';
import { peek } from '../../../src/net/peek.js';
import { Authority } from '../tls/certificates.js';

const REQUEST = 'GET /first HTTP/1.1\r\nHost: a\r\n\r\n';
/** Much longer than any connection takes. */
const TIMEOUT_MS = 120_000;

const authority = new Authority();
after(() => authority.remove());

function identityOf(commonName: string) {
  const { cert, key } = authority.issue(commonName, { commonName });
  return { cert: readFileSync(cert), key: readFileSync(key) };
}

/** Returns the port. Its connections are closed after the test. */
async function listen(t: TestContext, onConnection: (socket: net.Socket) => void): Promise<number> {
  const server = net.createServer((socket) => {
    // A reset by the other side is a normal end of these connections.
    socket.on('error', () => socket.destroy());
    t.after(() => socket.destroy());
    onConnection(socket);
  });
  t.after(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as net.AddressInfo).port;
}

/** Connects to a server that does not listen itself. */
async function connectTo(t: TestContext, server: net.Server): Promise<net.Socket> {
  const socket = net.connect(
    await listen(t, (accepted) => server.emit('connection', accepted)),
    '127.0.0.1',
  );
  t.after(() => socket.destroy());
  return socket;
}

async function handshake(socket: net.Socket, ALPNProtocols: string[] = []): Promise<tls.TLSSocket> {
  const secure = tls.connect({ socket, ca: authority.pem, servername: 'localhost', ALPNProtocols });
  await once(secure, 'secureConnect');
  return secure;
}

test('a TLS socket knows the socket below it', async (t) => {
  const server = tls.createServer(identityOf('server'));
  const events = Promise.all([once(server, 'connection'), once(server, 'secureConnection')]);
  await handshake(await connectTo(t, server));
  const [[plain], [secure]] = (await events) as [[net.Socket], [net.Socket]];
  assert.ok(wrappedSocket(secure) === plain);
  assert.equal(wrappedSocket(plain), null);
});

test('a TLS server uses the context that was set last', async (t) => {
  const server = tls.createServer({});
  for (const name of ['first', 'second']) {
    setServerContext(server, tls.createSecureContext(identityOf(name)));
    const secure = await handshake(await connectTo(t, server));
    assert.equal(secure.getPeerCertificate().subject.CN, name);
  }
});

test('a TLS server reads the bytes that were put back into a socket', async (t) => {
  const server = tls.createServer({ ...identityOf('server'), handshakeTimeout: TIMEOUT_MS });
  const port = await listen(t, (accepted) =>
    peek(accepted, 5, () => server.emit('connection', accepted)),
  );
  const secure = await handshake(net.connect(port, '127.0.0.1'));
  assert.equal(secure.authorized, true);
  secure.destroy();
});

test('OpenSSL gives the known reasons for a peer that speaks another protocol', async (t) => {
  const server = tls.createServer({ ...identityOf('server'), ALPNProtocols: ['http/1.1'] });
  const failed = once(server, 'tlsClientError') as Promise<[{ reason: string }]>;
  (await connectTo(t, server)).on('error', () => undefined).write(REQUEST);
  assert.equal((await failed)[0].reason, 'http request');
  await assert.rejects(handshake(await connectTo(t, server), ['h2']), {
    reason: /no application protocol$/,
  });
  await assert.rejects(handshake(await connectTo(t, http.createServer())), {
    reason: 'wrong version number',
  });
});

test('the HTTP parser gets only the data that is passed on to it', async (t) => {
  const server = http.createServer();
  server.on('connection', (socket: net.Socket) => {
    const parse = interceptHttpParser(socket, (chunk) =>
      parse(Buffer.from(String(chunk).replace('first', 'changed'))),
    );
  });
  (await connectTo(t, server)).write(REQUEST);
  const [request] = (await once(server, 'request')) as [http.IncomingMessage];
  assert.equal(request.url, '/changed');
});

test('an HTTP server that never listens enforces the timeout for headers', async (t) => {
  const limits = { headersTimeout: 1, requestTimeout: 0, connectionsCheckingInterval: 10 };
  const server = http.createServer(limits);
  enforceHeadersTimeout(server);
  t.after(() => server.close());
  (await connectTo(t, server)).on('error', () => undefined).write(REQUEST.trimEnd());
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const [error] = (await once(server, 'clientError', { signal })) as [{ code: string }];
  assert.equal(error.code, 'ERR_HTTP_REQUEST_TIMEOUT');
});

test('when a response has ended, its socket counts the bytes that are not sent', async (t) => {
  const server = http.createServer();
  (await connectTo(t, server)).pause().write(REQUEST);
  const [{ socket }, response] = (await once(
    server,
    'request',
  )) as Parameters<http.RequestListener>;
  const counts: number[] = [];
  onResponseEnded(response, () => counts.push(socket.writableLength));
  // More than the operating system takes for a client that does not read.
  const body = Buffer.alloc(64 * 1024 * 1024);
  response.write('begin');
  await new Promise(setImmediate);
  assert.equal(String(counts), '');
  response.end(body);
  await new Promise(setImmediate);
  assert.ok(counts.length === 1 && counts[0]! >= body.length, String(counts));
});

test('the nodes of a BTree know their size, and the last key of each child', () => {
  const keys = Array.from({ length: 100 }, (_, key) => key);
  const tree = new BTree<number, null>(undefined, undefined, 4);
  for (const key of keys) tree.set(key, null);
  const keysBelow = (node: TreeNode<number>): readonly number[] => {
    const parts = node.children?.map(keysBelow) ?? node.keys.map((key) => [key]);
    assert.deepEqual(
      node.keys,
      parts.map((part) => part.at(-1)),
    );
    assert.equal(node.size(), parts.flat().length);
    return parts.flat();
  };
  assert.ok(rootOf(tree).children);
  assert.deepEqual(keysBelow(rootOf(tree)), keys);
});

test('grpc-js connects with our handshake, and its message has the reason of a failure', async (t) => {
  const server = http2.createSecureServer(identityOf('server'));
  const port = await listen(t, (socket) => server.emit('connection', socket));
  const connectAs = (serverName: string) => {
    const channel = new GrpcChannel(`127.0.0.1:${port}`, { ca: authority.pem, serverName });
    return channel.ready(TIMEOUT_MS).finally(() => channel.close());
  };
  await connectAs('localhost');
  await assert.rejects(connectAs('other'), ({ message }: Error) => {
    assert.match(message, /its certificate is not for other/);
    assert.doesNotMatch(message, /Last error|Resolution note/);
    return true;
  });
});

test('V8 has the flags that tune its garbage collector', () => {
  const { stdout } = spawnSync(process.execPath, ['--v8-options'], { encoding: 'utf8' });
  assert.match(stdout, /^ +--allocation-site-pretenuring /m);
  assert.match(stdout, /^ +--heap-growing-percent /m);
});
