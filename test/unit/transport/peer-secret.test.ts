import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { after, test, type TestContext } from 'node:test';
import { connect as connectTls, createServer as createTlsServer, TLSSocket } from 'node:tls';
import { silentLogger } from '../../../src/lib/logger.js';
import { read } from '../../../src/net/handshake.js';
import { DEFAULT_RULES } from '../../../src/tls/certificate-files.js';
import type { PeerSecret } from '../../../src/tls/peer-secret.js';
import { openTls, type PortTls } from '../../../src/tls/port-tls.js';
import { dial, type PeerSecurity } from '../../../src/transport/dial.js';
import { describeCluster } from '../../../src/transport/join.js';
import { openPeerPort } from '../../../src/transport/server.js';
import { Relay } from '../../support/relay.js';
import { needs } from '../../support/systems.js';
import { until } from '../../support/until.js';
import { Authority } from '../tls/certificates.js';
import { CLUSTER, knowing, secretOf, TestMember } from './member.js';
import { PEER, sampleArgs } from './messages.js';

const ME = 0x8e9en;

const authority = new Authority();
after(() => authority.remove());
const one = await secretOf(['one']);
const two = await secretOf(['two']);
const [{ id: ID_OF_ONE }] = await one.keys();
const GREETING = Buffer.concat([Buffer.from('RAFTKV/2'), ID_OF_ONE, ID_OF_ONE]);

const stranger = authority.issue('stranger');
const STRANGER = { cert: readFileSync(stranger.cert), key: readFileSync(stranger.key) };

/** The peer port of a member, and what it logs. */
async function listen(t: TestContext, secret: PeerSecret | null, tls: PortTls | null = null) {
  const member = new TestMember(t, PEER, { secret });
  const url = await member.listen({
    listenUrls: [`${tls ? 'https' : 'http'}://127.0.0.1:0`],
    tls: tls?.server ?? null,
    ...knowing(ME),
    describeCluster: () => ({
      clusterId: CLUSTER,
      members: [],
      removedIds: [],
      memberId: PEER,
      commandVersion: 1,
      timeline: undefined,
      ancestorAuthVersions: [],
      isLeaderless: false,
    }),
  });
  return { url, handler: member.handler, reasons: () => member.reasons };
}

/** Whether a member gets replies, and why not. */
async function call(t: TestContext, url: string, security: PeerSecurity, peer = PEER) {
  const me = new TestMember(t, ME, security);
  me.transport.setPeers([{ id: peer, peerURLs: [url] }]);
  const reply = await me.transport.requestVote(peer, sampleArgs(ME).requestVote);
  me.transport.close();
  return { isAccepted: reply !== null, reason: me.reasons[0] };
}

test('members with the same secret accept each other, for all calls', async (t) => {
  const { url, reasons } = await listen(t, one);
  assert.deepEqual(await call(t, url, { secret: one }), { isAccepted: true, reason: undefined });
  assert.equal((await describeCluster({ url, secret: one, timeoutMs: 5_000 })).memberId, PEER);
  assert.deepEqual(reasons(), []);
});

test('rejects a caller with another secret or none, and both ends log why', async (t) => {
  const { url, handler, reasons } = await listen(t, one);
  const wrong = await call(t, url, { secret: two });
  assert.deepEqual(wrong, {
    isAccepted: false,
    reason: 'the peer uses another secret; give all members the same --peer-secret-file',
  });
  assert.equal((await call(t, url, {})).isAccepted, false);
  await assert.rejects(describeCluster({ url, timeoutMs: 5_000 }));
  assert.deepEqual(handler.asked, []);
  assert.deepEqual(reasons(), [
    'it uses another secret; give all members the same --peer-secret-file',
    'it does not use a secret; set --peer-secret-file on that peer',
  ]);
});

test('warns about a peer that may be absent only when it should run', async (t) => {
  const { url } = await listen(t, one);
  let mayBeAbsent = true;
  const me = new TestMember(t, ME, { secret: two, mayBeAbsent: () => mayBeAbsent });
  const hasWarned = () => me.lines.some(({ level }) => level === 'warn');
  me.transport.setPeers([{ id: PEER, peerURLs: [url] }]);
  assert.equal(await me.transport.requestVote(PEER, sampleArgs(ME).requestVote), null);
  assert.equal(hasWarned(), false);
  mayBeAbsent = false;
  await until('it warns', hasWarned);
});

test('a member learns that the replica at the address of its peer is not a member', async (t) => {
  const listenUrls = ['http://127.0.0.1:0'];
  const server = await openPeerPort({ logger: silentLogger, secret: one }, { listenUrls });
  t.after(() => server.close());
  assert.deepEqual(await call(t, server.addresses[0] as string, { secret: one }), {
    isAccepted: false,
    reason: 'the called replica is not a member yet',
  });
});

test('does not call a peer that has no secret', async (t) => {
  const { url, handler } = await listen(t, null);
  assert.deepEqual(await call(t, url, { secret: one }), {
    isAccepted: false,
    reason: 'the peer has no --peer-secret-file',
  });
  assert.deepEqual(handler.asked, []);
});

