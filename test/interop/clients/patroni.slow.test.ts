import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually, missing } from '../../support/programs.js';
import { auth } from '../../support/wire/etcd-messages.js';
import {
  bootstrap,
  callOnce,
  Cluster,
  type MemberProcess,
  program,
} from '../../system/cluster/harness.js';
import { LEASE_TTL_MS, PatroniCluster, type PatroniNode } from './patroni.js';

/*
 * Patroni keeps one of several PostgreSQL servers writable: the one that owns a key with a lease.
 * When the lease expires, another server takes over. So the database must notice nothing while a
 * member of raftkv is down.
 */

const PATRONI = '4.1.5';
const USER = { username: 'patroni', password: 'secret' };
const options = { skip: missing('postgres', 'psql', 'python3'), timeout: 600_000 };

let cluster: Cluster;
let patroni: PatroniCluster;

before(async () => {
  if (options.skip !== false) return;
  cluster = await Cluster.start({ program, bootstrap, members: 3 });
  cluster.onDestroy(async () => patroni?.destroy());
  await addUser(cluster.members[0]?.clientPort ?? 0);
  patroni = await PatroniCluster.start(PATRONI, { hosts: cluster.endpoints, ...USER });
});

after(() => cluster?.destroy());

/**
 * Adds the user of Patroni, who may read and write the keys that Patroni uses by default, and
 * enables authentication.
 */
async function addUser(port: number): Promise<void> {
  await callOnce(port, auth.roleAdd, { name: 'patroni' });
  const perm = { permType: 2, key: '/service/', range_end: '/service0' };
  await callOnce(port, auth.roleGrantPermission, { name: 'patroni', perm });
  for (const [name, role] of [
    ['root', 'root'],
    [USER.username, 'patroni'],
  ]) {
    await callOnce(port, auth.userAdd, { name, password: USER.password });
    await callOnce(port, auth.userGrantRole, { user: name, role });
  }
  await callOnce(port, auth.enable, {});
}

/** `Status` needs a user, metrics do not. */
async function leaderOfCluster(): Promise<MemberProcess> {
  for (const member of cluster.members) {
    const metrics = await (await fetch(`http://127.0.0.1:${member.clientPort}/metrics`)).text();
    if (metrics.includes('\netcd_server_is_leader 1')) return member;
  }
  throw new Error('there is no leader');
}

/** The timeline changes with each promotion. */
const timelineOf = (primary: PatroniNode) =>
  primary.query('SELECT timeline_id FROM pg_control_checkpoint()');

/**
 * Writes to the primary while the cluster has a fault for longer than the lease lives. All writes
 * must succeed.
 */
async function assertPrimaryStays(primary: PatroniNode): Promise<void> {
  const timeline = await timelineOf(primary);
  const writer = primary.repeat('INSERT INTO writes DEFAULT VALUES');
  await sleep(1.5 * LEASE_TTL_MS);
  assert.equal(writer.exitCode, null, 'a write failed');
  writer.kill();
  assert.equal(await patroni.healthy(), primary);
  assert.equal(await timelineOf(primary), timeline);
}

test('Patroni starts a primary and a replica', options, async () => {
  const primary = await patroni.healthy();
  await primary.query('CREATE TABLE writes (id serial)');
});

test('the primary stays when the leader of raftkv is killed', options, async () => {
  const primary = await patroni.healthy();
  const leader = await leaderOfCluster();
  await leader.kill();
  await assertPrimaryStays(primary);
  leader.start();
  await cluster.ready();
});

test('the primary stays when any member of raftkv is paused', options, async () => {
  const primary = await patroni.healthy();
  for (const member of cluster.members) {
    member.pause();
    await assertPrimaryStays(primary);
    member.resume();
    await cluster.ready();
  }
});

test('patronictl changes the configuration of both servers', options, async () => {
  await patroni.control('edit-config', '--force', '--pg', 'work_mem=8MB');
  for (const node of patroni.nodes) {
    await eventually(async () => assert.equal(await node.query('SHOW work_mem'), '8MB'));
  }
});

test('a planned switchover makes the replica the primary', options, async () => {
  const primary = await patroni.healthy();
  const replica = patroni.replicaOf(primary);
  await patroni.control(
    'switchover',
    '--force',
    '--leader',
    primary.name,
    '--candidate',
    replica.name,
  );
  assert.equal(await patroni.healthy(), replica);
});

test(
  'the replica takes over when the primary is killed, and no write is lost',
  options,
  async () => {
    const primary = await patroni.healthy();
    const replica = patroni.replicaOf(primary);
    const rows = await primary.query('SELECT count(*) FROM writes');
    await primary.kill();
    await eventually(async () =>
      assert.equal(await patroni.nodeWith('leader', 'running'), replica),
    );
    assert.equal(await replica.query('SELECT count(*) FROM writes'), rows);
    await replica.query('INSERT INTO writes DEFAULT VALUES');
    primary.start();
    assert.equal(await patroni.healthy(), replica);
  },
);
