import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { decodeChunk, encodeChunk } from '../../../src/kv/revision-chunks.js';
import { decodeKeyValue, encodeKeyValue } from '../../../src/kv/wire/key-value.js';
import { KvStoreOnDisk } from '../../../src/storage/kv-store.js';
import { openDataDirectory } from '../../../src/storage/leveldb/level-disk.js';
import { methods } from '../../support/wire/etcd-messages.js';
import type { Decoded } from '../../support/wire/protobuf.js';
import {
  callOnce,
  Cluster,
  electionTimeoutMs,
  type MemberProcess,
  program,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { Writers } from './writers.js';

const CORRUPT = 2n;
const raftkvOnly = {
  timeout: TEST_TIMEOUT_MS,
  skip: program === 'etcd' && 'it finds this in its own way',
};
let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start({
    program,
    members: 3,
    electionTimeoutMs,
    extraArgs:
      program === 'etcd'
        ? []
        : [
            '--experimental-corrupt-check-time',
            '500ms',
            '--compact-hash-check-enabled',
            '--compact-hash-check-time=1s',
            '--log-level=debug',
          ],
  });
});

after(() => cluster.destroy());

/** Changes the value of `key` in the data of a member, with correct checksums. */
async function alter(member: MemberProcess, key: string): Promise<void> {
  const directory = await openDataDirectory(member.dataDir);
  const store = await KvStoreOnDisk.open(directory.disk, 'kv-0', { create: false });
  let altered = 0;
  for await (const page of store.scan('revision')) {
    for (const [name, chunk] of page) {
      const changes = decodeChunk(chunk);
      const change = changes.find(({ kv }) => decodeKeyValue(kv).key === key);
      if (!change) continue;
      const kv = decodeKeyValue(change.kv);
      const wrong = Buffer.from('not what was put');
      const record = encodeKeyValue(
        kv.key,
        kv.createRevision,
        kv.modRevision,
        kv.version,
        wrong,
        kv.lease,
      );
      const value = encodeChunk(
        changes.map((other) => (other === change ? { ...other, kv: record } : other)),
      );
      await store.write(
        [null, value].map((next) => ({ table: 'revision', key: name, value: next })),
      );
      altered++;
    }
  }
  await store.close();
  await directory.close();
  assert.equal(altered, 1);
}

async function alarms(member: MemberProcess): Promise<Decoded[]> {
  const reply = await callOnce(member.clientPort, methods.alarm, { action: 0n, alarm: CORRUPT });
  return (reply['alarms'] ?? []) as Decoded[];
}

async function idOf(member: MemberProcess): Promise<bigint> {
  const status = await callOnce(member.clientPort, methods.status, {});
  return (status['header'] as Decoded)['member_id'] as bigint;
}

const comparisons = (member: MemberProcess) =>
  member.log.split('finished peer corruption check').length - 1;

test(
  '--experimental-corrupt-check-time finds no difference under load and during compactions',
  raftkvOnly,
  async () => {
    const writers = new Writers(cluster, 4);
    const leader = await cluster.leader();
    const begun = comparisons(leader);
    for (let count = 0; count < 3 || comparisons(leader) < begun + 4; count++) {
      await writers.progress(100);
      const { header } = (await callOnce(leader.clientPort, methods.range, { key: 'any' })) as {
        header: Decoded;
      };
      await callOnce(leader.clientPort, methods.compact, {
        revision: (header['revision'] as bigint) - 5n,
      });
    }
    await writers.stop();
    assert.deepEqual(await alarms(leader), []);
  },
);

test('--initial-corrupt-check stops a member with altered data', raftkvOnly, async () => {
  await callOnce((await cluster.leader()).clientPort, methods.put, {
    key: 'altered',
    value: 'as it was put',
  });
  const [member] = (await cluster.followers()) as [MemberProcess];
  // The member has applied the put by now.
  await callOnce(member.clientPort, methods.range, { key: 'altered' });
  assert.equal(await member.terminate(), 0);
  await alter(member, 'altered');
  member.start(['--initial-corrupt-check']);
  assert.equal(await member.ended(), 3);
  assert.match(member.log, /found data inconsistency with peers.*\(MEMBER_INCONSISTENT\)/);
  assert.match(member.log, /found different hash values from remote peer/);
  assert.equal((await alarms(await cluster.leader())).length, 0);

  // Without the check at the start it joins, and the leader detects the difference.
  member.start();
  await cluster.memberReady(member);
  const leader = await cluster.leader();
  await leader.until('raises an alarm', async () => (await alarms(leader)).length > 0);
  assert.deepEqual(
    (await alarms(leader)).map((alarm) => [alarm['memberID'], alarm['alarm']]),
    [[await idOf(member), CORRUPT]],
  );
  await assert.rejects(callOnce(leader.clientPort, methods.put, { key: 'x', value: 'y' }), {
    status: 15,
    message: 'etcdserver: corrupt cluster',
  });
});

test('--initial-corrupt-check lets a correct member start', raftkvOnly, async () => {
  const leader = await cluster.leader();
  const odd = (await alarms(leader))[0]?.['memberID'];
  const followers = await cluster.followers();
  const ids = await Promise.all(followers.map(idOf));
  const sound = followers[ids.findIndex((id) => id !== odd)] as MemberProcess;
  // Does not ask the altered member.
  await (followers[ids.findIndex((id) => id === odd)] as MemberProcess).kill();
  assert.equal(await sound.terminate(), 0);
  sound.start(['--initial-corrupt-check']);
  await cluster.memberReady(sound);
  await sound.logs(/initial corruption checking passed; no corruption/);
});
