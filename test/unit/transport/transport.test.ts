import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import type { PeerCredentials } from '../../../src/member/identity/member-identity.js';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import { MAX_OPEN_BYTES } from '../../../src/transport/stream.js';
import { setEnvironment } from '../../support/environment.js';
import { until } from '../../support/until.js';
import { FakeHandler, knowing, testHandshake, TestMember } from './member.js';
import { PEER, RPC_NAMES, sampleArgs, sampleReplies } from './messages.js';

const ME = 0x8e9e_05c5_2164_694dn;

/** Two members. Only the first one can connect to the other. */
async function pair(t: TestContext, handler = new FakeHandler()) {
  const me = new TestMember(t, ME);
  const peer = new TestMember(t, PEER, { handler });
  const url = await peer.listen(knowing(ME));
  me.transport.setPeers([{ id: PEER, peerURLs: [url] }]);
  return { me, peer, url };
}

test('requests of both members use the connection that one of them can open', async (t) => {
  const { me, peer } = await pair(t);
  const args = { mine: sampleArgs(ME), theirs: sampleArgs(PEER) };
  await until(
    'the peer replies',
    async () => (await me.ask(PEER, 'readIndex', args.mine.readIndex)) !== null,
  );
  me.handler.asked.length = peer.handler.asked.length = 0;
  for (const name of RPC_NAMES) {
    assert.deepEqual(await me.ask(PEER, name, args.mine[name]), sampleReplies[name]);
    assert.deepEqual(await peer.ask(ME, name, args.theirs[name]), sampleReplies[name]);
  }
  const asked = (sent: typeof args.mine) => RPC_NAMES.map((name) => ({ name, args: sent[name] }));
  assert.deepEqual(peer.handler.asked, asked(args.mine));
  assert.deepEqual(me.handler.asked, asked(args.theirs));
});

test('a reply counts however late it is, and in any order', async (t) => {
  const held: (() => void)[] = [];
  const readIndex = ({ term }: { readonly term: number }) =>
    new Promise<{ term: number; readIndex: number }>((resolve) => {
      held.push(() => resolve({ term, readIndex: 10 * term }));
    });
  const { me } = await pair(t, new FakeHandler({ readIndex }));
  const terms = Array.from({ length: 200 }, (_, position) => position + 1);
  const calls = terms.map((term) => me.transport.readIndex(PEER, { term, originId: ME }));
  await until('the requests have arrived', () => held.length === terms.length);
  assert.ok(
    await me.transport.requestVote(PEER, sampleArgs(ME).requestVote),
    'others do not wait for it',
  );
  for (const answer of held.reverse()) answer();
  assert.deepEqual(
    (await Promise.all(calls)).map((reply) => reply?.readIndex),
    terms.map((term) => 10 * term),
  );
});

test('many requests do not take one turn of the event loop each', async (t) => {
  const { me } = await pair(t);
  const ask = () => me.transport.readIndex(PEER, sampleArgs(ME).readIndex);
  assert.ok(await ask());
  const writes = t.mock.method(Socket.prototype, 'write').mock;
  const replies = await Promise.all(Array.from({ length: 1_000 }, ask));
  assert.ok(!replies.includes(null));
  assert.ok(writes.callCount() < 100, `${writes.callCount()} writes`);
});

test('ignores the proxy variables of the environment', async (t) => {
  const proxy = 'http://127.0.0.1:1';
  setEnvironment(t, { grpc_proxy: proxy, https_proxy: proxy, no_proxy: '', no_grpc_proxy: '' });
  const { me } = await pair(t);
  assert.ok(await me.transport.readIndex(PEER, sampleArgs(ME).readIndex));
});

