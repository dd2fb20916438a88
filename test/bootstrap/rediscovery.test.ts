import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ReplicaMember, runRediscovery } from '../../src/bootstrap/rediscovery.js';
import { runSecondClusterCheck } from '../../src/bootstrap/second-cluster.js';
import { listOf, NO_ANSWER, survey } from '../../src/bootstrap/survey.js';
import { silentLogger } from '../../src/lib/logger.js';
import type { Member } from '../../src/member/member.js';
import type { Timeline } from '../../src/raft/timeline.js';
import type { Replica } from '../../src/rpc/generated/raftkv.join.js';
import { ManualClock } from '../manual-clock.js';
import { NO_CLUSTER } from '../transport/messages.js';

const empty = (id: bigint, url: string): Replica => ({ ...NO_ANSWER, id, peerURLs: [url] });

const OWN = { number: 1, id: 4n };
const TIMELINE: Timeline = { id: 5n, origin: 0n, isOpen: false, ancestors: [] };

function leader(id: bigint, url: string, clusterId: bigint, timeline = TIMELINE): Replica {
  const cluster = { ...NO_CLUSTER, clusterId, memberId: id };
  return { ...empty(id, url), leaderId: id, cluster: { ...cluster, timeline } };
}

/**
 * Runs member 1 of the voters 1, 2 and 3 without a leader, and returns why it has ended.
 *
 * @param others answer at the addresses b and c
 */
async function endOf(
  lastIndex: number,
  others: readonly Replica[],
  differences: object = {},
): Promise<string | null> {
  const clock = new ManualClock();
  const consensus = { isStopped: false, leaderId: null, log: { lastIndex } };
  const members = [...'abc'].map((url, place) => ({ id: BigInt(place + 1), peerURLs: [url] }));
  let end: string | null = null;
  const member = {
    memberId: 1n,
    clusterId: 7n,
    incarnations: { timeline: TIMELINE, own: OWN },
    auth: { view: { isEnabled: false, version: 2 } },
    consensus,
    removedIds: new Set(),
    status: () => ({ lastApplied: 0 }),
    members: () => members,
    peersAndSelf: () => members,
    onRemoved: () => (end = 'removed'),
    onReplaced: () => (end = 'replaced'),
    leave: ({ code }: { code: string }) => (end = code),
    ...differences,
  };
  const running = runRediscovery({
    member: member as unknown as ReplicaMember,
    peerURLs: ['a'],
    voters: 3,
    clock,
    logger: silentLogger,
    discovery: {
      discover: async () => ['b', 'c'],
      describe: async (url) =>
        others.find(({ peerURLs }) => peerURLs.includes(url)) ?? assert.fail('silence'),
    },
    onFound: () => undefined,
  });
  await clock.run(2_000);
  member.consensus.isStopped = true;
  await clock.run(1_000);
  await running;
  return end;
}

test('an initial member without entries gives up when the other initial members have new ids', async () => {
  assert.equal(await endOf(0, [empty(8n, 'b'), empty(9n, 'c')]), 'MEMBER_CANNOT_JOIN');
});

test('an initial member stays while another one may still come', async () => {
  assert.equal(await endOf(0, [empty(2n, 'b'), empty(9n, 'c')]), null);
  assert.equal(await endOf(0, [empty(9n, 'c')]), null);
});

test('a voter that leads another cluster or timeline is gone, although it has its id', async () => {
  assert.equal(await endOf(0, [leader(2n, 'b', 7n)]), null);
  assert.equal(await endOf(0, [leader(2n, 'b', 6n)]), 'MEMBER_CANNOT_JOIN');
  const restored = leader(2n, 'b', 7n, { ...TIMELINE, id: 9n });
  assert.equal(await endOf(0, [restored]), 'MEMBER_CANNOT_JOIN');
});

test('a member with entries never gives up', async () => {
  assert.equal(await endOf(1, [empty(8n, 'b'), empty(9n, 'c')]), null);
});

test('an initial member that has only restored a backup gives up, unless an operator did it', async () => {
  const others = [empty(8n, 'b'), empty(9n, 'c')];
  const incarnations = { own: OWN, timeline: { id: 0n, origin: 3n, isOpen: false, ancestors: [] } };
  const members = () => [{ id: 1n, peerURLs: ['a'], management: {} }];
  assert.equal(await endOf(1, others, { incarnations, members }), 'MEMBER_CANNOT_JOIN');
  assert.equal(await endOf(2, others, { incarnations, members }), null);
  assert.equal(await endOf(1, others, { incarnations }), null);
});

test('initial members without data give up when the one with the backup has lost it', async () => {
  const timeline = { id: 0n, origin: 0n, isOpen: true, ancestors: [] };
  const own = { incarnations: { timeline, own: OWN }, members: () => [] };
  const waiting = { ...leader(2n, 'b', 7n, timeline), leaderId: 0n };
  const restored = {
    ...leader(3n, 'c', 7n, { id: 0n, origin: 3n, isOpen: false, ancestors: [] }),
    leaderId: 0n,
  };
  assert.equal(await endOf(0, [waiting, empty(9n, 'c')], own), 'MEMBER_CANNOT_JOIN');
  assert.equal(await endOf(0, [waiting, restored], own), null);
  assert.equal(await endOf(0, [waiting], own), null);
});

