import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { connect as connectPlain } from 'node:net';
import { after, test } from 'node:test';
import { connect as connectTls, type ConnectionOptions, type TLSSocket } from 'node:tls';
import { promisify } from 'node:util';
import { Client, credentials } from '@grpc/grpc-js';
import type { OpenListener } from '../../../../src/api/http/listen.js';
import { RemoteClient } from '../../../../src/client/remote-client.js';
import type { TlsOptions } from '../../../../src/client/tls-options.js';
import type { ServiceTable } from '../../../../src/rpc/handlers.js';
import { DEFAULT_RULES, type TlsRules } from '../../../../src/tls/certificate-files.js';
import { openTls, type TlsPlan } from '../../../../src/tls/port-tls.js';
import { callOf, opening } from '../../http2/raw-client.js';
import { ECHO, testTable } from '../../http2/served.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';
import { Authority, type Pair } from '../../tls/certificates.js';
import { atEnd, callRaw, serve } from '../server.js';

const authority = new Authority();
const stranger = new Authority('stranger');
after(() => {
  authority.remove();
  stranger.remove();
});
const server = authority.issue('server', { commonName: 'server' });
const alice = authority.issue('alice', { commonName: 'alice', hosts: [], usages: ['client'] });

interface Secured {
  readonly crl?: string;
  readonly pair?: Pair;
  readonly rules?: Partial<TlsRules>;
  readonly requiresClientCertificate?: boolean;
  readonly hostnames?: readonly string[];
  readonly listenUrls?: readonly string[];
  readonly table?: ServiceTable;
}

/** Starts a client listener with TLS and records its log. */
async function secured(
  options: Secured = {},
): Promise<{ port: number; lines: LogLine[]; served: OpenListener }> {
  const { crl, pair = server, requiresClientCertificate = true } = options;
  const file = (option: string, path: string | undefined) =>
    path === undefined ? null : { option, path };
  const plan: TlsPlan = {
    cert: file('--cert-file', pair.cert),
    key: file('--key-file', pair.key),
    clientCert: file('--cert-file', pair.cert),
    clientKey: file('--key-file', pair.key),
    ca: requiresClientCertificate ? file('--trusted-ca-file', authority.ca) : null,
    crl: file('--client-crl-file', crl),
    isAuto: false,
    autoValidityYears: 1,
    requiresClientCertificate,
    allowed: { commonNames: [], hostnames: options.hostnames ?? [] },
    checksOrigin: false,
    rules: { ...DEFAULT_RULES, ...options.rules },
  };
  const lines: LogLine[] = [];
  const logger = recordingLogger(lines);
  const tls = await openTls(plan, { dataDir: authority.folder, port: 'client', hosts: [] }, logger);
  const { listenUrls = ['https://127.0.0.1:0'] } = options;
  const { server: served } = await serve({
    listenUrls,
    tls: tls.server,
    logger,
    ...(options.table && { table: options.table }),
  });
  return { port: Number(new URL(served.addresses[0] as string).port), lines, served };
}

/** What a rejected client notices first depends on whether it reads or writes at that moment. */
const CLOSED = /closed the connection|ECONNRESET|EPIPE/;
const trusting: TlsOptions = { caFile: authority.ca };
const asAlice: TlsOptions = { ...trusting, certFile: alice.cert, keyFile: alice.key };

/** Calls Status with raftkv's client. Returns the version or the error text. */
async function ask(
  port: number,
  tls: TlsOptions | null,
  host = '127.0.0.1',
  scheme = 'https://',
): Promise<string> {
  const client = new RemoteClient({
    endpoints: [`${scheme}${host}:${port}`],
    tls,
    dialTimeoutMs: 60_000,
    commandTimeoutMs: 60_000,
  });
  try {
    return (await client.status()).version;
  } catch (thrown) {
    return (thrown as Error).message;
  } finally {
    client.close();
  }
}

/** Connects with TLS but without gRPC. Returns the socket or the error code. */
async function handshake(port: number, options: ConnectionOptions): Promise<TLSSocket | string> {
  const socket = connectTls({
    host: '127.0.0.1',
    port,
    ca: readFileSync(authority.ca),
    ...options,
  });
  atEnd(() => socket.destroy());
  try {
    await once(socket, 'secureConnect');
    return socket;
  } catch (thrown) {
    return (thrown as { code?: string }).code ?? String(thrown);
  }
}

