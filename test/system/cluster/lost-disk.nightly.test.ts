/* A member that has lost its disk never starts a second cluster, and honest first starts work. */
import assert from 'node:assert/strict';
import { copyFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../../../src/index.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { Cluster, TEST_TIMEOUT_MS } from './harness.js';
import {
  again,
  assertHasKey,
  assertRefused,
  assertServes,
  DATA_LOST,
  everywhere,
  flagOf,
  grow,
  loseDisk,
  peerUrl,
  READY,
  saveBackup,
  start,
  SURVIVOR,
} from './lost-disk.js';
import { freePort } from './ports.js';

const options = { timeout: TEST_TIMEOUT_MS };

test('the emptied first member stops, whatever its options', options, async (t) => {
  const cluster = await start(t, 1);
  await grow(cluster, 'm2', 'm3');
  const backup = await saveBackup(cluster);
  await assertRefused(await loseDisk(cluster, 'm1'), DATA_LOST);
  await assertRefused(await loseDisk(cluster, 'm1'), DATA_LOST, [`--restore-from=${backup}`]);
  await assertRefused(await loseDisk(cluster, 'm1', /^--initial-cluster$/), DATA_LOST);
  const otherId = ['--initial-cluster-token=other'];
  await assertRefused(await loseDisk(cluster, 'm1'), DATA_LOST, otherId);

  await t.test('a restore can be rehearsed at another address meanwhile', async () => {
    const rehearsal = await Cluster.prepare({ program: 'raftkv', members: 1 });
    t.after(() => rehearsal.destroy());
    rehearsal.member('m1').start([`--restore-from=${backup}`]);
    await assertHasKey(rehearsal.member('m1'));
  });

  await t.test('it stops permanently if the others reach it only later', async () => {
    const founder = await loseDisk(cluster, 'm1');
    founder.start([`--listen-peer-urls=http://127.0.0.1:${await freePort()}`]);
    await assertServes(founder);
    await founder.terminate();
    founder.start();
    assert.equal(await founder.ended(), 3);
    assert.match(founder.log, DATA_LOST);

    await cluster.member('m2').kill();
    await cluster.member('m3').kill();
    await assertRefused(again(cluster, cluster.member('m1')), DATA_LOST);
    const rescued = again(cluster, cluster.member('m1'));
    rescued.start(['--force-new-cluster']);
    await assertHasKey(rescued);
  });
});

test('two of three initial members stop after the cluster has grown', options, async (t) => {
  const cluster = await start(t, 3);
  await grow(cluster, 'm4', 'm5');
  await cluster.member('m3').kill();
  const emptied = [await loseDisk(cluster, 'm1'), await loseDisk(cluster, 'm2')];
  await Promise.all(emptied.map((member) => assertRefused(member, DATA_LOST)));
});

test('one stale machine does not stop a cluster that was rebuilt', options, async (t) => {
  const cluster = await start(t, 1);
  await grow(cluster, 'm2', 'm3');
  const stale = cluster.member('m3');
  await (await cluster.leader()).moveLeaderTo(stale);
  // When it continues, it still believes for a moment that it leads.
  stale.pause();
  await cluster.member('m2').kill();
  const rebuilt = await loseDisk(cluster, 'm1');
  rebuilt.start();
  await assertServes(rebuilt);
  stale.resume();
  await rebuilt.logs(/timeline mismatch/);
  await stale.hasNoLeader();
  await assertServes(rebuilt);

  // A machine that calls at the first start may be the last survivor, so the operator must decide.
  await assertRefused(await loseDisk(cluster, 'm1'), /DATA_LOST/);
  const renamed = await loseDisk(cluster, 'm1');
  renamed.start([everywhere(renamed), '--initial-cluster-token=new']);
  await assertServes(renamed);
});

test('a replica that discovers only itself rejoins its cluster', options, async (t) => {
  const cluster = await start(t, 1, 'join');
  const first = cluster.member('m1');
  for (const name of ['m2', 'm3']) {
    const place = { name, client: await freePort(), peer: await freePort() };
    const added = again(cluster, cluster.prepareMember(place, []), /^--initial-cluster/);
    added.executable = SURVIVOR ?? added.executable;
    added.start([`--join=${flagOf(first, '--join')}`, '--voters=1']);
    await added.logs(READY);
  }
  await assertServes(first);
  await raftkv([`--endpoints=${first.endpoint}`, 'member', 'set-voters', '3']);
  await first.until('has two other voters', async () => {
    const { members } = await first.call(methods.memberList);
    return (members as { isLearner?: boolean }[]).every(({ isLearner }) => !isLearner);
  });

  const emptied = await loseDisk(cluster, 'm1');
  emptied.start([everywhere(emptied)]);
  if (SURVIVOR) return emptied.logs(/has seen cluster/);
  await assertHasKey(emptied);

  await t.test('it stops permanently if the others reach it only later', async () => {
    const survivors = [cluster.member('m2'), cluster.member('m3')];
    for (const member of survivors) member.pause();
    const alone = await loseDisk(cluster, 'm1');
    alone.start();
    await assertServes(alone);
    for (const member of survivors) member.resume();
    assert.equal(await alone.ended(), 3);
    assert.match(alone.log, /has started a second cluster/);
    await assertRefused(again(cluster, alone), DATA_LOST);
  });
});

test('an embedded member stops if its directory is empty', options, async (t) => {
  const cluster = await start(t, 1);
  await grow(cluster, 'm2');
  const lost = await loseDisk(cluster, 'm1');
  const starting = startNode({
    name: lost.name,
    dataDir: lost.dataDir,
    advertisePeerUrls: [peerUrl(lost)],
    listenPeerUrls: [peerUrl(lost).replace('127.0.0.1', '0.0.0.0')],
    server: {
      'initial-cluster-token': flagOf(lost, '--initial-cluster-token'),
      'peer-secret-file': flagOf(lost, '--peer-secret-file'),
    },
  });
  await assert.rejects(
    starting.then((node) => node.close()),
    { code: 'MEMBER_DATA_LOST' },
  );
});

test('a member does not ignore --restore-from if the others started empty', options, async (t) => {
  const backup = await saveBackup(await start(t, 1));
  const flag = `--restore-from=${backup}`;
  const cluster = await Cluster.prepare({ program: 'raftkv', members: 3, electionTimeoutMs: 500 });
  t.after(() => cluster.destroy());
  for (const name of ['m1', 'm2']) cluster.member(name).start();
  await cluster.ready();
  await assertRefused(cluster.member('m3'), /started without a backup/, [flag]);
  assert.ok(!existsSync(join(cluster.member('m3').dataDir, 'member.meta')));

  await t.test('the advice works, and the option may then stay', async () => {
    for (const name of ['m1', 'm2', 'm3']) await loseDisk(cluster, name);
    for (const member of cluster.members) member.start([flag]);
    for (const member of cluster.members) await assertHasKey(member);
    const added = await cluster.add('m4', await cluster.leader(), true);
    added.start([flag]);
    await added.logs(READY);
    await cluster.member('m1').terminate();
    const restarted = again(cluster, cluster.member('m1'));
    restarted.start([flag]);
    await assertHasKey(restarted);
  });
});

test('a wrong peer URL in another cluster does not stop a single member', options, async (t) => {
  const [alone, other] = [await start(t, 1), await start(t, 3)];
  const single = await loseDisk(alone, 'm1');
  copyFileSync(join(other.directory, 'secret'), join(alone.directory, 'secret'));
  single.start();
  await assertServes(single);
  const run = (...args: string[]) =>
    raftkv([`--endpoints=${other.member('m1').endpoint}`, ...args]);
  const added = await run('member', 'add', 'm4', '--learner', `--peer-urls=${peerUrl(single)}`);
  assert.equal(added.code, 0, added.stderr);
  await single.logs(/mismatch/);
  // A second cluster would stop after three election timeouts.
  await sleep(4_000);
  await assertServes(single);
});

test('an emptied founder stops if the others were restored from a backup', options, async (t) => {
  const cluster = await start(t, 1);
  const backup = await saveBackup(cluster);
  const restored = await loseDisk(cluster, 'm1');
  restored.start([`--restore-from=${backup}`]);
  await assertHasKey(restored);
  await grow(cluster, 'm2', 'm3');
  const survivors = [cluster.member('m2'), cluster.member('m3')];
  for (const survivor of survivors) await survivor.kill();
  const founder = await loseDisk(cluster, 'm1');
  founder.start();
  await assertServes(founder);
  for (const survivor of survivors) survivor.start();
  assert.equal(await founder.ended(), 3);
  assert.match(founder.log, /has started a second cluster/);
});
