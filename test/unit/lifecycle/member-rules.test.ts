import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfigError } from '../../../src/config/errors.js';
import type { MemberState, Policy, Stay } from '../../../src/lifecycle/decision.js';
import { decideForMember, decideForUnusableData } from '../../../src/lifecycle/member-rules.js';
import { type MemberAnswer, NO_ANSWER, survey } from '../../../src/lifecycle/survey.js';
import type { Timeline } from '../../../src/member/identity/cluster-identity.js';
import type { Replica } from '../../../src/rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../../../src/rpc/generated/raftkv.raft.js';
import type { MemberMarker } from '../../../src/storage/member-store.js';
import { NO_CLUSTER } from '../transport/messages.js';

/* Member 1 of cluster 7 runs at the address a. Its peers 2 and 3 are listed at b and c. */

const TIMELINE: Timeline = { id: 5n, origin: 0n, isOpen: false, ancestors: [] };
const OPEN: Timeline = { ...TIMELINE, id: 0n, isOpen: true };
const JOIN: Policy = { kind: 'selfManaged', voters: 3, allowsBootstrap: true, leavesOnStop: false };

const record = (id: bigint, url: string) => {
  return { id, name: '', peerURLs: [url], clientURLs: [], isLearner: false };
};
const empty = (id: bigint, url: string): Replica => ({ ...NO_ANSWER, id, peerURLs: [url] });

function member(id: bigint, url: string, fields: Partial<ClusterDescription> = {}) {
  const members = [record(1n, 'a'), record(2n, 'b'), record(3n, 'c')];
  const cluster = { ...NO_CLUSTER, clusterId: 7n, timeline: TIMELINE, members, ...fields };
  return { ...empty(id, url), cluster, incarnationId: 9n } satisfies Omit<MemberAnswer, 'url'>;
}

const leader = (...args: Parameters<typeof member>) => ({ ...member(...args), leaderId: args[0] });

/** The only member of a cluster that was repaired with the data of member `id`. */
function repaired(id: bigint, url: string, authVersion = 2) {
  const timeline = { ...TIMELINE, id: 8n, ancestors: [TIMELINE.id] };
  const fields = { members: [record(id, url)], ancestorAuthVersions: [authVersion] };
  return leader(id, url, { clusterId: 8n, timeline, ...fields });
}

const OWN = { ...member(1n, 'a'), incarnationId: 4n };
const NOTHING_TO_LOSE = { hasNothingToLose: true };

/** Returns the code of the error with which the member leaves, or what it has found. */
async function decideBeside(
  others: readonly Replica[],
  differences: Partial<MemberState> & { discovered?: string } = {},
  policy = JOIN,
): Promise<string | Stay> {
  const describe = async (url: string) =>
    others.find(({ peerURLs }) => peerURLs.includes(url)) ?? assert.fail('silence');
  const found = await survey(
    { discover: async () => [...(differences.discovered ?? 'bc')], describe },
    1n,
    [...'abc'],
  );
  const state: MemberState = {
    own: OWN,
    dataPath: 'data',
    authVersion: 0,
    hasNothingToLose: false,
    hasHadLeader: false,
    runningTimeouts: 0,
    unconfirmedPeers: [],
    ...differences,
  };
  const decision = decideForMember(state, found, policy);
  return decision.kind === 'leave' ? decision.reason.code : decision;
}

async function outcome(...args: Parameters<typeof decideBeside>): Promise<string> {
  const decision = await decideBeside(...args);
  return typeof decision === 'string' ? decision : 'stays';
}

test('only a member without entries gives up when the other initial members have new IDs', async () => {
  const others = [empty(8n, 'b'), empty(9n, 'c')];
  assert.equal(await outcome(others, NOTHING_TO_LOSE), 'MEMBER_CANNOT_JOIN');
  assert.equal(await outcome(others), 'stays');
});

test('an initial member stays while another one may still start', async () => {
  assert.equal(await outcome([empty(2n, 'b'), empty(9n, 'c')], NOTHING_TO_LOSE), 'stays');
  assert.equal(await outcome([empty(9n, 'c')], NOTHING_TO_LOSE), 'stays');
});

test('a voter that leads another cluster or timeline counts as gone, even though its ID is unchanged', async () => {
  const beside = (fields = {}) => outcome([leader(2n, 'b', fields)], NOTHING_TO_LOSE);
  assert.equal(await beside(), 'stays');
  assert.equal(await beside({ clusterId: 6n }), 'MEMBER_CANNOT_JOIN');
  assert.equal(await beside({ timeline: { ...TIMELINE, id: 9n } }), 'MEMBER_CANNOT_JOIN');
});