const reasons = (lines: readonly LogLine[]): unknown[] =>
  lines
    .filter(({ message }) => message === 'rejected connection')
    .map(({ fields }) => (fields as { reason: unknown }).reason);

test('serves clients with a trusted certificate, whether their endpoint has a scheme or not', async () => {
  const { port, lines } = await secured();
  assert.equal(await ask(port, asAlice), '3.7.5');
  assert.equal(await ask(port, asAlice, 'localhost', ''), '3.7.5');
  const read = (path: string) => readFileSync(path);
  const pems = { ca: read(authority.ca), cert: read(alice.cert), key: read(alice.key).toString() };
  assert.equal(await ask(port, pems), '3.7.5');
  assert.deepEqual(lines, []);
});

test('rejects clients without a certificate, with an expired one, or with one of an unknown authority', async () => {
  const { port, lines } = await secured();
  assert.match(await ask(port, trusting), CLOSED);
  const eve = stranger.issue('eve', { commonName: 'alice' });
  assert.match(await ask(port, { ...trusting, certFile: eve.cert, keyFile: eve.key }), CLOSED);
  const old = authority.issue('old', { commonName: 'alice', until: Date.now() - 60_000 });
  const read = (path: string) => readFileSync(path);
  const expired = { ca: read(authority.ca), cert: read(old.cert), key: read(old.key) };
  assert.match(await ask(port, expired), CLOSED);
  assert.deepEqual(reasons(lines), [
    'it presented no certificate',
    'its certificate is signed by an unknown authority',
    'its certificate has expired',
  ]);
});

test("raftkv's client does not use an expired certificate file", async () => {
  const { port } = await secured();
  const old = authority.issue('old-file', { until: Date.now() - 60_000 });
  assert.match(
    await ask(port, { ...trusting, certFile: old.cert, keyFile: old.key }),
    /expired at /,
  );
});

test('rejects revoked certificates from the next connection on, with revocation lists in PEM and DER', async () => {
  const crl = authority.revoke('clients.crl', []);
  const { port, lines } = await secured({ crl });
  assert.equal(await ask(port, asAlice), '3.7.5');
  authority.revoke('clients.crl', ['00ff', alice.serial]);
  assert.match(await ask(port, asAlice), CLOSED);
  authority.revoke('clients.crl', ['00ff'], 'der');
  assert.equal(await ask(port, asAlice), '3.7.5');
  authority.write('clients.crl', 'nothing of the kind');
  assert.match(await ask(port, asAlice), CLOSED);
  const [revoked, unreadable] = reasons(lines);
  assert.match(String(revoked), /^certificate serial [0-9A-F]+ revoked \(.+\)$/);
  assert.match(String(unreadable), /^--client-crl-file .*clients\.crl is not a revocation list/);
});

test('the client rejects a server with an untrusted certificate or one for another host', async () => {
  const { port } = await secured();
  const elsewhere = await secured({
    pair: authority.issue('elsewhere', { hosts: ['example.org', '10.1.2.3'] }),
  });
  const files = { certFile: alice.cert, keyFile: alice.key };
  assert.match(
    await ask(port, { ...files, caFile: stranger.ca }),
    /its certificate is signed by an unknown authority/,
  );
  assert.match(await ask(port, { ...files }), /its certificate is signed by an unknown authority/);
  assert.match(
    await ask(elsewhere.port, asAlice),
    /its certificate is not for 127.0.0.1, but for DNS:example.org/,
  );
  assert.equal(await ask(elsewhere.port, { ...asAlice, serverName: 'example.org' }), '3.7.5');
  assert.equal(await ask(port, { ...files, insecureSkipVerify: true }), '3.7.5');
});

test('rejects a client without TLS on a TLS port, and one with TLS on a plaintext port', async () => {
  const { port, lines } = await secured();
  assert.match(
    await ask(port, null, '127.0.0.1', 'http://'),
    /the peer closed the connection; it may .* require TLS/,
  );
  const socket = connectPlain(port, '127.0.0.1');
  socket.end('GET /health HTTP/1.1\r\nhost: a\r\n\r\n');
  socket.resume().on('error', () => undefined);
  await once(socket, 'close');
  assert.deepEqual(reasons(lines), ['the peer does not use TLS']);
  const plain = await serve();
  const plainPort = Number(plain.hostAndPort.split(':')[1]);
  assert.match(await ask(plainPort, asAlice), /TLS|closed the connection/);
});

