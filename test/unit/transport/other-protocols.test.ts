// What members log when the other end of a connection is a proxy, or disagrees about TLS.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import { after, test, type TestContext } from 'node:test';
import type { PeerSecret } from '../../../src/tls/peer-secret.js';
import { until } from '../../support/until.js';
import { Authority } from '../tls/certificates.js';
import { knowing, secretOf, TestMember, tlsOf } from './member.js';
import { PEER } from './messages.js';

const ME = 1n;
const SECRET = await secretOf(['a']);

const authority = new Authority();
after(() => authority.remove());
const pair = authority.issue('member');
const tls = await tlsOf(pair, authority.ca);

async function addressOf(t: TestContext, server: Server): Promise<string> {
  t.after(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function calling(t: TestContext, url: string, secret: PeerSecret | null): TestMember {
  const member = new TestMember(t, ME, { secret, tls: tls.client });
  member.transport.setPeers([{ id: PEER, peerURLs: [url] }]);
  return member;
}

/** On a busy machine, other attempts may fail with a timeout. */
async function logs(member: TestMember, expected: RegExp): Promise<void> {
  await until('it logs the reason', () =>
    member.reasons.some((reason) => expected.test(reason)),
  ).catch(() => assert.fail(`expected ${String(expected)}, found: ${member.reasons.join('; ')}`));
}

for (const secret of [null, SECRET]) {
  const kind = secret === null ? 'without a secret' : 'with a secret';

  test(`${kind}: the peer is behind a proxy that speaks HTTP/1.1`, async (t) => {
    const files = { cert: readFileSync(pair.cert), key: readFileSync(pair.key) };
    const urls = [
      `http://${await addressOf(t, createServer())}`,
      `https://${await addressOf(t, createHttpsServer(files))}`,
    ];
    for (const url of urls) {
      await logs(calling(t, url, secret), /answers in HTTP\/1\.1.* must forward TCP/);
    }
  });

  test(`${kind}: a caller speaks HTTP/1.1`, async (t) => {
    const peer = new TestMember(t, PEER, { secret });
    const response = await fetch(`${await peer.listen()}/version`);
    assert.equal(response.status, 505);
    assert.match(await response.text(), /peer port of raftkv/);
    await logs(peer, /^it speaks HTTP\/1\.1/);
  });

  test(`${kind}: only the caller uses TLS`, async (t) => {
    const peer = new TestMember(t, PEER, { secret });
    const url = (await peer.listen(knowing(ME))).replace('http:', 'https:');
    await logs(calling(t, url, secret), /^the peer does not use TLS$/);
    await logs(peer, /^it uses TLS, but this port does not/);
  });

  test(`${kind}: only the listener uses TLS`, async (t) => {
    const peer = new TestMember(t, PEER, { secret });
    const url = await peer.listen({ listenUrls: ['https://127.0.0.1:0'], tls: tls.server });
    await logs(calling(t, url.replace('https:', 'http:'), secret), /expects? TLS/);
    await logs(peer, /^the peer does not use TLS$/);
  });
}

test('a secret does not pass through a proxy that speaks HTTP/2', async (t) => {
  const url = `http://${await addressOf(t, createHttp2Server())}`;
  await logs(calling(t, url, SECRET), /answers in HTTP\/2 .* must forward TCP/);
});