test('initial members without data give up when the one with the backup has lost it', async () => {
  const state = { ...NOTHING_TO_LOSE, own: member(1n, 'a', { timeline: OPEN }) };
  const waiting = member(2n, 'b', { timeline: OPEN });
  const restored = member(3n, 'c', { timeline: { ...TIMELINE, id: 0n, origin: 3n } });
  assert.equal(await outcome([waiting, empty(9n, 'c')], state), 'MEMBER_CANNOT_JOIN');
  assert.equal(await outcome([waiting, restored], state), 'stays');
  assert.equal(await outcome([waiting], state), 'stays');
});

test('a member without a leader accepts the news of its removal from any member that has a leader', async () => {
  const removing = (fields = {}) => [member(8n, 'b', { removedIds: [1n], ...fields })];
  assert.equal(await outcome(removing()), 'MEMBER_REMOVED');
  assert.equal(await outcome(removing({ clusterId: 6n })), 'stays');
  assert.equal(await outcome(removing({ isLeaderless: true })), 'stays');
  assert.equal(await outcome(removing(), { own: { ...OWN, leaderId: 3n } }), 'stays');
});

test('a copy of a data directory yields to the member that runs in the cluster', async () => {
  assert.equal(await outcome([leader(1n, 'b')]), 'MEMBER_DATA_COPIED');
  assert.equal(await outcome([member(1n, 'b')]), 'stays');
  assert.equal(await outcome([leader(1n, 'b', { clusterId: 6n })]), 'stays');
  // Its own answer, from a moment at which it had a leader.
  assert.equal(await outcome([{ ...OWN, leaderId: 2n }]), 'stays');
});

test('a copy that leads yields only to the member at the listed URL', async () => {
  const own = { ...OWN, leaderId: 1n, peerURLs: ['z'] };
  assert.equal(await outcome([leader(1n, 'a')], { own }), 'MEMBER_DATA_COPIED');
  assert.equal(await outcome([leader(1n, 'b')], { own }), 'stays');
});

test('a member at a new address trusts only the members that it has discovered', async () => {
  const moved = { own: { ...OWN, peerURLs: ['z'] }, unconfirmedPeers: [2n, 3n] };
  for (const other of [leader(2n, 'b', { removedIds: [1n] }), repaired(2n, 'b')]) {
    assert.notEqual(await outcome([other], moved), 'stays');
    assert.equal(await outcome([other], { ...moved, discovered: 'z' }), 'stays');
  }
});

test('members that a repair has replaced count as split brain only if they have a leader', async () => {
  const secondBeside = async (other: Replica) =>
    ((await decideBeside([other], { own: repaired(1n, 'a') })) as Stay).secondCluster?.url;
  const unrelated = member(2n, 'b', { clusterId: 9n, timeline: { ...TIMELINE, id: 9n } });
  assert.equal(await secondBeside(member(2n, 'b')), undefined);
  assert.equal(await secondBeside(leader(2n, 'b')), 'b');
  assert.equal(await secondBeside(unrelated), 'b');
});

test('a member yields to a repaired cluster, unless that cluster was repaired from a copy', async () => {
  assert.equal(await outcome([repaired(2n, 'b'), leader(3n, 'c')]), 'MEMBER_REPLACED');
  assert.equal(await outcome([repaired(2n, 'c')]), 'MEMBER_REPLACED');
  assert.equal(await outcome([leader(2n, 'b'), repaired(2n, 'c')]), 'stays');
  assert.equal(await outcome([repaired(1n, 'c')]), 'stays');
  // The copy has the address of member 2, and its original is member 3.
  assert.equal(await outcome([repaired(3n, 'b'), leader(3n, 'c')]), 'stays');
});

test('a member yields to a repaired cluster only when that cluster has a leader', async () => {
  const { cluster, ...successor } = repaired(2n, 'b');
  const leaderless = { ...successor, leaderId: 0n, cluster: { ...cluster, isLeaderless: true } };
  assert.equal(await outcome([leaderless]), 'stays');
});