test('accepts only the configured TLS versions and cipher suites', async () => {
  const { port } = await secured({
    rules: { minVersion: 'TLSv1.3' },
    requiresClientCertificate: false,
  });
  assert.equal(
    await handshake(port, { maxVersion: 'TLSv1.2' }),
    'ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION',
  );
  const both = await handshake(port, { minVersion: 'TLSv1.2' });
  assert.equal(both instanceof Object && both.getProtocol(), 'TLSv1.3');
  const older = await secured({ requiresClientCertificate: false });
  const version = await handshake(older.port, {
    minVersion: 'TLSv1',
    maxVersion: 'TLSv1.1',
    ciphers: 'DEFAULT@SECLEVEL=0',
  });
  assert.equal(typeof version, 'string');
  const ciphers = 'ECDHE-ECDSA-AES256-GCM-SHA384';
  const oneCipher = await secured({
    rules: { ciphers, maxVersion: 'TLSv1.2' },
    requiresClientCertificate: false,
  });
  assert.equal(
    typeof (await handshake(oneCipher.port, { ciphers: 'ECDHE-ECDSA-AES128-GCM-SHA256' })),
    'string',
  );
  const same = await handshake(oneCipher.port, {});
  assert.equal(same instanceof Object && same.getCipher().name, ciphers);
});

test('serves HTTP/1.1 to HTTPS clients, even if they offer HTTP/2 too', async () => {
  const { port } = await secured({ requiresClientCertificate: false });
  for (const ALPNProtocols of [undefined, ['http/1.1'], ['h2', 'http/1.1']]) {
    const socket = await handshake(port, ALPNProtocols ? { ALPNProtocols } : {});
    assert.ok(socket instanceof Object);
    socket.end('GET /version HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n');
    const heard = (await socket.toArray()) as Buffer[];
    assert.match(Buffer.concat(heard).toString(), /^HTTP\/1.1 200 OK[\s\S]*"etcdserver":"3.7.5"/);
  }
  assert.equal(
    await handshake(port, { ALPNProtocols: ['spdy/3'] }),
    'ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL',
  );
  const agent = new Agent({ ca: readFileSync(authority.ca) });
  const asked = request({ host: '127.0.0.1', port, path: '/health', agent }).end();
  const [response] = (await once(asked, 'response')) as [IncomingMessage];
  assert.equal(response.statusCode, 200);
  agent.destroy();
});

test('does not warn of a client whose protocol the port does not serve', async () => {
  const { port, lines } = await secured();
  await handshake(port, { ALPNProtocols: ['spdy/3'] });
  assert.equal(await ask(port, asAlice), '3.7.5');
  assert.deepEqual(reasons(lines), []);
});

test('serves with and without TLS on one address if both URLs are configured', async () => {
  const listenUrls = ['https://127.0.0.1:0', 'http://127.0.0.1:0'];
  const { port } = await secured({ listenUrls, requiresClientCertificate: false });
  assert.equal(await ask(port, trusting), '3.7.5');
  assert.equal(await ask(port, null, '127.0.0.1', 'http://'), '3.7.5');
});

test("the handler gets the common name of the client's certificate, null without one", async () => {
  const { table, seen } = testTable();
  const listenUrls = ['https://127.0.0.1:0', 'http://127.0.0.1:0'];
  const { port } = await secured({ listenUrls, table });
  const read = (path: string) => readFileSync(path);
  const ssl = credentials.createSsl(read(authority.ca), read(alice.key), read(alice.cert));
  for (const [creds, authority] of [
    [ssl, undefined],
    // An invalid :authority, which the server must accept.
    [ssl, '#initially=[127.0.0.1]'],
    [credentials.createInsecure(), undefined],
  ] as const) {
    const options = authority === undefined ? {} : { 'grpc.default_authority': authority };
    const client = new Client(`127.0.0.1:${port}`, creds, {
      ...options,
      // Node.js 26 refuses an IP address as the server name of TLS.
      'grpc.ssl_target_name_override': 'localhost',
      'grpc.use_local_subchannel_pool': 1,
    });
    await callRaw(client, ECHO, Buffer.alloc(0));
    client.close();
  }
  const names = seen.contexts.map(({ peerCommonName }) => peerCommonName);
  assert.deepEqual(names, ['alice', 'alice', null]);
});

