import assert from 'node:assert/strict';
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import type { Decoded } from '../../support/wire/protobuf.js';
import { zeroFirstFilter } from '../../unit/storage/fixtures.js';
import {
  callOnce,
  Cluster,
  electionTimeoutMs,
  type MemberProcess,
  program,
  TEST_TIMEOUT_MS,
} from './harness.js';

const raftkvOnly = { timeout: TEST_TIMEOUT_MS, skip: program === 'etcd' && 'its files are others' };
/** After this exit code systemd starts the member again. */
const FAILED = 1;
/** Exit code for data that an operator has to repair. */
const UNUSABLE_DATA = 3;
const valueOf = (key: string) => `value of ${key}, `.repeat(10);

async function clusterWithKey(t: TestContext, members: number): Promise<Cluster> {
  const cluster = await Cluster.start({ program, members, electionTimeoutMs });
  t.after(() => cluster.destroy());
  await callOnce(cluster.members[0]!.clientPort, methods.put, {
    key: 'key',
    value: valueOf('key'),
  });
  // So the key is not in the same block of a table as the records that every start looks up.
  await callOnce(cluster.members[0]!.clientPort, methods.put, {
    key: 'large',
    value: 'v'.repeat(10_000),
  });
  // A restart moves data from LevelDB's log into tables, which are read again for every value that
  // is not cached.
  for (const member of cluster.members) await read(member, 'key');
  await Promise.all(cluster.members.map((member) => member.terminate()));
  for (const member of cluster.members) member.start();
  await cluster.ready();
  return cluster;
}

/** Overwrites part of the value of `key` in the tables of a running member, like a failing disk. */
function damage(member: MemberProcess, key: string): void {
  const folder = join(member.dataDir, 'kv-0');
  let found = 0;
  for (const name of readdirSync(folder).filter((file) => file.endsWith('.ldb'))) {
    const path = join(folder, name);
    const at = readFileSync(path).indexOf(valueOf(key));
    if (at < 0) continue;
    const file = openSync(path, 'r+');
    writeSync(file, Buffer.from('damaged'), 0, 7, at + 20);
    closeSync(file);
    found++;
  }
  assert.ok(found > 0, `${key} is in no table of ${member.name}`);
}

async function read(
  member: MemberProcess,
  key: string,
  serializable = false,
): Promise<string | undefined> {
  const { kvs } = await callOnce(member.clientPort, methods.range, { key, serializable });
  return ((kvs as Decoded[])[0]?.['value'] as Buffer | undefined)?.toString();
}

async function stopsAtDamage(member: MemberProcess): Promise<void> {
  damage(member, 'key');
  await assert.rejects(read(member, 'key', true));
  assert.equal(await member.ended(), FAILED);
  assert.match(member.log, /start the member again.*MEMBER_DATA_DAMAGED/);
}

test(
  'two of three members stop at damaged data, and receive snapshots after a restart',
  raftkvOnly,
  async (t) => {
    const cluster = await clusterWithKey(t, 3);
    const damaged = [await cluster.leader(), (await cluster.followers())[0]!];
    for (const member of damaged) await stopsAtDamage(member);
    for (const member of damaged) member.start();
    await cluster.ready();
    for (const member of damaged) {
      assert.equal(await read(member, 'key'), valueOf('key'));
      await member.logs(/the data of this member is damaged[^\n]*waiting for a snapshot/);
    }
  },
);

test(
  'a member that stopped at a damaged filter while it applied a put repairs the filter',
  raftkvOnly,
  async (t) => {
    const cluster = await clusterWithKey(t, 3);
    const [leader, member] = [await cluster.leader(), (await cluster.followers())[0]!];
    zeroFirstFilter(join(member.dataDir, 'kv-0'));
    await callOnce(leader.clientPort, methods.put, { key: 'key', value: 'new', prev_kv: true });
    assert.equal(await member.ended(), FAILED);
    member.start();
    await cluster.memberReady(member);
    await member.logs(/copying its records to a new database/);
    assert.equal(await read(member, 'key'), 'new');
    assert.ok(!readdirSync(member.dataDir).includes('kv-0'));
  },
);

test(
  'a single member with damaged data keeps the data, and does not start again',
  raftkvOnly,
  async (t) => {
    const [member] = (await clusterWithKey(t, 1)).members as [MemberProcess];
    await stopsAtDamage(member);
    member.start();
    assert.equal(await member.ended(), UNUSABLE_DATA);
    assert.match(member.log, /kv-0: the value of key \w+ is damaged.*STORAGE_DAMAGE/);
    assert.ok(readdirSync(member.dataDir).includes('kv-0'));
  },
);
