import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { test } from 'node:test';
import { dial } from '../../../src/transport/dial.js';
import { until } from '../../support/until.js';
import { lossyProxy } from './lossy-proxy.js';
import { knowing, TestMember } from './member.js';
import { PEER, sampleArgs } from './messages.js';

const ME = 0x8e9en;
const options = { timeout: 60_000 };

test(
  'detects a connection without network, and connects again when the network works',
  options,
  async (t) => {
    const peer = new TestMember(t, PEER);
    const link = await lossyProxy(t, await peer.listen(knowing(ME)));
    const me = new TestMember(t, ME);
    me.transport.setPeers([{ id: PEER, peerURLs: [link.url] }]);
    const ask = () => me.transport.readIndex(PEER, sampleArgs(ME).readIndex);
    assert.ok(await ask());
    link.isCut = true;
    assert.equal(await ask(), null);
    await until('the reason is logged', () => me.reasons.includes('the server does not respond'));
    link.isCut = false;
    await until('the peer replies', async () => (await ask()) !== null);
    assert.deepEqual(
      me.lines
        .filter(({ message }) => message.startsWith('peer is'))
        .map(({ level, message }) => `${level} ${message}`),
      ['info peer is reachable', 'warn peer is unreachable', 'info peer is reachable'],
    );
  },
);

test('says that a peer is silent during the TLS handshake', options, async (t) => {
  const server = createServer((socket) => socket.resume()).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await assert.rejects(dial(url, {}, new AbortController().signal), /no answer within 2 s/);
});
