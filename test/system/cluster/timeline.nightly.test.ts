import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { callOnce, Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';

/* Clusters that are bootstrapped or restored again with the same flags, or with a longer list. */

const options = { timeout: TEST_TIMEOUT_MS };
type Three = [MemberProcess, MemberProcess, MemberProcess];

async function prepare(t: TestContext, members = 3): Promise<Cluster> {
  const cluster = await Cluster.prepare({ program: 'raftkv', members });
  t.after(() => cluster.destroy());
  return cluster;
}

const flagOf = ({ args }: MemberProcess, flag: string) => args[args.indexOf(flag) + 1] as string;
const endpointOf = ({ clientPort }: MemberProcess) => `--endpoints=127.0.0.1:${clientPort}`;
const kill = (members: readonly MemberProcess[]) =>
  Promise.all(members.map((member) => member.kill()));

function wipe(members: readonly MemberProcess[]): void {
  for (const { dataDir } of members) rmSync(dataDir, { recursive: true, force: true });
}

/** Starts members, and waits until each has published its incarnation. */
async function start(members: readonly MemberProcess[], args: readonly string[] = []) {
  const readyCount = ({ log }: MemberProcess) => log.split('ready to serve').length;
  const counts = members.map(readyCount);
  for (const member of members) member.start(args);
  for (const [index, member] of members.entries()) {
    await member.until('is ready', () => readyCount(member) > (counts[index] as number));
  }
}

async function put(member: MemberProcess, value: string): Promise<void> {
  const { code, stderr } = await raftkv(['put', 'key', value, endpointOf(member)]);
  assert.equal(code, 0, stderr);
}

async function localValue({ clientPort }: MemberProcess): Promise<string | undefined> {
  const { kvs } = await callOnce(clientPort, methods.range, { key: 'key', serializable: true });
  return (kvs as { readonly value: Buffer }[] | undefined)?.[0]?.value.toString();
}

async function restore(backup: string, members: readonly MemberProcess[]): Promise<void> {
  wipe(members);
  const flags = ['name', 'data-dir', 'initial-cluster', 'initial-cluster-token'];
  for (const member of members) {
    const words = [...flags, 'initial-advertise-peer-urls'].map(
      (flag) => `--${flag}=${flagOf(member, `--${flag}`)}`,
    );
    const { code, stderr } = await raftkv(['snapshot', 'restore', backup, ...words]);
    assert.equal(code, 0, stderr);
  }
}

/** `old` runs and refuses the others, which serve their own data. */
async function assertApart([first, second, old]: Three, oldValue: string): Promise<void> {
  await put(first, `after ${oldValue}`);
  await old.logs(/timeline mismatch/);
  await old.logs(/no leader, serving only/);
  assert.equal(await localValue(old), oldValue);
  assert.deepEqual([first.isRunning, second.isRunning], [true, true]);
}

test('restored members ignore a member with data from before the restore', options, async (t) => {
  const cluster = await prepare(t);
  const members = cluster.members as Three;
  const [first, second, third] = members;
  const backup = join(cluster.directory, 'backup.db');
  await start(members);
  await put(third, 'saved');
  assert.equal((await raftkv(['snapshot', 'save', backup, endpointOf(third)])).code, 0);
  await put(third, 'old');
  await Promise.all(members.map((member) => member.terminate()));

  await restore(backup, [first, second]);
  third.start();
  await third.logs(/starting as member[^]*starting as member/);
  await start([first, second]);
  await assertApart(members, 'old');

  // The third member is restored later, and accepted.
  await third.kill();
  await restore(backup, [third]);
  await start([third]);
  assert.equal(await localValue(third), 'after old');
  await put(third, 'first restore');
  await Promise.all(members.map((member) => member.terminate()));

  // The same backup again. The third member knows incarnations of the others, and has the same
  // origin.
  await restore(backup, [first, second]);
  third.start();
  first.start();
  await first.logs(/refused a peer that knows a later incarnation of this member/);
  await start([second]);
  await cluster.memberReady(first);
  assert.equal(await localValue(first), 'saved');
  await put(first, 'second restore');
  assert.deepEqual([first.isRunning, second.isRunning, third.isRunning], [true, true, true]);
});

test('two members that have lost their data never mix with the third', options, async (t) => {
  const cluster = await prepare(t);
  const members = cluster.members as Three;
  const [first, second, third] = members;
  await start(members);
  await put(third, 'old');

  // While the third answers, they bootstrap nothing.
  await kill([first, second]);
  wipe([first, second]);
  for (const member of [first, second]) member.start();
  for (const member of [first, second]) {
    assert.equal(await member.ended(), 3);
    assert.match(member.log, /MEMBER_DATA_LOST/);
  }

  // After a restart, their incarnations are later than those that the third knows.
  await third.terminate();
  await start([first, second]);
  await kill([first, second]);
  await start([first, second]);
  third.start();
  await assertApart(members, 'old');
  for (const member of [first, third]) {
    const { stdout } = await raftkv(['status', endpointOf(member)]);
    assert.match(stdout, /cluster degraded: 2 of 3 members/);
  }
});

test('a longer --initial-cluster does not cause split brain', options, async (t) => {
  const cluster = await prepare(t);
  const [first, ...added] = cluster.members as Three;
  const alone = [`--initial-cluster=m1=${flagOf(first, '--listen-peer-urls')}`];
  const assertRefused = async (member: MemberProcess, message: RegExp): Promise<void> => {
    assert.equal(await member.ended(), 1);
    assert.match(member.log, message);
  };
  await start([first], alone);
  await put(first, 'old');

  for (const member of added) member.start();
  for (const member of added) {
    await assertRefused(member, /would bootstrap a second one.*member add/);
  }

  // All start at the same time, and the member with data is the slowest.
  await first.terminate();
  for (const member of added) member.start(['--election-timeout=30000']);
  for (const member of added) await member.logs(/campaigning|starting as member/);
  await start([first]);
  for (const member of added) await assertRefused(member, /(would bootstrap a second[^]*){2}/);
  assert.equal(await localValue(first), 'old');

  // The others could not reach it, and have bootstrapped a cluster.
  await first.terminate();
  await start(added);
  first.start();
  await assertRefused(first, /extra members have bootstrapped a second cluster/);
  await kill(added);
  await start([first]);
  assert.equal(await localValue(first), 'old');
});
