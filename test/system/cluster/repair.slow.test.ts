import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { auth, methods } from '../../support/wire/etcd-messages.js';
import type { Decoded } from '../../support/wire/protobuf.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import {
  callOnce,
  Cluster,
  electionTimeoutMs,
  type MemberProcess,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { type Replica, scenario } from './replicas.js';
import { put } from './restore.js';

/*
 * The majority of a cluster is lost, and one member continues as a new cluster.
 */

const options = { timeout: TEST_TIMEOUT_MS };
const KEYS = 50;

type Four = [MemberProcess, MemberProcess, MemberProcess, MemberProcess];

async function startCluster(t: TestContext, members: number): Promise<Cluster> {
  const cluster = await Cluster.start({ program: 'raftkv', members, electionTimeoutMs });
  t.after(() => cluster.destroy());
  return cluster;
}

const commandAt = ({ clientPort }: MemberProcess, line: string, input = '') =>
  raftkv([...line.split(' '), `--endpoints=127.0.0.1:${clientPort}`, '--command-timeout=60s'], {
    input,
  });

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
  '--force-new-cluster on a member that lagged raises the revision, and stops the old members',
  options,
  async (t) => {
    const cluster = await startCluster(t, 3);
    const [first, second, third] = cluster.members as Four;
    for (let number = 0; number < KEYS; number++) await put(first, `old/${number}`);
    const before = await clusterIdOf(first);
    await first.terminate();
    await cluster.memberReady(second);
    let lostRevision = 0n;
    for (const key of ['a', 'b', 'c']) lostRevision = await put(second, `lost/${key}`);

    first.start(['--force-new-cluster']);
    assert.equal(await first.ended(), 3);
    assert.match(first.log, /a majority of the voters is reachable; remove --force-new-cluster/);
    for (const member of [second, third]) await member.kill();

    first.start(['--force-new-cluster']);
    await cluster.memberReady(first);
    await first.logs(/created a new cluster with this member only/);
    const forced = await clusterIdOf(first);
    assert.notEqual(forced, before);
    assert.deepEqual(await namesAt(first), ['m1']);
    assert.equal(await countAt(first, 'old/'), BigInt(KEYS));
    const revision = await put(first, 'new/1');
    assert.ok(revision > lostRevision && revision < 10n ** 14n, `revision ${revision}`);
    const old = callOnce(first.clientPort, methods.range, { key: 'a', revision: lostRevision });
    await assert.rejects(old, /required revision has been compacted/);

    // The two others return. They would be a majority of the old cluster.
    for (const member of [second, third]) member.start();
    for (const member of [second, third]) {
      assert.equal(await member.ended(), 3);
      assert.match(member.log, /the cluster was repaired without this member/);
    }

    // The flag has no effect at the second start.
    await first.terminate();
    first.start(['--force-new-cluster']);
    await cluster.memberReady(first);
    await first.logs(/was already used at an earlier start and has no effect/);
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

test(
  'raftkv repair needs root, asks, and uses the member with the most data',
  options,
  async (t) => {
    const cluster = await startCluster(t, 4);
    const [lagging, best, ...lost] = cluster.members as Four;
    assert.match((await commandAt(best, 'repair --yes')).stderr, /the cluster has a leader/);
    for (const name of ['root', 'guest']) {
      await callOnce(best.clientPort, auth.userAdd, { name, password: 'secret' });
    }
    await callOnce(best.clientPort, auth.userGrantRole, { user: 'root', role: 'root' });
    await callOnce(lagging.clientPort, auth.authEnable, {});
    await lagging.terminate();
    assert.equal((await commandAt(best, 'put latest yes --user=root:secret')).code, 0);
    for (const member of lost) await member.kill();
    // A leader would send the latest entry to the member that lags.
    await best.logs(/raftkv repair/);
    lagging.start();
    await lagging.logs(/raftkv repair/);
    await lagging.logs(/no leader, serving only status/);

    const refusals = await Promise.all([
      commandAt(best, 'repair --yes'),
      commandAt(best, 'repair --yes --user=guest:secret'),
      commandAt(best, 'repair --yes --user=root:wrong'),
      commandAt(best, 'repair --user=root:secret', 'no\n'),
    ]);
    const reasons = [/use --user/, /permission denied/, /authentication failed/, /use --yes/];
    reasons.forEach((reason, index) => assert.match(refusals[index]?.stderr ?? '', reason));
    assert.ok(refusals.every(({ code }) => code !== 0));

    const { code, stdout, stderr } = await commandAt(lagging, 'repair --user=root:secret', 'yes\n');
    assert.equal(code, 0, stderr);
    assert.match(
      stdout,
      /do not answer: m3, m4\.\n( {2}no answer .*\n)*m2 becomes a new cluster[^]*lost[^]*Repaired: m2/,
    );
    assert.equal((await commandAt(best, 'get latest --user=root:secret')).stdout, 'latest\nyes\n');
    assert.equal(await lagging.ended(), 3);
  },
);

scenario(
  'repairs at two learners at once give one cluster, which the voters that were cut off join',
  [`--election-timeout=${electionTimeoutMs}`, `--heartbeat-interval=${electionTimeoutMs / 10}`],
  async (replicas) => {
    const voters = await replicas.add(3);
    const [learner, otherLearner] = (await replicas.add(2)) as [Replica, Replica];
    const formerRevision = await put(learner, 'old/1');
    assert.equal(await countAt(otherLearner, 'old/'), 1n);
    for (const voter of voters) voter.pause();
    for (const survivor of [learner, otherLearner]) await survivor.hasNoLeader();

    const repairAt = (replica: Replica) => commandAt(replica, 'repair --yes');
    const outcomes = await Promise.all([learner, otherLearner].map(repairAt));
    // Both refuse if their announcements cross.
    if (outcomes.every(({ code }) => code !== 0)) outcomes.push(await repairAt(learner));
    const names = outcomes.flatMap(({ stdout }) => /Repaired: (\w+)/.exec(stdout)?.[1] ?? []);
    assert.equal(new Set(names).size, 1, JSON.stringify(outcomes));
    const repaired = names[0] === learner.name ? learner : otherLearner;
    const { clusterId } = await repaired.status();
    assert.ok((await put(repaired, 'new/1')) > formerRevision + 1_000_000n);

    for (const voter of voters) voter.resume();
    for (const replica of replicas.all.filter((other) => other !== repaired)) {
      await replica.logs(/moved the data aside/);
      await replica.ready();
      assert.equal((await replica.status()).clusterId, clusterId);
      assert.deepEqual([await countAt(replica, 'old/'), await countAt(replica, 'new/')], [1n, 1n]);
      assert.ok(existsSync(join(replica.dataDir, 'set-aside', 'member.meta')));
    }
    await replicas.hasVoters(3);
  },
);
