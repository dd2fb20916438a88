import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../support/until.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { CallError, callOnce, Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { SmallDisk } from './small-disk.js';
import { assertMembersEqual, Writers } from './writers.js';

/*
 * Members on a real file system that is full. test/unit/member/disk-full.test.ts and
 * disk-space.slow.test.ts test the same without one.
 */

const MIB = 1024 * 1024;
const NO_SPACE = 'etcdserver: mvcc: database space exceeded';
const VALUE = Buffer.alloc(MIB, 'v');
const LARGE = { key: 'large', range_end: 'largf' };

/**
 * A cluster whose first member has a small disk. The test is skipped where file systems may not be
 * mounted.
 */
function onSmallDisk(
  title: string,
  members: number,
  run: (cluster: Cluster, disk: SmallDisk, member: MemberProcess) => Promise<void>,
): void {
  test(title, { timeout: TEST_TIMEOUT_MS }, async (t) => {
    const cluster = await Cluster.prepare({ program: 'raftkv', members });
    const [member] = cluster.members as [MemberProcess];
    const disk = SmallDisk.mount(member.dataDir);
    t.after(async () => {
      await member.kill();
      disk?.unmount();
      await cluster.destroy();
    });
    if (disk === null) return t.skip('file systems may not be mounted here');
    for (const peer of cluster.members) peer.start();
    await cluster.ready();
    await run(cluster, disk, member);
  });
}

const put = ({ clientPort }: MemberProcess, key: string, value: Buffer | string = VALUE) =>
  callOnce(clientPort, methods.put, { key, value });

/** Whether a put succeeds. Any other error than missing space is thrown. */
const hasSpace = (member: MemberProcess) =>
  put(member, 'key', 'small').then(
    () => true,
    (error: unknown) => {
      if (error instanceof CallError && error.message === NO_SPACE) return false;
      throw error;
    },
  );

async function removeLarge({ clientPort }: MemberProcess): Promise<void> {
  const { header } = await callOnce(clientPort, methods.deleteRange, LARGE);
  const { revision } = header as { revision: bigint };
  await callOnce(clientPort, methods.compact, { revision, physical: true });
}

onSmallDisk(
  'a member with a full disk rejects writes, serves reads, and waits for space',
  1,
  async (cluster, disk, member) => {
    await put(member, 'key', 'value');
    let written = 0;
    const fill = async () => {
      for (; written < 400; written++) await put(member, `large ${written}`);
    };
    await assert.rejects(fill(), { status: 8, message: NO_SPACE });
    const { kvs } = await callOnce(member.clientPort, methods.range, { key: 'key' });
    assert.equal((kvs as unknown[]).length, 1);
    await removeLarge(member);
    await until('a compaction has made room', () => hasSpace(member));

    // The next start finds a full disk. It waits, and can be stopped meanwhile.
    for (const isStopped of [true, false]) {
      assert.equal(await member.terminate(), 0, member.log);
      disk.fillUp(0);
      const waits = () => member.log.split('waiting for space').length;
      const before = waits();
      member.start();
      await member.until('waits for space', () => waits() > before);
      if (isStopped) continue;
      disk.makeRoom();
      await cluster.ready();
      await until('there is space again', () => hasSpace(member));
    }
  },
);

onSmallDisk(
  'a start on a full disk removes the garbage of the member first',
  1,
  async (cluster, disk, member) => {
    await put(member, 'key', 'value');
    await member.kill();
    // The output of a merge, and a part of a snapshot. Neither frees enough alone.
    mkdirSync(join(member.dataDir, 'kv-1'));
    for (const name of ['kv-0', 'kv-1']) {
      writeFileSync(join(member.dataDir, name, '000900.ldb'), Buffer.alloc(40 * MIB));
    }
    disk.fillUp(0);
    member.start();
    await cluster.ready();
    assert.doesNotMatch(member.log, /waiting for space/);
    const { kvs } = await callOnce(member.clientPort, methods.range, { key: 'key' });
    assert.equal((kvs as unknown[]).length, 1);
  },
);

onSmallDisk(
  'a write that fails stops the member, and no acknowledged write is lost',
  1,
  async (cluster, disk, member) => {
    await put(member, 'large before');
    disk.fillUp(0);
    // Faster than the member measures its disk.
    const outcomes = await Promise.allSettled(
      Array.from({ length: 60 }, (_, count) => put(member, `large ${count}`)),
    );
    const acknowledged = outcomes.filter(({ status }) => status === 'fulfilled').length;
    // The member may have noticed first, and rejected all.
    if (
      !outcomes.every(
        (outcome) =>
          outcome.status === 'rejected' && (outcome.reason as Error).message === NO_SPACE,
      )
    ) {
      assert.equal(await member.ended(), 1);
      assert.match(member.log, /cannot be written/);
    }
    await member.kill();
    disk.makeRoom();
    member.start();
    await cluster.ready();
    const { count } = await callOnce(member.clientPort, methods.range, {
      ...LARGE,
      count_only: true,
    });
    assert.ok(Number(count) > acknowledged, `${Number(count)} of ${acknowledged + 1} are there`);
  },
);

onSmallDisk(
  'one of three members stops when its disk is full, and catches up when it has space',
  3,
  async (cluster, disk, member) => {
    const [, other] = cluster.members as [MemberProcess, MemberProcess];
    const writers = new Writers(cluster, 2);
    disk.fillUp(16 * MIB);
    assert.equal(await member.ended(), 1);
    assert.match(member.log, /MEMBER_DISK_FULL/);
    await writers.progress(50);
    await writers.stop();
    assert.deepEqual((await callOnce(other.clientPort, methods.alarm, {}))['alarms'] ?? [], []);

    disk.fillUp(0);
    const before = member.log.length;
    member.start();
    await member.until('waits for space', () =>
      member.log.slice(before).includes('waiting for space'),
    );
    await put(other, 'meanwhile', 'small');
    disk.makeRoom();
    await cluster.ready();

    // It frees the space of keys that were deleted while it was down.
    for (let count = 0; count < 10; count++) await put(member, `large ${count}`);
    assert.equal(await member.terminate(), 0);
    await cluster.ready();
    await removeLarge(other);
    // Enough to start and to free space, and less than the reserve of 128 MiB.
    disk.fillUp(100 * MIB);
    member.start();
    await cluster.ready();
    const sizeBytes = async () =>
      Number((await callOnce(member.clientPort, methods.status, {}))['dbSize']);
    await member.until('frees space', async () => (await sizeBytes()) < 2 * MIB);
    await assertMembersEqual(cluster);
  },
);
