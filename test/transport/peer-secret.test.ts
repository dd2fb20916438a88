import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { after, test, type TestContext } from 'node:test';
import { silentLogger } from '../../src/lib/logger.js';
import { DEFAULT_RULES } from '../../src/tls/certificate-files.js';
import type { PeerSecret } from '../../src/tls/peer-secret.js';
import { openTls, type PortTls } from '../../src/tls/port-tls.js';
import type { PeerSecurity } from '../../src/transport/dial.js';
import { describeCluster } from '../../src/transport/transport.js';
import { Authority } from '../tls/certificates.js';
import { until } from '../until.js';
import { CLUSTER, knowing, TestMember } from './member.js';
import { PEER, sampleArgs } from './messages.js';

const ME = 0x8e9en;

const authority = new Authority();
after(() => authority.remove());
const secretOf = (...secrets: string[]): PeerSecret => ({
  secrets: secrets.map((text) =>
    Buffer.from(text.padEnd(32, '.')),
  ) as unknown as PeerSecret['secrets'],
  isOptional: false,
});
const optional = (secret: PeerSecret): PeerSecret => ({ ...secret, isOptional: true });
const one = secretOf('one');
const two = secretOf('two');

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
  assert.equal((await describeCluster(url, { secret: one }, 5_000)).memberId, PEER);
  assert.deepEqual(reasons(), []);
});

