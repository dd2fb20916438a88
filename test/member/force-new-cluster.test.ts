import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { test } from 'node:test';
import { CommandKind, decodeCommand } from '../../src/kv/commands.js';
import { decodeMemberChange } from '../../src/kv/members.js';
import { openMemberDisk } from '../../src/member/member-disk.js';
import { forceNewCluster } from '../../src/member/membership/force-new-cluster.js';
import { makeEntry } from '../../src/raft/entry-codec.js';
import { RaftLog } from '../../src/raft/log.js';
import type { Configuration } from '../../src/raft/messages.js';
import { defaultRaftOptions } from '../../src/raft/options.js';
import type { Disk } from '../../src/storage/disk.js';
import { readMemberMarker, writeMemberMarker } from '../../src/storage/member-store.js';
import { RecordingDisk, temporaryDirectory } from '../storage/fixtures.js';

const OLD = 0xccn;
const NEW = 0xddn;
const record = (id: bigint) => ({
  id,
  name: '',
  peerURLs: [`http://m${id}:1`],
  clientURLs: [],
  isLearner: false,
});
const options = (clusterId: bigint) => ({
  memberId: 1n,
  clusterId,
  name: 'm1',
  clientURLs: [],
  initialMembers: [1n, 2n, 3n].map(record),
  raft: defaultRaftOptions,
  maxRequestBytes: 1024,
});
const ask = (newClusterId = NEW) => ({ newClusterId, bootId: 7 });

/**
 * The disk of member 1 of 1, 2 and 3, with three entries of term 5; the last may be another
 * configuration.
 */
async function withMember(
  body: (disk: Disk) => Promise<void>,
  configuration?: Configuration,
): Promise<void> {
  const disk = new RecordingDisk(await temporaryDirectory());
  try {
    const member = await openMemberDisk(options(OLD), disk);
    const entries = [1, 2, 3].map((index) =>
      makeEntry(index, 5, Buffer.alloc(0), index === 3 ? (configuration ?? null) : null),
    );
    await member.raftStore.save({ hardState: { currentTerm: 6, votedFor: 2n }, entries });
    await member.close();
    await body(disk);
  } finally {
    await rm(disk.path, { recursive: true });
  }
}

/** The last configuration in the log, and the membership changes that were appended. */
async function logOf(disk: Disk, clusterId: bigint) {
  const member = await openMemberDisk(options(clusterId), disk);
  await member.close();
  const { hardState, snapshot, entries } = member.loaded;
  const log = new RaftLog(snapshot, entries);
  const changes = entries.slice(3).map(({ term, payload }) => {
    if (payload.length === 0) return `${term} ends the joint change`;
    const { kind, request } = decodeCommand(payload);
    assert.equal(kind, CommandKind.changeMember);
    const change = decodeMemberChange(request);
    return `${term} ${change.kind} ${'id' in change ? change.id : ''}`;
  });
  return { hardState, configuration: log.configuration, changes };
}

const UNCHANGED = { memberId: 1n, clusterId: OLD, created: true };
const ALONE: Configuration = { voters: [1n], learners: [] };

test('keeps the log, appends the removal of the other members, and changes the cluster id', async () => {
  await withMember(async (disk) => {
    const forced = await forceNewCluster(disk, ask());
    assert.deepEqual(forced, {
      kind: 'done',
      memberId: 1n,
      clusterId: NEW,
      formerClusterId: OLD,
      left: [2n, 3n],
    });
    assert.deepEqual(await logOf(disk, NEW), {
      hardState: { currentTerm: 7, votedFor: 1n },
      configuration: ALONE,
      changes: ['7 remove 2', '7 remove 3'],
    });
    await assert.rejects(openMemberDisk(options(OLD), disk), { code: 'STORAGE_OTHER_MEMBER' });
  });
});

test('uses the last configuration in the log, committed or not, including learners', async () => {
  await withMember(
    async (disk) => {
      await forceNewCluster(disk, ask());
      const { configuration, changes } = await logOf(disk, NEW);
      assert.deepEqual([configuration, changes], [ALONE, ['7 remove 2', '7 remove 4']]);
    },
    { voters: [1n, 2n], learners: [4n] },
  );
  await withMember(
    async (disk) => {
      await forceNewCluster(disk, ask());
      const { configuration, changes } = await logOf(disk, NEW);
      assert.deepEqual(
        [configuration, changes],
        [ALONE, ['7 promote 1', '7 remove 2', '7 remove 3']],
      );
    },
    { voters: [2n, 3n], learners: [1n] },
  );
});