test('the handler gets the address of a client that has already reset its connection', async () => {
  const { table, seen } = testTable();
  const listenUrls = ['https://127.0.0.1:0', 'http://127.0.0.1:0'];
  const { port } = await secured({ requiresClientCertificate: false, table, listenUrls });
  for (const isSecure of [false, true, false, true]) {
    const connection = connectPlain(port, '127.0.0.1');
    await once(connection, 'connect');
    const socket = isSecure
      ? connectTls({ socket: connection, ca: authority.pem, ALPNProtocols: ['h2'] })
      : connection;
    if (isSecure) await once(socket, 'secureConnect');
    const written = promisify((bytes: Buffer, done: () => void) => socket.write(bytes, done));
    await written(Buffer.concat([opening, callOf(1, ECHO)]));
    connection.resetAndDestroy();
    // By the time this request is answered, the server has read the input of the other connection.
    assert.equal((await fetch(`http://127.0.0.1:${port}/version`)).status, 200);
  }
  for (const { peerAddress } of seen.contexts) assert.match(peerAddress, /^127\.0\.0\.1:\d+$/);
});

test('accepts only client certificates for allowed hosts', async () => {
  const { port, lines } = await secured({ hostnames: ['good.example'] });
  const good = authority.issue('good', { hosts: ['good.example'] });
  assert.equal(await ask(port, { ...trusting, certFile: good.cert, keyFile: good.key }), '3.7.5');
  assert.match(await ask(port, asAlice), CLOSED);
  assert.deepEqual(reasons(lines), ['its certificate (alice) has no allowed name']);
});

test('uses a renewed certificate without a restart, once certificate and key match', async () => {
  const pair = authority.issue('renewed', { commonName: 'first' });
  const { port, lines } = await secured({ pair, requiresClientCertificate: false });
  const shown = async () => {
    const socket = await handshake(port, {});
    return socket instanceof Object ? socket.getPeerCertificate().subject.CN : socket;
  };
  assert.equal(await shown(), 'first');
  const key = readFileSync(pair.key);
  authority.issue('renewed', { commonName: 'second' });
  const newKey = readFileSync(pair.key);
  authority.write('renewed.key', key);
  assert.equal(await shown(), 'first');
  authority.write('renewed.key', newKey);
  assert.equal(await shown(), 'second');
  assert.deepEqual(
    lines.map(({ message }) => message),
    ['cannot reload certificates', 'reloaded certificates'],
  );
});

test('the error for an unusable file names the option and the file', async () => {
  const other = authority.issue('other');
  const cases: [Pair, RegExp][] = [
    [{ ...server, cert: '/no/such.crt' }, /^--cert-file \/no\/such\.crt does not exist$/],
    [{ ...server, cert: authority.folder }, /^--cert-file .* is a directory; name a file$/],
    [
      { ...server, key: other.key },
      /^--key-file .*other\.key is not the key of --cert-file .*server\.crt; use a matching pair/,
    ],
    [{ ...server, cert: server.key }, /^--cert-file .*server\.key contains no PEM certificate$/],
    [{ ...server, key: server.cert }, /^--key-file .*server\.crt contains no PEM private key$/],
    [
      authority.issue('over', { until: Date.now() - 60_000 }),
      /^--cert-file .*over\.crt expired at .*; renew it$/,
    ],
  ];
  for (const [pair, expected] of cases) {
    await assert.rejects(secured({ pair }), (error: Error & { code: string }) => {
      assert.match(error.message, expected);
      return error.code === 'TLS_BAD_FILE';
    });
  }
  await assert.rejects(
    secured({ crl: server.cert }),
    /^TlsFileError: --client-crl-file .* is not a revocation list/,
  );
});

test('warns once about a certificate that expires soon', async () => {
  const pair = authority.issue('short', { until: Date.now() + 3_600_000 });
  const { port, lines } = await secured({ pair, requiresClientCertificate: false });
  for (let i = 0; i < 2; i++) assert.equal(await ask(port, trusting), '3.7.5');
  assert.deepEqual(
    lines.map(({ message, fields }) => [message, fields['file']]),
    [['certificate expires soon, or has expired', pair.cert]],
  );
});

test('does not resume TLS sessions, so that it checks the certificate of each connection', async () => {
  const { port } = await secured();
  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
    const options = { cert: readFileSync(alice.cert), key: readFileSync(alice.key), maxVersion };
    const before = await handshake(port, options);
    assert.ok(before instanceof Object);
    let session = before.getSession();
    before.on('session', (later) => (session = later));
    before.end('GET /version HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n');
    await before.toArray();
    const again = await handshake(port, { ...options, ...(session ? { session } : {}) });
    assert.equal(again instanceof Object && again.isSessionReused(), false);
  }
});