test('rejects a caller with another secret or none, and both ends log why', async (t) => {
  const { url, handler, reasons } = await listen(t, one);
  const wrong = await call(t, url, { secret: two });
  assert.deepEqual(wrong, {
    isAccepted: false,
    reason: 'the peer does not accept the secret in --peer-secret-file, see its log',
  });
  assert.equal((await call(t, url, {})).isAccepted, false);
  await assert.rejects(describeCluster(url, {}, 5_000));
  assert.deepEqual(handler.asked, []);
  assert.deepEqual(reasons(), [
    'it uses another secret; give all members the same --peer-secret-file',
    'it does not use a secret; set --peer-secret-file there',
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

test('does not call a peer that has no secret', async (t) => {
  const { url, handler } = await listen(t, null);
  assert.deepEqual(await call(t, url, { secret: one }), {
    isAccepted: false,
    reason: 'the peer has no --peer-secret-file',
  });
  assert.deepEqual(handler.asked, []);
});

test('an optional secret is introduced member by member', async (t) => {
  const before = await listen(t, null);
  const during = await listen(t, optional(one));
  const afterwards = await listen(t, one);
  assert.ok((await call(t, during.url, {})).isAccepted);
  assert.ok((await call(t, before.url, { secret: optional(one) })).isAccepted);
  for (const { url } of [during, afterwards]) {
    for (const secret of [one, optional(one)]) {
      assert.ok((await call(t, url, { secret })).isAccepted);
    }
  }
  assert.equal((await call(t, during.url, { secret: two })).isAccepted, false);
});

test('a secret is replaced member by member', async (t) => {
  // First all members accept the new secret, then they use it, then they forget the old one.
  const steps = [one, secretOf('one', 'two'), secretOf('two', 'one'), two];
  for (const [step, secret] of steps.entries()) {
    const { url } = await listen(t, secret);
    for (const other of steps.slice(Math.max(0, step - 1), step + 2)) {
      assert.ok((await call(t, url, { secret: other })).isAccepted, `step ${step}`);
    }
  }
  const { url } = await listen(t, two);
  assert.equal((await call(t, url, { secret: one })).isAccepted, false);
});

/** Passes connections on to the port of `target`, and keeps what the caller has sent. */
async function relay(t: TestContext, target: string) {
  const sent: Buffer[] = [];
  const server = createServer((caller) => {
    const listener = connect(Number(new URL(target).port), '127.0.0.1');
    for (const [from, to] of [
      [caller, listener],
      [listener, caller],
    ] as const) {
      from.on('data', (bytes: Buffer) => {
        if (from === caller) sent.push(bytes);
        to.write(bytes);
      });
      from.on('error', () => undefined).on('close', () => to.destroy());
    }
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => server.close());
  return { sent, port: (server.address() as AddressInfo).port };
}

const closed = (socket: Socket) =>
  new Promise<void>((resolve) => socket.once('close', () => resolve()));

test('a recorded answer is useless, and the secret is never sent', async (t) => {
  const { url, handler } = await listen(t, one);
  const { sent, port } = await relay(t, url);
  assert.ok((await call(t, `http://127.0.0.1:${port}`, { secret: one })).isAccepted);
  const recorded = Buffer.concat(sent);
  assert.ok(one.secrets.every((secret) => !recorded.includes(secret)));
  const before = handler.asked.length;
  const socket = connect(Number(new URL(url).port), '127.0.0.1').on('error', () => undefined);
  const received: Buffer[] = [];
  socket.on('data', (bytes: Buffer) => received.push(bytes)).write(recorded);
  await closed(socket);
  assert.equal(Buffer.concat(received).length, 32, 'only the new nonce');
  assert.equal(handler.asked.length, before);
});

test('connections that break at any point of the handshake do no harm', async (t) => {
  const { url } = await listen(t, one);
  const { sent, port } = await relay(t, url);
  assert.ok((await call(t, `http://127.0.0.1:${port}`, { secret: one })).isAccepted);
  const open = await listen(t, null);
  const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
  const inputs = [Buffer.concat(sent), preface];
  for (let round = 0; round < 400; round++) {
    const target = round % 2 === 0 ? url : open.url;
    const socket = connect(Number(new URL(target).port), '127.0.0.1').on('error', () => undefined);
    await new Promise((resolve) => socket.once('connect', resolve));
    const input = inputs[round % 4 < 2 ? 0 : 1] as Buffer;
    socket.write(input.subarray(0, (round * 7) % 130));
    if (round % 3 === 0) socket.resetAndDestroy();
    else if (round % 3 === 1) setImmediate(() => socket.resetAndDestroy());
    else socket.end();
  }
  assert.ok((await call(t, url, { secret: one })).isAccepted);
  assert.ok((await call(t, open.url, {})).isAccepted);
});

test('an answer for one member is useless at another', async (t) => {
  const { url, reasons } = await listen(t, one);
  assert.equal((await call(t, url, { secret: one }, 5n)).isAccepted, false);
  assert.deepEqual(reasons(), ['it calls member 5 of cluster 7']);
});

test('a connection that only describes the cluster permits no other call', async (t) => {
  const { url, handler } = await listen(t, one);
  const { sent, port } = await relay(t, url);
  await describeCluster(`http://127.0.0.1:${port}`, { secret: one }, 5_000);
  assert.equal(sent[0]?.subarray(8, 32).equals(Buffer.alloc(24)), true, 'the ids are 0');
  assert.deepEqual(handler.asked, []);
});

test('with --peer-auto-tls the secret also detects somebody between two members', async (t) => {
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
  const { url, handler, reasons } = await listen(t, one, tls);
  assert.ok((await call(t, url, { tls: tls.client, secret: one })).isAccepted);
  assert.equal((await call(t, url, { tls: tls.client })).isAccepted, false);
  const before = handler.asked.length;
  // It has a certificate of its own, which nobody verifies, and passes on all that it decrypts.
  const { createServer: createTlsServer, connect: connectTls } = await import('node:tls');
  const { cert, key } = authority.issue('between');
  const options = { cert: readFileSync(cert), key: readFileSync(key) };
  const server = createTlsServer({ ...options, ALPNProtocols: ['h2'] }, (caller) => {
    const listener = connectTls({
      port: Number(new URL(url).port),
      rejectUnauthorized: false,
      ALPNProtocols: ['h2'],
    });
    caller.pipe(listener).pipe(caller);
    caller.on('error', () => undefined).on('close', () => listener.destroy());
    listener.on('error', () => undefined).on('close', () => caller.destroy());
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => server.close());
  const between = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  assert.equal((await call(t, between, { tls: tls.client, secret: one })).isAccepted, false);
  assert.equal(handler.asked.length, before);
  assert.ok(
    reasons().includes('it uses another secret; give all members the same --peer-secret-file'),
  );
});