test('a member yields to its own repair only if its disk must have been rolled back', async () => {
  const members = [record(1n, 'a'), record(8n, 'b'), record(9n, 'c')];
  const cluster = { ...repaired(1n, 'a').cluster, members };
  const successor = leader(8n, 'b', cluster);
  assert.equal(await outcome([successor]), 'MEMBER_REPLACED');
  assert.equal(await outcome([{ ...successor, leaderId: 1n }]), 'stays');
  assert.equal(await outcome([successor], { authVersion: 7 }), 'stays');
  // In these cases a clone of this member may have made the repair.
  assert.equal(await outcome([successor, member(1n, 'c', cluster)]), 'stays');
  assert.equal(await outcome([successor, member(3n, 'c')]), 'stays');
  assert.equal(await outcome([successor], { hasHadLeader: true }), 'stays');
});

test('a member that starts before its peers stays while its repaired clone is silent', async () => {
  const members = [record(1n, 'x'), record(8n, 'y'), record(9n, 'z')];
  const successor = leader(8n, 'y', { ...repaired(1n, 'x').cluster, members });
  assert.equal(await outcome([successor], { discovered: 'bcxyz' }), 'stays');
});

test('a member with authentication ignores a repair that was made with older users', async () => {
  const repairedAt = (version: number) => outcome([repaired(2n, 'b', version)], { authVersion: 7 });
  assert.equal(await repairedAt(6), 'stays');
  assert.equal(await repairedAt(7), 'MEMBER_REPLACED');
});

test('a static member stops if its peers belong to another cluster, unless it has had a leader', async () => {
  const policy = { kind: 'static', state: 'new', bootstrap: new ConfigError('unused') } as const;
  const others = [member(8n, 'b', { clusterId: 6n }), member(9n, 'c', { clusterId: 6n })];
  const late = { runningTimeouts: 5 };
  assert.equal(await outcome(others, late, policy), 'STORAGE_OTHER_MEMBER');
  assert.equal(await outcome(others, {}, policy), 'stays');
  assert.equal(await outcome(others.slice(1), late, policy), 'stays');
  assert.equal(await outcome(others, { ...late, hasHadLeader: true }, policy), 'stays');
});

test('a static member stops if added members have bootstrapped a cluster, unless it was repaired', async () => {
  const { members } = OWN.cluster;
  const bootstrap = { clusterId: 7n, memberId: 1n, members };
  const policy = { kind: 'static', state: 'new', bootstrap } as const;
  // In both cases, `--initial-cluster` lists more members than the cluster of member 1 has.
  const extended = member(1n, 'a', { clusterId: 6n, members: [record(1n, 'a')] });
  const shortened = { ...repaired(1n, 'a'), leaderId: 0n };
  const unaware = member(2n, 'b');
  assert.equal(await outcome([unaware], { own: extended }, policy), 'MEMBER_CANNOT_JOIN');
  assert.equal(await outcome([unaware], { own: shortened }, policy), 'stays');

  const aware = member(2n, 'b', {
    members: members.map((listed) => ({ ...listed, name: 'started' })),
  });
  assert.equal(await outcome([aware], { own: extended }, policy), 'stays');
});

test('the damaged data of a repaired member are kept while only an earlier cluster has a leader', () => {
  const beside = (other: Replica, forced: NonNullable<MemberMarker['forced']>, clusterId = 8n) => {
    const marker = { memberId: 1n, clusterId, created: true, forced };
    const state = { marker, memberName: 'a', error: new Error('damaged') };
    const answers = [{ ...other, url: 'b' }];
    const found = { answers, discovered: answers, withOwnId: [], gaps: [] };
    return decideForUnusableData(state, found, JOIN).kind;
  };
  const over = { formerClusterId: 7n, stage: 'over' } as const;
  assert.equal(beside(leader(2n, 'b'), over), 'wait');
  assert.equal(beside(leader(2n, 'b', { clusterId: 6n }), over), 'wait', 'after two repairs');
  assert.equal(beside(leader(2n, 'b', { clusterId: 8n }), over), 'setAside');
  const timeline = { ...TIMELINE, id: 9n, ancestors: [8n, TIMELINE.id] };
  assert.equal(beside(leader(2n, 'b', { clusterId: 9n, timeline }), over), 'setAside');
  // These members have not created a cluster.
  assert.equal(beside(leader(2n, 'b'), { ...over, stage: 'begun' }), 'setAside');
  assert.equal(beside(leader(2n, 'b'), { ...over, stage: 'done' }, 7n), 'setAside');
  const successor = leader(2n, 'b', { ...repaired(2n, 'b').cluster, removedIds: [1n] });
  assert.equal(beside(successor, { ...over, stage: 'done' }, 7n), 'setAside');
});