test('an optional secret is introduced member by member', async (t) => {
  const optional = await secretOf(['one'], true);
  const before = await listen(t, null);
  const during = await listen(t, optional);
  const afterwards = await listen(t, one);
  assert.ok((await call(t, during.url, {})).isAccepted);
  assert.ok((await call(t, before.url, { secret: optional })).isAccepted);
  for (const { url } of [during, afterwards]) {
    for (const secret of [one, optional]) {
      assert.ok((await call(t, url, { secret })).isAccepted);
    }
  }
  assert.equal((await call(t, during.url, { secret: two })).isAccepted, false);
});

test('members connect if they have a secret in common, in either line', async (t) => {
  for (const both of [await secretOf(['one', 'two']), await secretOf(['two', 'one'])]) {
    for (const other of [one, two, both]) {
      assert.ok((await call(t, (await listen(t, both)).url, { secret: other })).isAccepted);
      assert.ok((await call(t, (await listen(t, other)).url, { secret: both })).isAccepted);
    }
  }
});

test('each end closes the connections of a secret that it has removed', async (t) => {
  const [ofListener, ofCaller] = [['one'], ['one']];
  const listening = await listen(t, await secretOf(ofListener));
  const streams = [
    await connected(t, listening.url, one),
    await connected(t, (await listen(t, one)).url, await secretOf(ofCaller)),
  ];
  ofListener[0] = ofCaller[0] = 'two';
  await until('both are closed', () => streams.every(({ destroyed }) => destroyed));
  assert.equal((await call(t, listening.url, { secret: one })).isAccepted, false);
  assert.ok((await call(t, listening.url, { secret: two })).isAccepted);
});

test('all releases derive the same key from a secret', () => {
  assert.equal(ID_OF_ONE.toString('hex'), '2091b191a53b33c4');
});

/** A connection that stays open: it begins HTTP/2, and ignores what it receives. */
async function connected(t: TestContext, url: string, secret: PeerSecret) {
  const { stream } = await dial(url, { secret }, t.signal);
  t.after(() => stream.destroy());
  stream.resume().write(PREFACE);
  return stream;
}

/** With an empty SETTINGS frame. */
const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0');

function socketTo(t: TestContext, url: string, localAddress = '127.0.0.1'): Socket {
  const socket = connect({ port: Number(new URL(url).port), host: '127.0.0.1', localAddress });
  socket.on('error', () => undefined);
  t.after(() => socket.destroy());
  return socket;
}

