import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TURN_MS } from '../../../src/admission/turn-scheduler.js';
import { CommandKind } from '../../../src/kv/commands.js';
import type { KvResult } from '../../../src/kv/results.js';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import { defaultRaftOptions } from '../../../src/raft/options.js';
import { PutRequest, TxnRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { bufferBytes, collectGarbage } from '../api/heap.js';
import { memberHome, peers, put, startLeader } from './support.js';

test('a follower keeps at most 64 MiB of forwarded writes in memory', async (t) => {
  const term = 5;
  let [forwarded, refused] = [0, 0];
  const transport = peers({
    forwardProposals: async (_peer, { proposals }) => {
      const firstIndex = forwarded + 2;
      forwarded += proposals.length;
      return { term, firstIndex, notLeader: false };
    },
  });
  const raft = { ...defaultRaftOptions, electionTimeoutMs: 60_000 };
  const { member } = await (await memberHome(t, [1n, 2n, 3n])).start(transport, { raft });
  const entries = [makeEntry(1, term, Buffer.alloc(0))];
  const position = {
    prevLogIndex: 0,
    prevLogTerm: 0,
    leaderCommit: 1,
    round: 0,
    replicatedIndex: 0,
    leaderSavedIndex: 0,
    prevLogChecksum: 0,
    logSummary: undefined,
  };
  await member.peerHandler.appendEntries({ term, leaderId: 2n, entries, ...position });
  const before = bufferBytes();
  for (let i = 1; i <= 100; i++) {
    member.propose(
      CommandKind.put,
      PutRequest.encode({ key: 'k', value: Buffer.alloc(1024 * 1024) }),
      {},
      () => refused++,
    );
    await until('the write is forwarded or refused', () => forwarded + refused >= i);
  }
  const kept = (bufferBytes() - before) / 1024 / 1024;
  assert.ok(kept < 90, `${kept.toFixed()} MiB`);
});

test('applies slow commands in separate turns of the event loop', async (t) => {
  const { member, clock } = await startLeader(t);
  let turn = 0;
  const turns: number[] = [];
  const count = 5;
  for (let i = 0; i < count; i++) {
    member.propose(CommandKind.put, PutRequest.encode({ key: 'k' }), {}, (error) => {
      assert.equal(error, null);
      turns.push(turn);
      clock.jump(TURN_MS);
    });
  }
  while (turns.length < count) {
    await new Promise((resolve) => setImmediate(resolve));
    turn++;
  }
  await member.stop();
  assert.equal(new Set(turns).size, count, `answered in turns ${turns.join()}`);
});

test('keeps no results while it applies the rest of a batch of large commands', async (t) => {
  const { member } = await startLeader(t, { tuning: { applyStepKeys: 1 } });
  for (const key of ['a', 'b', 'c']) await put(member, key);
  const range = { case: 'requestRange', value: { key: 'a', rangeEnd: 'z' } } as const;
  const request = TxnRequest.encode({ success: [{ request: range }] });
  const results: WeakRef<KvResult>[] = [];
  let mostKept = 0;
  const count = 10;
  for (let i = 0; i < count; i++) {
    member.propose(CommandKind.txn, request, {}, (_error, result) => {
      collectGarbage();
      mostKept = Math.max(mostKept, results.filter((reference) => reference.deref()).length);
      results.push(new WeakRef(result!));
    });
  }
  await until('all are applied', () => results.length === count);
  assert.ok(mostKept <= 2, `${mostKept} results were kept`);
});