test('resolves to null when the peer does not reply or fails', async (t) => {
  const { me, peer } = await pair(
    t,
    new FakeHandler({
      readIndex: async () => null,
      timeoutNow: () => Promise.reject(new Error('out of ink')),
    }),
  );
  assert.equal(await me.transport.readIndex(PEER, sampleArgs(ME).readIndex), null);
  assert.equal(await me.transport.timeoutNow(PEER, sampleArgs(ME).timeoutNow), null);
  assert.deepEqual(
    peer.lines.flatMap(({ level, message }) => (level === 'info' ? [] : [`${level} ${message}`])),
    ['error request from a peer failed'],
  );
  assert.ok(
    await me.transport.requestVote(PEER, sampleArgs(ME).requestVote),
    'the connection stays open',
  );
  assert.equal(
    await me.transport.readIndex(99n, sampleArgs(ME).readIndex),
    null,
    'an unknown peer',
  );
});

test('rejects a caller of another cluster, one that looks for another member, and unknown callers', async (t) => {
  const peer = new TestMember(t, PEER);
  const url = await peer.listen(knowing(ME));
  const cases = [
    [new TestMember(t, ME, { identity: { clusterId: 8n } }), PEER, 'cluster ID mismatch'],
    [
      new TestMember(t, ME),
      5n,
      'member 8e9e05c52164694d wants to reach member 5, but this is member fd422379fda50e48',
    ],
    [new TestMember(t, 6n), PEER, 'member 6 does not belong to this cluster'],
  ] as const;
  for (const [caller, to, reason] of cases) {
    caller.transport.setPeers([{ id: to, peerURLs: [url] }]);
    assert.equal(await caller.transport.readIndex(to, sampleArgs(caller.id).readIndex), null);
    assert.deepEqual([caller.reasons[0], peer.reasons.at(-1)], [reason, reason], 'both log it');
  }
  assert.deepEqual(peer.handler.asked, []);
});

test('a stopping peer may reject connections, but a restarted one causes a warning', async (t) => {
  const { me, peer, url } = await pair(t);
  assert.ok(await me.transport.readIndex(PEER, sampleArgs(ME).readIndex));
  await peer.transport.announceStop(60_000);
  const failures = () => me.lines.filter(({ message }) => message === 'failed to connect to peer');
  const warnings = () => me.lines.filter(({ level }) => level === 'warn');

  // The process closes its connections before its port, and rejects new ones in between.
  peer.forgetPeers();
  peer.transport.close();
  await until('a connection is rejected', () => failures().length > 0);
  await peer.stop();
  await until('the port is closed', () => me.reasons.join().includes('ECONNREFUSED'));
  assert.deepEqual(warnings(), []);

  await new TestMember(t, PEER).listen({ listenUrls: [url] });
  await until('the rejection is reported', () => warnings().length > 0);
});

test('a stopping peer that connects once more causes no warning', async (t) => {
  const { me, peer } = await pair(t);
  assert.ok(await me.transport.readIndex(PEER, sampleArgs(ME).readIndex));
  await peer.transport.announceStop(60_000);
  const count = (text: string) => me.lines.filter(({ message }) => message === text).length;
  peer.transport.close();
  await until('it has connected again', () => count('peer is reachable') === 2);
  await peer.stop();
  await until('it is gone', () => count('peer is unreachable') === 2);
  assert.deepEqual(
    me.lines.filter(({ level }) => level === 'warn'),
    [],
  );
});

test('rejects a caller that has the id of the member itself', async (t) => {
  const peer = new TestMember(t, PEER);
  const caller = new TestMember(t, PEER);
  caller.transport.setPeers([{ id: PEER, peerURLs: [await peer.listen(knowing(PEER))] }]);
  assert.equal(await caller.transport.readIndex(PEER, sampleArgs(PEER).readIndex), null);
  assert.equal(peer.reasons[0], 'both ends claim to be member fd422379fda50e48');
});

test('refuses a removed member, on an open connection and on a new one', async (t) => {
  const me = new TestMember(t, ME);
  const peer = new TestMember(t, PEER);
  let isRemoved = false;
  const url = await peer.listen({ ...knowing(ME), isRemoved: (id) => id === ME && isRemoved });
  me.transport.setPeers([{ id: PEER, peerURLs: [url] }]);
  assert.ok(await me.transport.readIndex(PEER, sampleArgs(ME).readIndex));
  isRemoved = true;
  assert.equal(await me.transport.readIndex(PEER, sampleArgs(ME).readIndex), null);
  me.transport.close();
  me.transport.setPeers([{ id: PEER, peerURLs: [url] }]);
  assert.equal(await me.transport.readIndex(PEER, sampleArgs(ME).readIndex), null);
  assert.match(me.reasons[0] ?? '', /permanently removed/);
});

