import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { test } from 'node:test';
import { ServerConnection } from '../../../src/http2/server-connection.js';
import { dial } from '../../../src/transport/dial.js';
import { Relay } from '../../support/relay.js';
import { until } from '../../support/until.js';
import { knowing, TestMember } from './member.js';
import { PEER, sampleArgs } from './messages.js';

const ME = 0x8e9en;
const options = { timeout: 60_000 };

test(
  'detects a connection without network, and connects again when the network works',
  options,
  async (t) => {
    const peer = new TestMember(t, PEER);
    const link = await new Relay(await peer.listen(knowing(ME))).open();
    t.after(() => link.close());
    // Like a cut cable, it swallows everything and closes nothing.
    let isCut = false;
    link.onConnection = (connection) => {
      const staysLost = isCut;
      connection.passes = () => !isCut && !staysLost;
    };
    const me = new TestMember(t, ME);
    me.transport.setPeers([{ id: PEER, peerURLs: [`http://${link.endpoint}`] }]);
    const ask = () => me.transport.readIndex(PEER, sampleArgs(ME).readIndex);
    assert.ok(await ask());
    isCut = true;
    assert.equal(await ask(), null);
    await until('the reason is logged', () => me.reasons.includes('the server does not respond'));
    isCut = false;
    await until('the peer replies', async () => (await ask()) !== null);
    assert.deepEqual(
      me.lines
        .filter(({ message }) => message.startsWith('peer is'))
        .map(({ level, message }) => `${level} ${message}`),
      ['info peer is reachable', 'warn peer is unreachable', 'info peer is reachable'],
    );
  },
);

test('keeps an idle connection to a peer that answers pings', options, async (t) => {
  const me = new TestMember(t, ME);
  const url = await new TestMember(t, PEER).listen(knowing(ME));
  const pings = t.mock.method(ServerConnection.prototype, 'onPing').mock;
  me.transport.setPeers([{ id: PEER, peerURLs: [url] }]);
  const connections = () => new Set(pings.calls.map((call) => call.this)).size;
  await until('a connection has a second ping', () => pings.callCount() > connections());
});

test('says that a peer is silent during the TLS handshake', options, async (t) => {
  const server = createServer((socket) => socket.resume()).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await assert.rejects(dial(url, {}, new AbortController().signal), /no answer within 2 s/);
});