test('a member learns of its removal from members that it has never known', async () => {
  const cluster = { ...NO_CLUSTER, memberId: 8n, removedIds: [1n] };
  const memberOf = (clusterId: bigint, isLeaderless = false) => ({
    ...empty(8n, 'b'),
    cluster: { ...cluster, clusterId, isLeaderless, timeline: TIMELINE },
  });
  assert.equal(await endOf(1, [memberOf(7n)]), 'removed');
  assert.equal(await endOf(1, [memberOf(6n)]), null);
  assert.equal(await endOf(1, [memberOf(7n, true)]), null, 'they have no leader');
});

test('a copy of a data directory gives way to the member that runs in the cluster', async () => {
  assert.equal(await endOf(1, [leader(1n, 'b', 7n)]), 'MEMBER_DATA_COPIED');
  assert.equal(await endOf(1, [{ ...leader(1n, 'b', 7n), leaderId: 0n }]), null);
  assert.equal(await endOf(1, [leader(1n, 'b', 6n)]), null);
  // Its own answer, from a moment at which it had a leader.
  assert.equal(await endOf(1, [{ ...leader(1n, 'a', 7n), incarnationId: OWN.id }]), null);
});

test('a copy that leads gives way only to the member at the listed URL', async () => {
  const consensus = { isStopped: false, leaderId: 1n, log: { lastIndex: 1 } };
  const listedAt = (url: string) => ({ consensus, members: () => [{ id: 1n, peerURLs: [url] }] });
  assert.equal(await endOf(1, [leader(1n, 'b', 7n)], listedAt('b')), 'MEMBER_DATA_COPIED');
  assert.equal(await endOf(1, [leader(1n, 'b', 7n)], listedAt('c')), null);
});

/** What the leader of a cluster that a repair has made of cluster 7 reports of `other`. */
async function secondClusterAfterRepair(other: Replica): Promise<string[]> {
  const clock = new ManualClock();
  const reports: string[] = [];
  const member = {
    memberId: 1n,
    clusterId: 8n,
    isLeader: true,
    isStopped: false,
    electionTimeoutMs: 1_000,
    incarnations: { timeline: { ...TIMELINE, id: 8n, ancestors: [TIMELINE.id] }, own: OWN },
    removedIds: new Set(),
    peersAndSelf: () => [],
    reportDiscoveryGaps: () => undefined,
    reportSecondCluster: (url: string) => reports.push(url),
  };
  const running = runSecondClusterCheck({
    member: member as unknown as Member,
    clock,
    logger: silentLogger,
    discovery: { discover: async () => ['b'], describe: async () => other },
  });
  await clock.run(1_000);
  member.isStopped = true;
  await clock.run(1_000);
  await running;
  return reports;
}

test('members that a repair has replaced are a second cluster only with a leader', async () => {
  const replaced = leader(2n, 'b', 7n);
  const stranger = leader(2n, 'b', 9n, { ...TIMELINE, id: 9n });
  assert.deepEqual(await secondClusterAfterRepair({ ...replaced, leaderId: 0n }), ['']);
  assert.deepEqual(await secondClusterAfterRepair(replaced), ['b']);
  assert.deepEqual(await secondClusterAfterRepair({ ...stranger, leaderId: 0n }), ['b']);
});

/** The only member of a cluster that was repaired with the data of member `id`. */
function repaired(id: bigint, url: string, authVersion = 2): Replica {
  const replica = leader(id, url, 8n, { ...TIMELINE, id: 8n, ancestors: [TIMELINE.id] });
  const members = [{ id, name: '', peerURLs: [url], clientURLs: [], isLearner: false }];
  const cluster = replica.cluster ?? assert.fail();
  return { ...replica, cluster: { ...cluster, members, ancestorAuthVersions: [authVersion] } };
}

test('a member gives way to a repaired cluster, unless that comes from a copy', async () => {
  assert.equal(await endOf(1, [repaired(2n, 'b'), leader(3n, 'c', 7n)]), 'replaced');
  assert.equal(await endOf(1, [repaired(2n, 'c')]), 'replaced');
  assert.equal(await endOf(1, [leader(2n, 'b', 7n), repaired(2n, 'c')]), null);
  assert.equal(await endOf(1, [repaired(1n, 'c')]), null);
  // The copy has the address of member 2, and its original is member 3.
  assert.equal(await endOf(1, [repaired(3n, 'b'), leader(3n, 'c', 7n)]), null);
});

test('a member with authentication ignores a repair that was made with older users', async () => {
  const protectedAt = (version: number) => ({ auth: { view: { isEnabled: true, version } } });
  assert.equal(await endOf(1, [repaired(2n, 'b', 6)], protectedAt(7)), null);
  assert.equal(await endOf(1, [repaired(2n, 'b', 7)], protectedAt(7)), 'replaced');
  assert.equal(await endOf(1, [repaired(2n, 'b', 9)], protectedAt(7)), 'replaced');
  assert.equal(await endOf(1, [repaired(2n, 'b', 0)]), 'replaced');
});

test('a survey shows both a member and its repaired copy, so that a leader reports it', async () => {
  const describe = async (url: string) => (url === 'b' ? leader(2n, url, 7n) : repaired(2n, url));
  const { answers } = await survey(listOf(['b', 'c', 'd'], describe), 1n);
  assert.deepEqual(
    answers.map(({ url }) => url),
    ['b', 'c'],
  );
});