test('a member is not notified of its removal by a timeline that may not be its own', async (t) => {
  const inTimeline = (id: bigint) => ({
    identity: { timeline: { id, origin: 7n, isOpen: false, ancestors: [] } },
  });
  for (const [id, reason] of [
    [2n, /^timeline mismatch/],
    [0n, /cannot confirm the removal/],
  ] as const) {
    const me = new TestMember(t, ME, inTimeline(id));
    const peer = new TestMember(t, PEER, inTimeline(1n));
    me.transport.setPeers([{ id: PEER, peerURLs: [await peer.listen({ isRemoved: () => true })] }]);
    assert.equal(await me.transport.readIndex(PEER, sampleArgs(ME).readIndex), null);
    assert.match(me.reasons[0] ?? '', reason);
  }
});

test('members exchange their incarnations when a connection opens, and each can refuse it', async (t) => {
  for (const refusing of [0n, ME, PEER]) {
    const seen = new Map<bigint, unknown>();
    const memberWith = (id: bigint) =>
      new TestMember(t, id, {
        identity: {
          latestIncarnation: () => ({ number: 9, id }),
          accepts({ fromId, incarnation, knownIncarnation }: PeerCredentials) {
            seen.set(id, [fromId, incarnation?.id, knownIncarnation?.id]);
            return id !== refusing;
          },
        },
      });
    const [me, peer] = [memberWith(ME), memberWith(PEER)];
    me.transport.setPeers([{ id: PEER, peerURLs: [await peer.listen(knowing(ME))] }]);
    const reply = await me.transport.readIndex(PEER, sampleArgs(ME).readIndex);
    assert.equal(reply !== null, refusing === 0n, `refused by ${refusing}`);
    assert.deepEqual(seen.get(PEER), [ME, ME, ME]);
    assert.deepEqual(seen.get(ME), [PEER, PEER, PEER], 'even if the peer refuses');
    await Promise.all([me.stop(), peer.stop()]);
  }
});

test('a member that has stopped refuses a peer without blaming a data directory', () => {
  const stopped = testHandshake(PEER, { accepts: () => false }, () => ({ isStopped: () => true }));
  const refusal = stopped.checkAnswer(testHandshake(ME).introduce(PEER, false));
  assert.equal(refusal?.message, 'the member has stopped');
});

test('accepts a leader that was added while this member was behind, once a peer lists it', async (t) => {
  let listed = [{ id: 3n, peerURLs: ['http://n3.example:2380'] }];
  let questions = 0;
  const askForMembers = async () => {
    questions++;
    return listed;
  };
  const peer = new TestMember(t, PEER);
  const me = new TestMember(t, ME);
  me.transport.setPeers([
    { id: PEER, peerURLs: [await peer.listen({ ...knowing(3n), askForMembers })] },
  ]);
  const append = () => me.transport.appendEntries(PEER, sampleArgs(ME).appendEntries);
  assert.equal(await append(), null);
  assert.ok(questions > 0);
  listed = [{ id: ME, peerURLs: ['http://n4.example:2380'] }];
  await until('the peer replies', async () => (await append()) !== null);
  assert.ok(await peer.transport.readIndex(ME, sampleArgs(PEER).readIndex), 'the peer can call it');
});

test('connects again when the peer has restarted, and finds its working address', async (t) => {
  const { me, peer, url } = await pair(t);
  const ask = () => me.transport.readIndex(PEER, sampleArgs(ME).readIndex);
  assert.ok(await ask());
  assert.equal(await me.transport.isDown(PEER), false);
  await peer.stop();
  assert.equal(await ask(), null);
  await until('the peer counts as down', async () => await me.transport.isDown(PEER));
  const restarted = new TestMember(t, PEER);
  await restarted.listen({ listenUrls: [url], ...knowing(ME) });
  await until('the peer replies', async () => (await ask()) !== null);
  assert.equal(await me.transport.isDown(PEER), false);
  me.transport.setPeers([
    { id: PEER, peerURLs: ['http://127.0.0.1:99999', 'http://127.0.0.1:1', url] },
  ]);
  await until('the peer replies', async () => (await ask()) !== null);
  me.transport.setPeers([]);
  assert.equal(await ask(), null);
});

