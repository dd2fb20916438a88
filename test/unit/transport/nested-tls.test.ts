import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../support/until.js';
import { Authority } from '../tls/certificates.js';
import { knowing, secretOf, TestMember, tlsOf } from './member.js';
import { PEER, sampleArgs } from './messages.js';

const ME = 1n;

test('with TLS and a secret, a request ends when its peer gets another URL', async (t) => {
  const authority = new Authority();
  t.after(() => authority.remove());
  const tls = await tlsOf(authority.issue('member'), authority.ca);
  const secret = await secretOf(['a']);
  const { transport } = new TestMember(t, ME, { secret, tls: tls.client });
  const peer = new TestMember(t, PEER, { secret });
  const listenUrls = ['https://127.0.0.1:0'];
  const url = await peer.listen({ listenUrls, tls: tls.server, ...knowing(ME) });
  transport.setPeers([{ id: PEER, peerURLs: [url] }]);
  const ask = () => transport.readIndex(PEER, sampleArgs(ME).readIndex);
  await until('the members are connected', async () => (await ask()) !== null);

  let reply: unknown;
  void ask().then((result) => (reply = result));
  transport.setPeers([{ id: PEER, peerURLs: ['https://127.0.0.1:1'] }]);
  await until('the request has ended', () => reply !== undefined);
  assert.equal(reply, null);
});
