import assert from 'node:assert/strict';
import { test } from 'node:test';
import { buildOffer, NOTHING } from '../../../src/backup/restore/listing.js';
import { COMMAND_VERSION } from '../../../src/kv/commands.js';
import { FIRST_COMMAND_VERSION } from '../../../src/kv/commands.js';
import type { JoiningState, Policy } from '../../../src/lifecycle/decision.js';
import { decideSelfManaged } from '../../../src/lifecycle/joining-rules.js';
import { decideStatic } from '../../../src/lifecycle/static-rules.js';
import { NO_ANSWER, type SurveyAnswer } from '../../../src/lifecycle/survey.js';
import { ClusterDescription } from '../../../src/rpc/generated/raftkv.raft.js';

/** The URL of a process is a letter, and its id is the position of that letter in the alphabet. */
const idOf = (url: string): bigint => BigInt(url.charCodeAt(0) - 96);
const recordOf = (url: string) => ({ id: idOf(url), name: '', peerURLs: [url] });
const empty = (url: string): SurveyAnswer => ({ ...NO_ANSWER, ...recordOf(url), url });

const LISTED = [...'abc'].map(recordOf);
const STATIC = {
  kind: 'static',
  state: 'new',
  bootstrap: { members: LISTED, memberId: 1n, clusterId: 7n },
} as const;
const SELF_MANAGED = {
  kind: 'selfManaged',
  voters: 3,
  allowsBootstrap: true,
  leavesOnStop: false,
} as const;
const OFFER = buildOffer({ ...NOTHING, locations: ['backup.db'] });

function member(url: string, fields: Partial<ClusterDescription> | object = {}): SurveyAnswer {
  const cluster = { clusterId: 7n, commandVersion: FIRST_COMMAND_VERSION, members: LISTED };
  const encoded = ClusterDescription.encode({ ...cluster, isLeaderless: true, ...fields });
  return { ...empty(url), cluster: ClusterDescription.decode(encoded) };
}

/** What `a` decides. */
function decideBeside(policy: Policy, answers: SurveyAnswer[], more: Partial<JoiningState> = {}) {
  const nothing = { recent: [], hasSeenOffer: false, seenCluster: null, callers: [] };
  const state = { own: empty('a'), ...nothing, ...more };
  const found = { answers, discovered: answers, withOwnId: [], gaps: [] };
  return policy.kind === 'static'
    ? decideStatic(state, found, policy)
    : decideSelfManaged(state, found, policy);
}

function reasonOf(...args: Parameters<typeof decideBeside>): string {
  const decision = decideBeside(...args);
  return decision.kind === 'wait' ? decision.reason : assert.fail(decision.kind);
}

test('a member does not bootstrap a cluster whose commands it does not understand', () => {
  const answers = [member('b'), member('c', { commandVersion: COMMAND_VERSION + 1 })];
  assert.throws(() => decideBeside(STATIC, answers), { code: 'MEMBER_OUTDATED' });
});

test('a static member waits for unresponsive members only if one of them has had a backup', () => {
  assert.equal(decideBeside(STATIC, []).kind, 'bootstrap');
  assert.match(reasonOf(STATIC, [empty('b')], { hasSeenOffer: true }), /^no answer from c;/);
  const own = { ...empty('a'), restore: OFFER };
  const others = [empty('b'), empty('c')];
  assert.equal(reasonOf(STATIC, others, { own }), 'this member is restoring backup.db');
  const announced = { own: { ...own, isRestoring: true } };
  assert.equal(decideBeside(STATIC, others, announced).kind, 'restore');
  assert.match(
    reasonOf(STATIC, [empty('b'), member('c')], { own }),
    /^c started without restoring backup/,
  );
});

test('an added member takes its new id, even if a lagging member lists its former id', () => {
  const existing = { ...STATIC, state: 'existing' } as const;
  const listing = (id: bigint, name: string) => ({
    members: [{ ...recordOf('a'), id, name }, ...LISTED.slice(1)],
  });
  const [former, added] = [member('b', listing(1n, 'a')), member('c', listing(9n, ''))];
  const decision = decideBeside(existing, [former, added]);
  assert.equal(decision.kind === 'join' && decision.memberId, 9n);
  const started = member('b', listing(9n, 'a'));
  assert.throws(() => decideBeside(existing, [started, added]), { code: 'MEMBER_DATA_LOST' });
  assert.match(reasonOf(existing, []), /^cannot fetch cluster info from peer urls/);
});

test('an address is a load balancer when the replica at it has changed twice', () => {
  const behind = (urls: string) => [...urls].map((url) => ({ ...empty(url), url: 'lb' }));
  const after = (urls: string) => reasonOf(SELF_MANAGED, behind('b'), { recent: behind(urls) });
  assert.match(after('bcb'), /^lb is a load balancer/);
  assert.match(after('ccb'), /start more replicas\. If lb is a load balancer/);
  assert.match(reasonOf(SELF_MANAGED, [empty('b')]), /or lower the number of voters$/);
});

test('the first voters are the bootstrapper and replicas of other zones, in an odd number', () => {
  const proposal = [...'abcdef'];
  const [own, ...others] = proposal.map((url, index): SurveyAnswer => {
    return { ...empty(url), zone: 'xxyyzz'.charAt(index), proposal, bootstrapperId: 1n };
  }) as [SurveyAnswer, ...SurveyAnswer[]];
  const votersOf = (voters: number) => {
    const decision = decideBeside({ ...SELF_MANAGED, voters }, others, { own });
    assert.ok(decision.kind === 'bootstrap');
    return decision.members.flatMap(({ peerURLs }) => peerURLs).join('');
  };
  assert.deepEqual([1, 2, 3, 5].map(votersOf), ['a', 'a', 'ace', 'acebd']);
});

test('a bootstrapper with another --voters creates the cluster that the others want', () => {
  const proposal = [...'abcde'];
  const [own, ...others] = proposal.map((url): SurveyAnswer => {
    return { ...empty(url), voters: 3, proposal, bootstrapperId: 1n };
  }) as [SurveyAnswer, ...SurveyAnswer[]];
  for (const voters of [1, 5, 7]) {
    const decision = decideBeside({ ...SELF_MANAGED, voters }, others, { own });
    assert.equal(decision.kind === 'bootstrap' && decision.members.length, 3);
  }
});

test('a replica names the voters that are missing in a joint change', () => {
  const members = [...'bcde'].map((url) => ({ ...recordOf(url), name: url, isLearner: url > 'd' }));
  const configuration = { voters: [2n, 3n, 5n], learners: [4n], outgoingVoters: [2n, 3n, 4n] };
  const answers = [...'bd'].map((url) => ({ ...member(url, { members }), configuration }));
  assert.match(reasonOf(SELF_MANAGED, answers), /2 of its 4 voters are missing \(c, e\)/);
  const of020 = member('b', { members });
  assert.match(reasonOf(SELF_MANAGED, [of020]), /2 of its 3 voters are missing \(c, d\)/);
});
