import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { MemoryBudget } from '../../../src/admission/memory-budget.js';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import { RaftService } from '../../../src/rpc/generated/raftkv.raft.js';
import { Status } from '../../../src/rpc/status.js';
import { until } from '../../support/until.js';
import { callOf, DATA, frame, message, openCall, opening } from '../http2/raw-client.js';
import { connectRaw } from '../http2/served.js';
import { knowing, TestMember } from './member.js';
import { PEER, sampleArgs } from './messages.js';

const ME = 0x8e9e_05c5_2164_694dn;
const { Stream, DescribeCluster } = RaftService;

test('a caller that has not introduced itself cannot send a large compressed message', async (t) => {
  const url = await new TestMember(t, PEER).listen(knowing(ME));
  const stranger = await connectRaw(new URL(url).host);
  const bomb = message(gzipSync(Buffer.alloc(10_000_000)), 1);
  for (const [index, { path }] of [Stream, DescribeCluster].entries()) {
    const id = 2 * index + 1;
    const call = [openCall(id, path, ['grpc-encoding', 'gzip']), frame(DATA, 0, id, bomb)];
    stranger.send(...(index === 0 ? [opening, ...call] : call));
    const { status, message: text } = await stranger.outcome(id);
    assert.deepEqual([status, /larger than max/.test(text)], [Status.RESOURCE_EXHAUSTED, true]);
  }
});

test('a member can connect while unauthenticated clients have open calls, and is not charged to the client budget', async (t) => {
  const budget = new MemoryBudget({ limitBytes: 100_000 });
  const url = await new TestMember(t, PEER).listen({ ...knowing(ME), budget, maxConnections: 4 });
  const strangers = [];
  for (let count = 0; count < 4; count++) {
    const stranger = await connectRaw(new URL(url).host);
    stranger.send(opening, openCall(1, DescribeCluster.path), callOf(3, '/no/Such'));
    await stranger.outcome(3);
    strangers.push(stranger);
  }
  const me = new TestMember(t, ME);
  me.transport.setPeers([{ id: PEER, peerURLs: [url] }]);
  const entries = [makeEntry(42, 7, Buffer.alloc(1_000_000))];
  const args = { ...sampleArgs(ME).appendEntries, entries };
  await until('the peer replies', async () => (await me.ask(PEER, 'appendEntries', args)) !== null);
  assert.equal(budget.evictions, 0);
  for (const stranger of strangers) stranger.socket.destroy();
  await until('the budget is empty', () => budget.bytes === 0);
});
