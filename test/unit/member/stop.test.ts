import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ReadIndexReply } from '../../../src/raft/messages.js';
import { until } from '../../support/until.js';
import { heartbeat } from '../raft/support/paper.js';
import { memberHome, peers, startLeader } from './support.js';

const CLUSTER = [1n, 2n, 3n];

test('a member can be stopped repeatedly', async (t) => {
  const { member } = await (await memberHome(t, [1n])).start();
  await Promise.all([member.stop(), member.stop()]);
  await assert.doesNotReject(member.stop());
});

test('stop rejects if the disk fails, but closes the data directory', async (t) => {
  const { member, disk, home } = await startLeader(t);
  disk.writes = 'fail';
  await assert.rejects(member.stop(), /EIO/);
  await home.start();
});

test('a read fails if its ReadIndex response arrives after the member has stopped', async (t) => {
  const confirmations: ((reply: ReadIndexReply) => void)[] = [];
  const transport = peers({
    readIndex: () => new Promise((resolve) => confirmations.push(resolve)),
  });
  const { member } = await (await memberHome(t, CLUSTER)).start(transport);
  await member.peerHandler.appendEntries(heartbeat);
  const read = assert.rejects(member.linearizableRead(), { code: 'MEMBER_STOPPED' });
  await until('the leader is asked', () => confirmations.length > 0);
  await member.stop();
  for (const confirm of confirmations) confirm({ term: 1, readIndex: 100 });
  await read;
});
