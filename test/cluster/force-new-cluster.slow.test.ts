import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { methods } from '../wire/etcd-messages.js';
import type { Decoded } from '../wire/protobuf.js';
import {
  callOnce,
  Cluster,
  electionTimeoutMs,
  type MemberProcess,
  TEST_TIMEOUT_MS,
} from './harness.js';

/*
 * The majority of a cluster is lost, and one member continues as a new cluster.
 */

const options = { timeout: TEST_TIMEOUT_MS };
const KEYS = 50;
let cluster: Cluster;

after(() => cluster.destroy());

const put = (member: MemberProcess, key: string) =>
  callOnce(member.clientPort, methods.put, { key, value: 'v' });

async function clusterIdOf(member: MemberProcess): Promise<bigint> {
  const { header } = await callOnce(member.clientPort, methods.status, {});
  return (header as Decoded)['cluster_id'] as bigint;
}

async function namesAt(member: MemberProcess): Promise<unknown[]> {
  const { members } = await callOnce(member.clientPort, methods.memberList, { linearizable: true });
  return (members as Decoded[]).map(({ name }) => name ?? '');
}

async function countAt(member: MemberProcess, prefix: string): Promise<unknown> {
  const range = { key: prefix, range_end: `${prefix}\xff`, count_only: true };
  return (await callOnce(member.clientPort, methods.range, range))['count'] ?? 0n;
}

test(
  '--force-new-cluster makes a cluster of one member, which its old peers cannot join',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 3, electionTimeoutMs });
    const [first, second, third] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    for (let number = 0; number < KEYS; number++) await put(first, `old/${number}`);
    const before = await clusterIdOf(first);
    for (const member of cluster.members) await member.kill();

    first.start(['--force-new-cluster']);
    await cluster.memberReady(first);
    await first.logs(/created a new cluster with this member only/);
    const forced = await clusterIdOf(first);
    assert.notEqual(forced, before);
    assert.deepEqual(await namesAt(first), ['m1']);
    assert.equal(await countAt(first, 'old/'), BigInt(KEYS));
    await put(first, 'new/1');

    // The two others return. They have a majority of the old cluster and continue it.
    second.start();
    third.start();
    await cluster.memberReady(second);
    await cluster.memberReady(third);
    assert.equal(await clusterIdOf(second), before);
    await put(second, 'theirs/1');
    assert.equal(await countAt(second, 'new/'), 0n);
    assert.equal(await countAt(first, 'theirs/'), 0n);
    await first.logs(/cluster ID mismatch/);
    for (const member of [second, third]) await member.kill();

    // The flag has no effect at the second start.
    await first.terminate();
    first.start(['--force-new-cluster']);
    await cluster.memberReady(first);
    await first.logs(/was already executed at an earlier start and has no effect/);
    assert.equal(await clusterIdOf(first), forced);
    await first.kill();
    // With the flags of the old cluster.
    first.start();
    await cluster.memberReady(first);
    assert.equal(await clusterIdOf(first), forced);
    assert.equal(await countAt(first, 'new/'), 1n);

    for (const member of [second, third]) cluster.forget(member);
    const added = await cluster.add('m4', first);
    added.start();
    await cluster.memberReady(added);
    await added.until('has published its name', async () => !(await namesAt(added)).includes(''));
    assert.deepEqual((await namesAt(added)).sort(), ['m1', 'm4']);
    assert.equal(await countAt(added, 'old/'), BigInt(KEYS));
  },
);
