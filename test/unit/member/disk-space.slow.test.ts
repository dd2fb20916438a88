import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { AlarmType } from '../../../src/kv/alarms.js';
import { CommandKind as Kind } from '../../../src/kv/commands.js';
import { MAINTENANCE_POLL_MS } from '../../../src/member/maintenance/periodic.js';
import type { Member } from '../../../src/member/member.js';
import type { MemberId } from '../../../src/raft/messages.js';
import type { PeerClient, Transport } from '../../../src/raft/ports.js';
import { DeleteRangeRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { memberHome, put, type Started, write } from './support.js';

const MIB = 1024 * 1024;
const IDS = [1n, 2n, 3n];
const RESERVE_BYTES = 128 * MIB;

/**
 * Three members in this process whose disks a test can fill. They reach each other unless one has
 * stopped.
 */
async function startCluster(
  t: TestContext,
  isConnected: (peer: MemberId) => boolean = () => true,
): Promise<readonly Started[]> {
  const members = new Map<MemberId, Member>();
  const call = async <T>(
    peer: MemberId,
    ask: (handler: Member['peerHandler']) => Promise<T>,
  ): Promise<T | null> => {
    const member = members.get(peer);
    return member === undefined || member.isStopped ? null : ask(member.peerHandler);
  };
  const transport: Transport = {
    requestVote: (peer, args) => call(peer, (to) => to.requestVote(args)),
    appendEntries: (peer, args) => call(peer, (to) => to.appendEntries(args)),
    installSnapshot: (peer, args) => call(peer, (to) => to.installSnapshot(args)),
    timeoutNow: (peer, args) => call(peer, (to) => to.timeoutNow(args)),
    forwardProposals: (peer, args) => call(peer, (to) => to.forwardProposals(args)),
    readIndex: (peer, args) => call(peer, (to) => to.readIndex(args)),
    forwardRequest: (peer, args) => call(peer, (to) => to.forwardRequest(args)),
    isDown: () => Promise.resolve(false),
  };
  const peerClient: PeerClient = {
    callPeer: async (peer, request) =>
      isConnected(peer) || isConnected(request.originId)
        ? call(peer, (to) => to.callPeer(request))
        : null,
    isConnected,
  };
  const started: Started[] = [];
  for (const memberId of IDS) {
    const home = await memberHome(t, IDS);
    const options = { memberId, name: `m${memberId}`, reserveBytes: RESERVE_BYTES };
    const running = await home.start(transport, options, { peerClient });
    members.set(memberId, running.member);
    started.push(running);
  }
  await until('the incarnation is published', () =>
    started.every(({ member }) => member.isPublished),
  );
  return started;
}

const leaderOf = (cluster: readonly Started[]): Started => {
  const found = cluster.find(({ member }) => member.isLeader);
  assert.ok(found);
  return found;
};

const alarmsOf = ({ member }: Started) =>
  member.maintenance.alarms(AlarmType.noSpace).map(({ memberId }) => memberId);

test('a member whose disk is almost full continues while it has some space left', async (t) => {
  const cluster = await startCluster(t);
  const low = leaderOf(cluster);
  low.disk.freeBytes = RESERVE_BYTES - 1;
  await until('the disk is low', () => low.member.maintenance.disk.isLow);
  await low.clock.sleep(3 * MAINTENANCE_POLL_MS);
  await put(low.member, 'key');
  low.disk.freeBytes = 1024 * MIB;
  await until('the disk has recovered', () => !low.member.maintenance.disk.isLow);
});

test('a member stops before its disk is full, and the other members continue', async (t) => {
  const cluster = await startCluster(t);
  const full = leaderOf(cluster);
  full.disk.freeBytes = RESERVE_BYTES / 2 - 1;
  await until('the member has stopped', () => full.member.isStopped);
  assert.deepEqual(
    full.failures.map((error) => (error as { code?: string }).code),
    ['MEMBER_DISK_FULL'],
  );
  for (const { member } of cluster) if (member !== full.member) await put(member, 'key');
});

test('a member with a full disk stays while the others cannot reach each other', async (t) => {
  let areConnected = false;
  const [full] = (await startCluster(t, (peer) => areConnected || peer === 1n)) as [Started];
  full.disk.freeBytes = RESERVE_BYTES / 2 - 1;
  await until('it has decided', () => full.member.isStopped || alarmsOf(full).length > 0);
  assert.equal(full.member.isStopped, false);
  areConnected = true;
  await until('the member has stopped', () => full.member.isStopped);
});

test('rejects puts, but not deletions, while two of three disks are almost full', async (t) => {
  const cluster = await startCluster(t);
  const [one, two, three] = cluster as [Started, Started, Started];
  one.disk.freeBytes = two.disk.freeBytes = 10 * MIB;
  await until('both alarms are raised', () => alarmsOf(three).length === 2);
  assert.deepEqual(alarmsOf(three), [1n, 2n]);
  for (const { member } of cluster) {
    await assert.rejects(put(member, 'key'), { code: 'KV_NO_SPACE' });
    await write(member, Kind.deleteRange, DeleteRangeRequest.encode({ key: 'key' }));
    assert.equal(member.isStopped, false);
  }
  // The cluster has a majority without the other member again.
  one.disk.freeBytes = 1024 * MIB;
  await until('the member has stopped', () => two.member.isStopped);
  assert.ok(!alarmsOf(two).includes(2n), 'it has left its alarm behind');
  await until('the alarms are cleared', () => alarmsOf(three).length === 0);
  await put(three.member, 'key');
  assert.deepEqual([one.member.isStopped, three.member.isStopped], [false, false]);
});

test('clears the alarm of a member that has stopped', async (t) => {
  const cluster = await startCluster(t);
  const [one, two, three] = cluster as [Started, Started, Started];
  one.disk.freeBytes = two.disk.freeBytes = 100 * MIB;
  await until('both alarms are raised', () => alarmsOf(three).length === 2);
  await one.member.stop();
  await until('the alarms are cleared', () => alarmsOf(three).length === 0);
  await put(two.member, 'key');
});
