// A connection that ends at any moment must neither crash the process nor leave memory behind.
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { silentLogger } from '../../../src/lib/logger.js';
import { Relay } from '../../support/relay.js';
import { until } from '../../support/until.js';
import { Authority } from '../../unit/tls/certificates.js';
import { knowing, secretOf, TestMember, tlsOf } from '../../unit/transport/member.js';
import { PEER, sampleArgs } from '../../unit/transport/messages.js';
import { dataBytes, MAX_GROWTH_BYTES } from '../repetition/repeat.js';

const ME = 1n;
/** Each round opens two connections. */
const ROUNDS = 1_000;
const WARM_UP = 100;
const proposals = [Buffer.alloc(100_000)];

/** Two members. The first one reaches the second one through a proxy. */
async function pair(t: TestContext, scheme: string, hasSecret: boolean) {
  const authority = new Authority();
  t.after(() => authority.remove());
  const tls = await tlsOf(authority.issue('member'), authority.ca);
  const secret = hasSecret ? await secretOf(['a']) : null;
  const me = new TestMember(t, ME, { secret, tls: tls.client, logger: silentLogger });
  const peer = new TestMember(t, PEER, { secret, logger: silentLogger });
  const listenUrls = [`${scheme}://127.0.0.1:0`];
  const peerUrl = await peer.listen({ listenUrls, tls: tls.server, ...knowing(ME) });
  const proxy = await new Relay(peerUrl).open();
  t.after(() => proxy.close());
  const url = `${scheme}://${proxy.endpoint}`;
  const open = () => me.transport.setPeers([{ id: PEER, peerURLs: [url] }]);
  const send = (from: TestMember, to: bigint) =>
    from.transport.forwardProposals(to, { term: 7, originId: from.id, proposals });
  const ask = () => me.transport.readIndex(PEER, sampleArgs(ME).readIndex);
  /** Runs `play`, and checks that it leaves no memory behind. */
  const repeat = async (play: (round: number) => Promise<unknown>) => {
    let usedBytes = 0;
    for (let round = 0; round < WARM_UP + ROUNDS; round++) {
      if (round === WARM_UP) usedBytes = dataBytes();
      await play(round);
      me.handler.asked.length = peer.handler.asked.length = 0;
    }
    await until('the memory is freed', () => dataBytes() < usedBytes + MAX_GROWTH_BYTES);
  };
  return { me, peer, sockets: proxy.callers, open, send, ask, repeat };
}

async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn++) await setImmediate();
}

for (const [kind, scheme, hasSecret] of [
  ['plain', 'http', false],
  ['secret', 'http', true],
  ['TLS', 'https', false],
  ['TLS and secret', 'https', true],
] as const) {
  test(`${2 * ROUNDS} connections between members end during traffic: ${kind}`, async (t) => {
    const { me, peer, sockets, open, send, ask, repeat } = await pair(t, scheme, hasSecret);
    const endings = [
      () => me.transport.close(),
      () => peer.transport.close(),
      () => sockets.forEach((socket) => socket.destroy()),
      () => sockets.forEach((socket) => socket.destroyed || socket.resetAndDestroy()),
    ];
    await repeat(async (round) => {
      const end = endings[round % endings.length]!;
      if (round % 3 === 0) {
        // These additional connections end at some step of their handshakes.
        open();
        await turns(round % 31);
        end();
        me.transport.close();
      }
      open();
      await until('both connections work', async () => !!(await ask()) && !!(await send(me, PEER)));
      const calls = [ask(), send(me, PEER), send(peer, ME)];
      await turns(round % 5);
      end();
      await Promise.all(calls);
      me.transport.close();
    });
    await until('no connection is left', () => sockets.size === 0);
  });
}

test(`a connection between members carries ${100 * ROUNDS} requests`, async (t) => {
  const { open, ask, repeat } = await pair(t, 'http', false);
  open();
  await repeat(async () => {
    assert.ok(!(await Promise.all(Array.from({ length: 100 }, ask))).includes(null));
  });
});
