import assert from 'node:assert/strict';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { changeInTable, changeInWriteAheadLog } from '../../unit/storage/fixtures.js';
import { callOnce, Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { scenario, type Three } from './replicas.js';

const options = { timeout: TEST_TIMEOUT_MS };
const UNUSABLE_DATA = 3;
const KEYS = 30;
const valueOf = (at: number) => `the value of key ${at}.`;

/** A single member that was killed after its puts, before it had flushed one of them. */
async function killedMember(t: TestContext) {
  const cluster = await Cluster.start({ program: 'raftkv', members: 1 });
  t.after(() => cluster.destroy());
  const [member] = cluster.members as [MemberProcess];
  const [kv, olderKv] = [join(member.dataDir, 'kv-0'), join(cluster.directory, 'older-kv')];
  member.pause();
  cpSync(kv, olderKv, { recursive: true });
  member.resume();
  for (let at = 0; at < KEYS; at++) {
    await callOnce(member.clientPort, methods.put, { key: `key${at}`, value: valueOf(at) });
  }
  await member.kill();
  rmSync(kv, { recursive: true });
  cpSync(olderKv, kv, { recursive: true });
  const backup = join(cluster.directory, 'backup.db');
  const save = () => raftkv(['snapshot', 'save', backup, '--data-dir', member.dataDir]);
  const savedKeys = async (): Promise<unknown> =>
    Reflect.get(
      JSON.parse((await raftkv(['snapshot', 'status', backup, '-w', 'json'])).stdout) as object,
      'totalKey',
    );
  return { cluster, member, log: join(member.dataDir, 'raft'), backup, save, savedKeys };
}

const filesOf = (database: string) =>
  readdirSync(database).map((name) => [name, readFileSync(join(database, name))]);

test(
  'a member with damage near the end of its log does not start; the rest can be restored',
  options,
  async (t) => {
    const { cluster, member, log, backup, save } = await killedMember(t);
    changeInWriteAheadLog(log, valueOf(KEYS - 10));
    const files = filesOf(log);
    member.start();
    assert.equal(await member.ended(), UNUSABLE_DATA);
    assert.match(member.log, /least 9 more writes follow it, so acknowledged writes would be lost/);

    const saved = await save();
    assert.equal(saved.code, 0, saved.stderr);
    assert.match(
      saved.stderr,
      /may lack acknowledged writes after revision 21: the end of the log/,
    );
    assert.deepEqual(filesOf(log), files);

    rmSync(member.dataDir, { recursive: true });
    const flags = ['--name', '--data-dir', '--initial-cluster', '--initial-advertise-peer-urls'];
    const words = flags.flatMap((flag) => [flag, member.args[member.args.indexOf(flag) + 1]!]);
    assert.equal((await raftkv(['snapshot', 'restore', backup, ...words])).code, 0);
    member.start();
    await cluster.ready();
    const { count } = await callOnce(member.clientPort, methods.range, {
      key: 'key',
      range_end: 'kez',
    });
    assert.equal(Number(count), KEYS - 10);
  },
);

test(
  'snapshot save --data-dir needs the key space, but no old entries and no log',
  options,
  async (t) => {
    const { cluster, member, log, backup, save, savedKeys } = await killedMember(t);
    assert.deepEqual([(await save()).stderr, await savedKeys()], ['', KEYS]);

    member.start();
    await cluster.ready();
    assert.match((await save()).stderr, /is in use; to back up a running member, use --endpoints/);
    await member.terminate();
    changeInTable(log, valueOf(3));
    member.start();
    assert.equal(await member.ended(), UNUSABLE_DATA);
    rmSync(backup);
    assert.deepEqual([(await save()).stderr, await savedKeys()], ['', KEYS]);

    rmSync(log, { recursive: true });
    rmSync(backup);
    assert.match(
      (await save()).stderr,
      /may lack acknowledged writes after revision 31: the log cannot be read/,
    );
    assert.equal(await savedKeys(), KEYS);

    rmSync(join(member.dataDir, 'kv-0'), { recursive: true });
    rmSync(backup);
    const refused = await save();
    assert.notEqual(refused.code, 0);
    assert.ok(refused.stderr.includes(member.dataDir), refused.stderr);
    assert.equal(existsSync(backup), false);
    assert.deepEqual(
      readdirSync(cluster.directory).filter((name) => name.startsWith('backup')),
      [],
    );
  },
);

scenario(
  'a damaged replica joins again, but only when the others have a leader',
  [],
  async (replicas) => {
    const [damaged, second, third] = (await replicas.add(3)) as Three;
    const { id, clusterId } = await damaged.status();
    for (let at = 0; at < KEYS; at++) {
      await callOnce(damaged.clientPort, methods.put, { key: `key${at}`, value: valueOf(at) });
    }
    await Promise.all(replicas.all.map((replica) => replica.kill()));
    const log = join(damaged.dataDir, 'raft');
    changeInWriteAheadLog(log, valueOf(KEYS - 10));
    const files = filesOf(log);

    for (const replica of [damaged, second]) replicas.start(replica);
    await damaged.logs(
      /acknowledged writes would be lost.*is kept until the replicas in --join have a leader/,
    );
    assert.equal((await damaged.probe('/livez')).status, 200);
    assert.deepEqual(filesOf(log), files);

    replicas.start(third);
    await damaged.ready();
    await replicas.hasVoters(3);
    const rejoined = await damaged.status();
    assert.deepEqual([rejoined.id === id, rejoined.clusterId], [false, clusterId]);
    assert.deepEqual(filesOf(join(damaged.dataDir, 'set-aside', 'raft')), files);

    // Without this file, the replica does not even know its id.
    await second.kill();
    writeFileSync(join(second.dataDir, 'member.meta'), 'damaged');
    await replicas.run([second]);
    const all = { key: 'key', range_end: 'kez', count_only: true };
    assert.equal((await callOnce(second.clientPort, methods.range, all))['count'], BigInt(KEYS));
  },
);
