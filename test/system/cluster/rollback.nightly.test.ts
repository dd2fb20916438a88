import assert from 'node:assert/strict';
import { cpSync, existsSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import type { Decoded } from '../../support/wire/protobuf.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { callOnce } from './harness.js';
import { type Replica, Replicas, scenario, type Three } from './replicas.js';

/*
 * Virtual machines are rolled back to snapshots of their disks, or are cloned. The limits are so
 * small that the log is compacted after a few writes, and a member that lags gets a snapshot.
 */

const FLAGS = ['--snapshot-count=10', '--snapshot-catchup-entries=5'];
const EXIT_UNUSABLE_DATA = 3;
const EXIT_DEGRADED = 6;

const commandAt = ({ clientPort }: Replica, line: string) =>
  raftkv([...line.split(' '), `--endpoints=127.0.0.1:${clientPort}`, '--command-timeout=60s']);

async function write(replica: Replica, prefix: string, count: number): Promise<void> {
  for (let number = 0; number < count; number++) {
    await callOnce(replica.clientPort, methods.put, { key: `${prefix}/${number}`, value: 'v' });
  }
}

/** How many keys each prefix has, according to a linearizable read. */
async function contentOf({ clientPort }: Replica): Promise<Record<string, number>> {
  const { kvs = [] } = await callOnce(clientPort, methods.range, { key: '\0', range_end: '\0' });
  const counts: Record<string, number> = {};
  for (const { key } of kvs as Decoded[]) {
    const [prefix = ''] = (key as Buffer).toString().split('/');
    counts[prefix] = (counts[prefix] ?? 0) + 1;
  }
  return counts;
}

const snapshotPath = ({ dataDir }: Replica) => `${dataDir}.snapshot`;
const hasSetAside = ({ dataDir }: Replica) => existsSync(join(dataDir, 'set-aside'));

function copyDisk(replica: Replica, to = snapshotPath(replica)): void {
  replica.pause();
  cpSync(replica.dataDir, to, { recursive: true });
  replica.resume();
}

async function rollBack(replicas: readonly Replica[]): Promise<void> {
  await Promise.all(replicas.map((replica) => replica.kill()));
  for (const replica of replicas) {
    rmSync(replica.dataDir, { recursive: true });
    cpSync(snapshotPath(replica), replica.dataDir, { recursive: true });
  }
}

/** Clones the first replicas with their secret. The clones have their own `--join`. */
async function cloneReplicas(t: TestContext, original: Replicas, count: number) {
  const copy = await Replicas.prepare(t, FLAGS);
  cpSync(join(original.directory, 'secret'), join(copy.directory, 'secret'));
  const clones = (await copy.create(count)) as Three;
  original.all
    .slice(0, count)
    .forEach((replica, index) => copyDisk(replica, clones[index]?.dataDir));
  return [copy, clones] as const;
}

async function restart(replicas: Replicas, restarted: readonly Replica[]): Promise<void> {
  await Promise.all(restarted.map((replica) => replica.kill()));
  await replicas.run(restarted);
}

/** The member stops with its data, and the others report it. */
async function assertDiverged(
  diverged: Replica,
  other: Replica,
  name = diverged.name,
): Promise<void> {
  assert.equal(await diverged.ended(), EXIT_UNUSABLE_DATA);
  assert.match(diverged.log, /Logs that have diverged.*RAFT_DIVERGED/);
  assert.doesNotMatch(diverged.log, /InvariantError/);
  assert.equal(hasSetAside(diverged), false);
  const status = await commandAt(other, 'status');
  assert.match(status.stdout, new RegExp(`alarm DIVERGED at ${name}`));
  assert.equal(status.code, EXIT_DEGRADED);
}

scenario(
  'a learner stops if the only voter is rolled back to a disk snapshot',
  FLAGS,
  async (replicas) => {
    const [first, second] = (await replicas.create(2)) as Three;
    for (const replica of replicas.all) replicas.start(replica, ['--voters=1']);
    await Promise.all(replicas.all.map((replica) => replica.ready()));
    const voter = await replicas.leader();
    const learner = voter === first ? second : first;
    await write(voter, 'old', 5);
    copyDisk(voter);
    await write(learner, 'lost', 200);

    await rollBack([voter]);
    replicas.start(voter, ['--voters=1']);
    await voter.ready();
    await learner.logs(/rejecting a leader whose log has diverged/);
    assert.notEqual((await learner.probe('/readyz')).status, 200);
    await assertDiverged(learner, voter);

    // The runbook's way to keep the data of the learner.
    await voter.terminate();
    replicas.start(learner, ['--voters=1', '--force-new-cluster']);
    await learner.ready();
    replicas.start(voter, ['--voters=1']);
    await voter.logs(/moved the data aside/);
    await voter.ready();
    assert.deepEqual(await contentOf(voter), { old: 5, lost: 200 });
  },
);

scenario(
  'a voter that is rolled back to when it was the only member reports the members that it has forgotten',
  FLAGS,
  async (replicas) => {
    const [first] = (await replicas.create(1)) as Three;
    replicas.start(first, ['--voters=1']);
    await first.ready();
    copyDisk(first);
    const [learner] = (await replicas.create(1)) as Three;
    replicas.start(learner, ['--voters=1']);
    await learner.ready();
    await write(learner, 'lost', 30);
    const { id } = await learner.status();

    await rollBack([first]);
    replicas.start(first, ['--voters=1']);
    await assertDiverged(learner, first, id.toString(16));
  },
);

scenario(
  'a snapshot does not overwrite a member whose peers were rolled back and have written more since',
  FLAGS,
  async (replicas) => {
    const [a, b, kept] = (await replicas.add(3)) as Three;
    for (const replica of [a, b]) copyDisk(replica);
    await write(kept, 'lost', 150);
    await kept.terminate();
    await rollBack([a, b]);
    await replicas.run([a, b]);
    await write(a, 'new', 300);
    await restart(replicas, [a, b]);

    replicas.start(kept);
    await assertDiverged(kept, a);
    const doctor = (await commandAt(b, 'doctor')).stdout;
    assert.match(doctor, /Logs that have diverged/);
    assert.doesNotMatch(doctor, /restart it/);

    // The runbook's way to keep the data of the cluster.
    const backup = join(replicas.directory, 'kept.db');
    const saved = await raftkv(['snapshot', 'save', backup, `--data-dir=${kept.dataDir}`]);
    assert.equal(saved.code, 0, saved.stderr);
    assert.match((await raftkv(['snapshot', 'status', backup])).stdout, /\b150\b/);
    renameSync(kept.dataDir, snapshotPath(kept));
    await replicas.run([kept]);
    assert.deepEqual(await contentOf(kept), { new: 300 });
    await replicas.hasVoters(3);
    assert.match((await commandAt(a, 'alarm disarm')).stdout, /DIVERGED/);
    assert.doesNotMatch((await commandAt(a, 'status')).stdout, /DIVERGED/);
  },
);

scenario(
  'when all machines are rolled back to different times, the latest one gives a clear error',
  FLAGS,
  async (replicas) => {
    const [a, b, latest] = (await replicas.add(3)) as Three;
    await write(a, 'old', 30);
    for (const replica of [a, b]) copyDisk(replica);
    await write(latest, 'lost', 15);
    await latest.terminate();
    copyDisk(latest);
    await rollBack(replicas.all);
    await replicas.run([a, b]);
    replicas.start(latest);
    await assertDiverged(latest, a);
    assert.deepEqual(await contentOf(b), { old: 30 });
  },
);

scenario(
  'a majority that serves does not stop because of a member that knows later incarnations',
  FLAGS,
  async (replicas) => {
    const [a, b, third] = (await replicas.add(3)) as Three;
    for (const replica of [a, b]) copyDisk(replica);
    await restart(replicas, [a, b]);
    await restart(replicas, [a]);
    await write(third, 'lost', 1);
    await third.terminate();
    await rollBack([a, b]);
    await replicas.run([a, b]);
    await write(a, 'new', 100);

    replicas.start(third);
    for (const replica of [a, b]) await replica.logs(/peer that knows a later incarnation/);
    // An election, in which both lack a leader while the third member repeats its claim.
    const [leader, follower] = (await a.status()).isLeader ? [a, b] : [b, a];
    leader.pause();
    await follower.until('has no leader', async () => {
      return (await follower.probe('/readyz')).status !== 200;
    });
    leader.resume();
    await assertDiverged(third, a);
    // A supervisor starts it again, and it still knows a later incarnation than the next
    // incarnation of member a.
    replicas.start(third);
    await third.until('answers', async () => (await third.probe('/livez')).status === 200);
    await restart(replicas, [a]);
    assert.deepEqual([await contentOf(a), await contentOf(b)], [{ new: 100 }, { new: 100 }]);
    assert.equal([a, b].some(hasSetAside), false);
  },
);

scenario(
  'members that are refused keep their data until the others have a leader',
  FLAGS,
  async (replicas) => {
    const [a, b, witness] = (await replicas.add(3)) as Three;
    for (const replica of [a, b]) copyDisk(replica);
    await restart(replicas, [a, b]);
    await write(witness, 'kept', 30);
    await rollBack([a, b]);
    // If the witness was the leader, it must have stepped down.
    await witness.hasNoLeader();
    for (const replica of [a, b]) replicas.start(replica);
    for (const replica of [a, b]) await replica.logs(/is superseded .* is kept until/);
    assert.equal([a, b].some(hasSetAside), false);

    assert.equal((await commandAt(witness, 'repair --yes')).code, 0);
    for (const replica of [a, b]) await replica.ready();
    assert.deepEqual(await contentOf(a), { kept: 30 });
    assert.equal([a, b].every(hasSetAside), true);
  },
);

scenario('clones with their own --join never join the original', FLAGS, async (production, t) => {
  const [a, , stopped] = (await production.add(3)) as Three;
  await write(a, 'production', 30);
  const [staging, clones] = await cloneReplicas(t, production, 3);
  await stopped.terminate();

  for (const clone of clones) staging.start(clone);
  for (const clone of clones.slice(0, 2)) await clone.logs(/is superseded .* is kept until/);
  // Nothing shows that the third is a copy, because its original does not run.
  await clones[2].logs(/cannot reach a majority of voters/);
  for (const clone of clones) assert.notEqual((await clone.probe('/readyz')).status, 200);

  await production.run([stopped]);
  await production.hasVoters(3);
  const { members } = await callOnce(a.clientPort, methods.memberList, { linearizable: true });
  assert.equal((members as Decoded[]).length, 3);
  assert.equal([...production.all, ...clones].some(hasSetAside), false);
});

scenario(
  'a majority of clones does not take over a member that was not cloned',
  FLAGS,
  async (production, t) => {
    const [, , notCloned] = (await production.add(3)) as Three;
    await Promise.all(production.all.map((replica) => replica.kill()));
    const [staging, clones] = await cloneReplicas(t, production, 2);
    await staging.run(clones);
    await write(clones[0], 'staging', 30);
    await restart(staging, clones);

    const reports = notCloned.log.split('cannot reach a majority of voters').length;
    production.start(notCloned);
    await notCloned.until(
      'has found no majority',
      () => notCloned.log.split('cannot reach a majority of voters').length > reports,
    );
    await production.run(production.all.slice(0, 2));
    assert.deepEqual(await contentOf(notCloned), {});
  },
);

scenario(
  'a majority with authentication ignores a repair by a member that missed the enabling of authentication',
  FLAGS,
  async (replicas) => {
    const [a, b, stale] = (await replicas.add(3)) as Three;
    for (const line of ['user add root:secret', 'user grant-role root root']) {
      assert.equal((await commandAt(stale, line)).code, 0);
    }
    await stale.terminate();
    await a.ready();
    assert.equal((await commandAt(a, 'auth enable')).code, 0);
    assert.equal((await commandAt(b, 'put secret yes --user=root:secret')).code, 0);

    for (const replica of [a, b]) replica.pause();
    replicas.start(stale);
    await stale.logs(/no leader, serving only status/);
    assert.equal((await commandAt(stale, 'repair --yes')).code, 0);
    for (const replica of [a, b]) replica.resume();

    for (const replica of [a, b]) await replica.logs(/ignoring a repair by a member that had/);
    await a.ready();
    assert.notEqual((await commandAt(a, 'get secret')).code, 0);
    assert.equal((await commandAt(a, 'get secret --user=root:secret')).stdout, 'secret\nyes\n');
    await a.until('reports the second cluster', async () => {
      const { stdout } = await commandAt(a, 'status --user=root:secret');
      return stdout.includes('a second cluster answers');
    });
  },
);

scenario(
  'a removed member neither reports that it is healthy nor accepts a repair',
  FLAGS,
  async (replicas, t) => {
    const [removed, b, c] = (await replicas.add(3)) as Three;
    const { id } = await removed.status();
    await removed.terminate();
    await b.until('has removed it', async () => {
      return (await commandAt(b, `member remove ${id.toString(16)}`)).code === 0;
    });
    // Of two replicas, only the leader remains a voter, so losing it loses the quorum.
    const lost = await replicas.leader();
    const survivor = lost === b ? c : b;
    await write(survivor, 'kept', 5);

    const staging = await Replicas.prepare(t, FLAGS);
    const [clone] = (await staging.create(1)) as Three;
    cpSync(removed.dataDir, clone.dataDir, { recursive: true });
    staging.start(clone);
    await clone.logs(/no leader, serving only status/);
    assert.match((await commandAt(clone, 'status')).stderr, /does not list it/);

    await lost.kill();
    await survivor.hasNoLeader();
    assert.match((await commandAt(survivor, 'status')).stdout, /without a leader/);
    replicas.start(removed);
    await removed.logs(/cannot reach a majority of voters/);
    assert.match(
      (await commandAt(removed, 'repair --yes')).stderr,
      /r[23] knows that r1 was removed/,
    );
  },
);