test('first ends a joint change that is under way', async () => {
  await withMember(
    async (disk) => {
      await forceNewCluster(disk, ask());
      const { configuration, changes } = await logOf(disk, NEW);
      assert.deepEqual(
        [configuration, changes],
        [ALONE, ['7 ends the joint change', '7 promote 1', '7 remove 2', '7 remove 3']],
      );
    },
    { voters: [2n], learners: [1n, 3n], outgoingVoters: [1n, 2n, 3n] },
  );
});

test('runs once; after an interruption it starts again with the same cluster id', async () => {
  await withMember(async (disk) => {
    const marker = await readMemberMarker(disk);
    assert.ok(marker);
    await writeMemberMarker(disk, {
      ...marker,
      clusterId: NEW,
      forced: { formerClusterId: OLD, stage: 'begun' },
    });
    const forced = await forceNewCluster(disk, ask(0xeen));
    assert.deepEqual([forced.kind, forced.clusterId, forced.formerClusterId], ['done', NEW, OLD]);
    const after = await logOf(disk, NEW);
    assert.equal(after.changes.length, 2);
    // Interrupted again, after the entries were appended.
    const done = await readMemberMarker(disk);
    assert.deepEqual(done?.forced, { formerClusterId: OLD, stage: 'done' });
    await writeMemberMarker(disk, { ...done, forced: { formerClusterId: OLD, stage: 'begun' } });
    await forceNewCluster(disk, ask(0xeen));
    assert.deepEqual(await logOf(disk, NEW), after);
    assert.equal((await forceNewCluster(disk, ask(0xeen))).kind, 'already');
    assert.deepEqual(await logOf(disk, NEW), after);
  });
});

test('continues with data that the old cluster has refused', async () => {
  await withMember(async (disk) => {
    const refused = await openMemberDisk(options(OLD), disk);
    await refused.raftStore.saveIncarnations({ published: 3, isRefused: true });
    await refused.close();
    await forceNewCluster(disk, ask());
    const opened = await openMemberDisk(options(NEW), disk);
    // The log may contain the publications of later incarnations.
    assert.deepEqual(opened.raftStore.incarnations, { published: 3 + 2 ** 32, isRefused: false });
    await opened.close();
  });
});

test('an interruption never leaves a single-member cluster with the old cluster id', async () => {
  await withMember(async (disk) => {
    const failing = new RecordingDisk(disk.path);
    failing.refuseAfter = 0;
    await assert.rejects(forceNewCluster(failing, ask()), { code: 'RAFT_STORAGE' });
    const marker = await readMemberMarker(disk);
    assert.deepEqual([marker?.clusterId, marker?.forced?.stage], [NEW, 'begun']);
    assert.deepEqual((await logOf(disk, NEW)).configuration.voters, [1n, 2n, 3n]);
    assert.equal((await forceNewCluster(disk, ask(0xeen))).clusterId, NEW);
    assert.deepEqual((await logOf(disk, NEW)).configuration, ALONE);
  });
});

test('a member with a damaged key space stays in its cluster, which can repair it', async () => {
  await withMember(async (disk) => {
    await disk.remove('kv-0');
    await assert.rejects(forceNewCluster(disk, ask()), { code: 'STORAGE_DAMAGE' });
    assert.deepEqual(await readMemberMarker(disk), UNCHANGED);
  });
});

test('rejects a removed member, and a data directory without a member', async () => {
  await withMember(
    async (disk) => {
      await assert.rejects(forceNewCluster(disk, ask()), { code: 'MEMBER_REMOVED' });
      assert.deepEqual(await readMemberMarker(disk), UNCHANGED);
    },
    { voters: [2n, 3n], learners: [] },
  );
  const disk = new RecordingDisk(await temporaryDirectory());
  await assert.rejects(forceNewCluster(disk, ask()), /no member has its data here/);
  await rm(disk.path, { recursive: true });
});