test('a peer whose port is closed is not down while it is connected', async (t) => {
  const { me, peer } = await pair(t);
  await until(
    'the peer replies',
    async () => (await peer.transport.readIndex(ME, sampleArgs(PEER).readIndex)) !== null,
  );
  peer.transport.setPeers([{ id: ME, peerURLs: ['http://127.0.0.1:1'] }]);
  await until(
    'the peer replies',
    async () => (await peer.transport.readIndex(ME, sampleArgs(PEER).readIndex)) !== null,
  );
  await until('the reason is logged', () =>
    peer.reasons.some((reason) => reason.includes('ECONNREFUSED')),
  );
  assert.equal(await peer.transport.isDown(ME), false);
  await me.stop();
  await until('the peer counts as down', async () => await peer.transport.isDown(ME));
});

test('open requests resolve to null when either member stops', async (t) => {
  for (const isPeer of [true, false]) {
    const { me, peer } = await pair(
      t,
      new FakeHandler({ readIndex: () => new Promise(() => undefined) }),
    );
    const open = me.transport.readIndex(PEER, sampleArgs(ME).readIndex);
    await until('the requests have arrived', () => peer.handler.asked.length > 0);
    await (isPeer ? peer : me).stop();
    assert.equal(await open, null);
  }
});

test('sends a large batch, and no more than may be in flight', async (t) => {
  const held = new FakeHandler({ appendEntries: () => new Promise(() => undefined) });
  const { me, peer } = await pair(t, held);
  const sizeBytes = 12 << 20;
  const args = {
    ...sampleArgs(ME).appendEntries,
    entries: [makeEntry(42, 7, Buffer.alloc(sizeBytes, 1))],
  };
  for (let sent = 0; sent + sizeBytes < MAX_OPEN_BYTES; sent += sizeBytes) {
    void me.transport.appendEntries(PEER, args);
  }
  await until('the requests have arrived', () => peer.handler.asked.length > 0);
  assert.deepEqual(peer.handler.asked[0]?.args, args);
  assert.equal(await me.transport.appendEntries(PEER, args), null);
  assert.ok(
    await me.transport.requestVote(PEER, sampleArgs(ME).requestVote),
    'small messages have their own connection',
  );
});

test('does not decode a message with millions of items', async (t) => {
  const { me, peer } = await pair(t);
  const withItems = (length: number) => ({
    term: 7,
    originId: ME,
    proposals: new Array<Buffer>(length).fill(Buffer.alloc(0)),
  });
  assert.ok(await me.transport.forwardProposals(PEER, withItems(100_000)));
  const reply = await me.transport.forwardProposals(PEER, withItems(1_100_000));
  assert.deepEqual([reply, peer.handler.asked.length], [null, 1]);
});

test('a request that has failed does not count for the limit of open requests any more', async (t) => {
  const { me, peer } = await pair(t, new FakeHandler({ forwardProposals: async () => null }));
  const args = {
    term: 7,
    originId: ME,
    proposals: [Buffer.alloc(MAX_OPEN_BYTES / 8)],
  };
  for (let sent = 1; sent <= 9; sent++) {
    assert.equal(await me.transport.forwardProposals(PEER, args), null);
    assert.equal(peer.handler.asked.splice(0).length, 1, `request ${sent} has not arrived`);
  }
});

test('listens on host names and IPv6 addresses', async (t) => {
  const peer = new TestMember(t, PEER);
  for (const listenUrl of ['http://localhost:0', 'http://[::1]:0']) {
    const url = await peer.listen({ listenUrls: [listenUrl], ...knowing(ME) });
    const me = new TestMember(t, ME);
    me.transport.setPeers([{ id: PEER, peerURLs: [url] }]);
    assert.ok(await me.transport.readIndex(PEER, sampleArgs(ME).readIndex));
  }
});