async function serve(t: TestContext, onSocket: (socket: Socket) => unknown): Promise<string> {
  const server = createServer((socket) => {
    t.after(() => socket.destroy());
    onSocket(socket.on('error', () => undefined));
  });
  t.after(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test('rejects a caller that knows only the id of the key', async (t) => {
  const { url, reasons } = await listen(t, one);
  for (const options of [STRANGER, {}, { ...STRANGER, maxVersion: 'TLSv1.2' as const }]) {
    const socket = socketTo(t, url);
    socket.write(GREETING);
    assert.deepEqual(await read(socket, 8), ID_OF_ONE);
    const secure = connectTls({ socket, rejectUnauthorized: false, ...options });
    secure.on('error', () => undefined).on('data', () => assert.fail('it got an answer'));
    secure.write(PREFACE);
    await closed(secure);
  }
  await until('it has logged both reasons', () => reasons().length === 2);
  assert.deepEqual(reasons(), [
    'it claims to have the secret, but does not have the key that is derived from the secret',
    'unsupported protocol',
  ]);
});

const OTHER_HOST = '127.0.0.2';
const twoHosts = needs(OTHER_HOST);

/** A connection on which the listener waits for the handshake. */
async function greeted(t: TestContext, url: string, from?: string): Promise<Socket> {
  const socket = socketTo(t, url, from);
  socket.write(GREETING);
  await read(socket, ID_OF_ONE.length);
  return socket;
}

test(
  'the connections of an unauthenticated client displace only each other',
  twoHosts,
  async (t) => {
    t.mock.method(performance, 'now', () => 0);
    const url = await new TestMember(t, PEER, { secret: one }).listen({ maxConnections: 8 });
    const idle = await connected(t, url, one);
    await once(idle, 'data');
    const connecting = await greeted(t, url);
    for (let count = 0; count < 20; count++) await greeted(t, url, OTHER_HOST);
    const [key] = await one.keys();
    await once((await key.connect(connecting)).end(PREFACE), 'data');
    assert.equal(idle.readableEnded || idle.destroyed, false);
  },
);

test(
  'a handshake does not wait for all the handshakes of an unauthenticated client',
  twoHosts,
  async (t) => {
    const { url } = await listen(t, one);
    const clientHello = await new Promise<Buffer>((write) => {
      connectTls({ socket: new Duplex({ read() {}, write }) });
    });
    const sockets: Socket[] = [];
    while (sockets.length < 30) sockets.push(await greeted(t, url, OTHER_HOST));
    const ofMember = await greeted(t, url);
    let answers = 0;
    for (const socket of sockets) socket.once('data', () => answers++).write(clientHello);
    ofMember.write(clientHello);
    await once(ofMember, 'data');
    assert.ok(answers < 15, `${answers} handshakes of the stranger came first`);
  },
);

test('rejects a listener that knows only the id of the key', async (t) => {
  const url = await serve(t, async (socket) => {
    await read(socket, GREETING.length);
    socket.write(ID_OF_ONE, () => new TLSSocket(socket, { isServer: true, ...STRANGER }));
  });
  await assert.rejects(
    describeCluster({ url, secret: one, timeoutMs: 60_000 }),
    /does not have the key that is derived from the secret/,
  );
});

/** Passes connections on to the port of `target`, and keeps what the caller has sent. */
async function relay(t: TestContext, target: string) {
  const sent: Buffer[] = [];
  const tap = await new Relay(target).open();
  t.after(() => tap.close());
  tap.onConnection = ({ caller }) => caller.on('data', (bytes: Buffer) => sent.push(bytes));
  return { sent, port: tap.port };
}

const closed = (socket: Socket) =>
  new Promise<void>((resolve) => socket.once('close', () => resolve()));

test('a recorded connection cannot be replayed', async (t) => {
  const { url, reasons } = await listen(t, one);
  const { sent, port } = await relay(t, url);
  await describeCluster({ url: `http://127.0.0.1:${port}`, secret: one, timeoutMs: 60_000 });
  const socket = socketTo(t, url);
  socket.resume().write(Buffer.concat(sent));
  await closed(socket);
  await until('it logs why', () => reasons().some((reason) => /bad record mac/.test(reason)));
});

test('connections that break at any point of the handshake do no harm', async (t) => {
  const { url } = await listen(t, one);
  const { sent, port } = await relay(t, url);
  await describeCluster({ url: `http://127.0.0.1:${port}`, secret: one, timeoutMs: 60_000 });
  const open = await listen(t, null);
  const inputs = [Buffer.concat(sent), PREFACE, Buffer.alloc(64)];
  for (let round = 0; round < 400; round++) {
    const target = round % 2 === 0 ? url : open.url;
    const socket = connect(Number(new URL(target).port), '127.0.0.1').on('error', () => undefined);
    await new Promise((resolve) => socket.once('connect', resolve));
    const input = inputs[Math.floor(round / 6) % 3] as Buffer;
    socket.write(input.subarray(0, (round * 37) % (input.length + 1)));
    if (round % 3 === 0) socket.resetAndDestroy();
    else if (round % 3 === 1) setImmediate(() => socket.resetAndDestroy());
    else socket.end();
  }
  assert.ok((await call(t, url, { secret: one })).isAccepted);
  assert.ok((await call(t, open.url, {})).isAccepted);
});

test('a connection that is forwarded to another member is refused', async (t) => {
  const { url, handler, reasons } = await listen(t, one);
  assert.equal((await call(t, url, { secret: one }, 5n)).isAccepted, false);
  assert.match(reasons().join(), /wants to reach member 5, but this is/);
  assert.deepEqual(handler.asked, []);
});

test('a listener that closes the connection is offered no proof', async (t) => {
  const received: Buffer[] = [];
  const url = await serve(t, async (socket) => {
    received.push(await read(socket, GREETING.length));
    socket.destroy();
  });
  await assert.rejects(connected(t, url, one), /closed the connection/);
  assert.deepEqual(received, [GREETING]);
});

test('with --peer-auto-tls, an attacker who decrypts the outer TLS reads nothing', async (t) => {
  const plan = {
    cert: null,
    key: null,
    clientCert: null,
    clientKey: null,
    ca: null,
    crl: null,
    isAuto: true,
    autoValidityYears: 1,
    requiresClientCertificate: false,
    checksOrigin: true,
    rules: DEFAULT_RULES,
    allowed: { commonNames: [], hostnames: [] },
  };
  const tls = await openTls(
    plan,
    { dataDir: authority.folder, port: 'peer', hosts: ['127.0.0.1'] },
    silentLogger,
  );
  const { url } = await listen(t, one, tls);
  assert.ok((await call(t, url, { tls: tls.client, secret: one })).isAccepted);
  assert.equal((await call(t, url, { tls: tls.client })).isAccepted, false);
  const seen: Buffer[] = [];
  // It has a certificate of its own, which nobody verifies, and passes on all that it decrypts.
  const server = createTlsServer({ ...STRANGER, ALPNProtocols: ['h2'] }, (caller) => {
    const listener = connectTls({
      port: Number(new URL(url).port),
      rejectUnauthorized: false,
      ALPNProtocols: ['h2'],
    });
    caller.pipe(listener).pipe(caller);
    caller.on('data', (bytes: Buffer) => seen.push(bytes));
    caller.on('error', () => undefined).on('close', () => listener.destroy());
    listener.on('error', () => undefined).on('close', () => caller.destroy());
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => server.close());
  const between = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await describeCluster({ url: between, tls: tls.client, secret: one, timeoutMs: 60_000 });
  assert.ok(Buffer.concat(seen).includes(GREETING));
  assert.ok(!Buffer.concat(seen).includes('HTTP/2.0'));
});
