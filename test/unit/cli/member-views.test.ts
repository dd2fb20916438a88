// What a member and `member replace` conclude from the states of the members.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MemberView } from '../../../src/cli/cluster-view.js';
import { findFailed, planReplacement } from '../../../src/cli/commands/member-replace.js';
import { checkDescriptors, judgeDisk } from '../../../src/cli/doctor.js';
import type { Finding } from '../../../src/cli/installation.js';
import { findMemberId } from '../../../src/cli/member-names.js';
import { finding } from '../../../src/member/status/findings.js';
import { judge } from '../../../src/member/status/verdict.js';
import { DescribedMember, type MemberStatus } from '../../../src/rpc/generated/raftkv.status.js';

interface Sketch extends Partial<DescribedMember>, Partial<MemberStatus> {
  readonly isDead?: true;
}

const dead: Sketch = { isDead: true };
const learner: Sketch = { isLearner: true };
const added: Sketch = { ...learner, ...dead, name: '' };

/** The members n1, n2, ... with the ids 1, 2, ... */
function cluster(...sketches: readonly Sketch[]): MemberView[] {
  return sketches.map((sketch, position) => {
    const id = BigInt(position + 1);
    const status = sketch.isDead ? undefined : { leaderId: 1n, version: '1.0.0', ...sketch };
    const fields = { id, name: `n${id}`, peerUrls: [`http://h${id}:2380`], status, ...sketch };
    const member = DescribedMember.decode(DescribedMember.encode(fields));
    return { ...member, endpoint: '', isRunning: !sketch.isDead, error: '' };
  });
}

test('the summary tells how many more failures the cluster tolerates', () => {
  const full = { findings: [finding('NOSPACE', 'alarm NOSPACE')] };
  for (const [views, state, line] of [
    [cluster({}, {}, {}), 'healthy', 'healthy: 3 of 3 members, quorum 2, tolerates 1 failure'],
    [
      cluster({}, {}, {}, {}, {}),
      'healthy',
      'healthy: 5 of 5 members, quorum 3, tolerates 2 failures',
    ],
    [
      cluster({}, {}, dead),
      'degraded',
      'degraded: 2 of 3 members, quorum 2, tolerates no more failures',
    ],
    [
      cluster({}, {}, { leaderId: 0n }),
      'degraded',
      'degraded: 2 of 3 members, quorum 2, tolerates no more failures',
    ],
    [
      cluster({}, {}, { errors: ['disk almost full, 90 MiB free'] }),
      'degraded',
      'degraded: 3 of 3 members, quorum 2, tolerates 1 failure',
    ],
    [
      cluster({}, {}, {}, { ...learner, ...dead }),
      'healthy',
      'healthy: 3 of 3 members, quorum 2, 1 learner, tolerates 1 failure',
    ],
    [
      cluster(full, full, full),
      'alarm',
      'rejects writes: 3 of 3 members, quorum 2, tolerates 1 failure',
    ],
    [
      cluster({}, {}, { isUnhealthy: true }),
      'degraded',
      'degraded: 2 of 3 members, quorum 2, tolerates no more failures',
    ],
    [
      cluster({}, { isUnhealthy: true }, dead),
      'stalled',
      'cannot commit: 1 of 3 members, quorum 2',
    ],
    [
      cluster(
        dead,
        { leaderId: 0n },
        { ...dead, voteChange: 'losing' },
        { leaderId: 0n, voteChange: 'gaining' },
      ),
      'leaderless',
      'without a leader: old voters (1 of 3 members, quorum 2), ' +
        'new voters (2 of 3 members, quorum 2)',
    ],
    // A member that lags behind still has an alarm that has ended.
    [
      cluster(full, { appliedIndex: 9 }, { appliedIndex: 9 }),
      'healthy',
      'healthy: 3 of 3 members, quorum 2, tolerates 1 failure',
    ],
    [
      cluster({ leaderId: 0n }, dead, dead),
      'leaderless',
      'without a leader: 1 of 3 members, quorum 2',
    ],
    [
      cluster({ leaderId: 0n }, { leaderId: 0n }),
      'leaderless',
      'without a leader: 2 of 2 members, quorum 2',
    ],
  ] as const) {
    const found = judge(views);
    assert.deepEqual([found.state, found.summary.message], [state, `cluster ${line}`]);
  }
});

const problems = (...sketches: readonly Sketch[]): string[] =>
  judge(cluster(...sketches))
    .findings.filter(({ severity }) => severity !== 'ok')
    .map(({ code, message }) => `${code}: ${message}`);
const codes = (...sketches: readonly Sketch[]): string[] =>
  judge(cluster(...sketches)).findings.map(({ code }) => code);

test('finds members that do not answer, lag behind, or differ', () => {
  assert.deepEqual(problems({}, {}, {}), []);
  assert.deepEqual(problems({}, {}, dead), ['VOTER_DOWN: n3 does not answer']);
  assert.deepEqual(codes({}, {}, {}, {}, { leaderId: 0n }), ['VOTER_CUT_OFF']);
  assert.deepEqual(codes({}, {}, {}, learner), ['LEARNER_WAITS']);
  assert.deepEqual(codes({}, {}), ['VOTERS_EVEN']);
  const ahead = { appliedIndex: 9_000 };
  assert.deepEqual(problems(ahead, ahead, { appliedIndex: 3_999 }), [
    'LAGGING: n3 is 5001 entries behind',
  ]);
  assert.deepEqual(problems({}, {}, { version: '1.1.0' }), [
    'VERSIONS_DIFFER: members have different versions: 1.0.0, 1.1.0',
  ]);
  assert.deepEqual(codes({ secondClusterUrl: 'http://other:2380' }), ['SECOND_CLUSTER']);
  assert.deepEqual(problems({ divergedIds: [1n, 255n] }), ['DIVERGED: alarm DIVERGED at ff, n1']);
});

test('passes on the errors of a member of etcd, which has no findings', () => {
  assert.deepEqual(problems({ errors: ['alarm:CORRUPT'] }), ['REPORTED_ERROR: n1: alarm:CORRUPT']);
});

test('finds a zone or a host whose loss stops the cluster', () => {
  const [a, b, c] = [{ zone: 'a' }, { zone: 'b' }, { zone: 'c' }];
  const fatal = (place: string) => `ZONE_NEEDED: ${place}; the cluster cannot tolerate losing it`;
  assert.deepEqual(problems(a, b, c), []);
  assert.deepEqual(problems(a, a, b), [fatal('zone a: 2 voters')]);
  assert.deepEqual(problems(a, a, b, b, { ...c, isUnhealthy: true }), [
    'VOTER_STALLED: n5 does not store entries in time',
    fatal('zone a: 2 voters'),
    fatal('zone b: 2 voters'),
  ]);
  assert.deepEqual(problems({}, { peerUrls: ['http://h1:2480'] }, {}), [
    fatal('host h1: 2 voters'),
  ]);
});

test('leaves the members of a self-managed cluster to the cluster', () => {
  const replica = { phase: 'running' };
  assert.deepEqual(codes(replica, { ...replica, ...learner }), []);
  for (const phase of ['joining', 'stopped', 'leaving']) {
    assert.deepEqual(codes(replica, { ...learner, ...dead, phase }), []);
  }
  assert.deepEqual(codes(replica, { ...replica, ...learner, ...dead }), ['LEARNER_DOWN']);
  assert.equal(codes(replica, replica, { ...dead, phase: 'stopped' })[0], 'REPLICA_DOWN');
});

test('without a leader, only the members that do not answer get a finding', () => {
  const waits = { leaderId: 0n };
  assert.deepEqual(problems(waits, waits, dead), ['VOTER_DOWN: n3 does not answer']);
  const remedies = judge(cluster(dead, dead, waits)).findings.map(({ remedy }) => remedy);
  assert.deepEqual(remedies, ['', ''], 'nobody can replace a member');
});

const shown = (findings: readonly Finding[]): string[] =>
  findings.map(({ level, found }) => `${level}: ${found}`);

test('doctor warns about a slow disk and a low limit of open files', () => {
  assert.deepEqual(shown([judgeDisk([1, 2, 30], '/d')]), ['ok: a synced write at /d takes 2.0 ms']);
  assert.deepEqual(shown([judgeDisk([30, 1, 20], '/d')]), [
    'warning: a synced write at /d takes 20.0 ms',
  ]);
  assert.deepEqual(shown(checkDescriptors(1024)), ['warning: limit 1024']);
  assert.deepEqual(shown(checkDescriptors(20_000)), ['ok: limit 20000']);
});

const plan = (views: MemberView[], failedId = 3n, name = 'n4', url = 'http://h4:2380') =>
  planReplacement(views, { failedId, name, peerURLs: [url] });

test('member replace removes the failed member before it adds the new one', () => {
  const { steps } = plan(cluster({}, {}, dead));
  assert.deepEqual(steps, ['remove', 'add', 'start', 'promote']);
  const same = plan(cluster({}, {}, dead), 3n, 'n3', 'http://h3:2380');
  assert.deepEqual(
    same.steps,
    steps,
    'the new member can have the name and the URL of the failed one',
  );
});

test('member replace continues an interrupted replacement', () => {
  const peerUrls = ['http://h4:2380'];
  assert.deepEqual(plan(cluster({}, {}), 9n).steps, ['add', 'start', 'promote']);
  assert.deepEqual(plan(cluster({}, {}, { ...added, peerUrls }), 9n).steps, ['start', 'promote']);
  assert.deepEqual(plan(cluster({}, {}, { ...learner, peerUrls }), 9n, 'n3').steps, ['promote']);
  assert.deepEqual(plan(cluster({}, {}, { peerUrls }), 9n, 'n3').steps, []);
});

test('member replace rejects a running member, the only voting member, and a wrong ID, name or URL', () => {
  const rejected: [args: Parameters<typeof plan>, reason: RegExp][] = [
    [[cluster({}, {}, {})], /n3 is running; stop it first/],
    [[cluster(dead, learner), 1n], /is the only voting member.*snapshot restore/],
    [
      [cluster({}, {}, {}, dead), 9n, 'n5', 'http://h5:2380'],
      /no member has the ID 9, but n4 \(4\) does not answer/,
    ],
    [
      [cluster({}, {}, dead), 3n, 'n4', 'http://h2:2380'],
      /the member at http:\/\/h2:2380 has the name n2/,
    ],
    [[cluster({}, {}, dead), 3n, 'n2'], /n2 already has the name n2/],
  ];
  for (const [args, reason] of rejected) {
    assert.throws(() => plan(...args), {
      message: new RegExp(`${reason.source}.*\\. Nothing was changed$`),
    });
  }
});

test('member replace finds the failed member by name, and does not mistake the new member for it', () => {
  const urls = ['http://h3:2380'];
  assert.equal(findFailed(cluster({}, {}, dead), 'n3', urls), 3n);
  assert.equal(findFailed(cluster({}, {}, learner), 'n3', urls), 0n);
  assert.equal(findFailed(cluster({}, {}, added), 'n3', urls), 0n);
  assert.throws(() => findFailed(cluster({}, {}), 'n3', urls), /the members are n1, n2$/);
});

test('a name that matches several members is rejected', () => {
  const named = (...names: string[]) =>
    names.map((name, at) => ({ ID: BigInt(at + 1), name, peerURLs: [`http://${name}:2380`] }));
  assert.equal(findMemberId(named('db1', 'db2'), 'db2'), 2n);
  assert.throws(() => findMemberId(named('n', 'n'), 'n'), /n matches 2 members; .* 1 at http:/);
  assert.throws(() => findMemberId(named('2', '1'), '1'), /1 matches 2 members/);
});

test('the tolerance counts only voters that a possible leader can reach', () => {
  const lacks = (...disconnectedIds: bigint[]) => ({ disconnectedIds, uptimeSeconds: 60 });
  for (const [views, state, tolerance] of [
    [cluster(lacks(), lacks(3n), lacks(2n)), 'degraded', 0],
    // It is enough that one end reports the missing connection.
    [cluster(lacks(), lacks(), lacks(2n)), 'degraded', 0],
    [cluster(lacks(), lacks(3n), { uptimeSeconds: 0 }), 'healthy', 1],
    [cluster(lacks(), lacks(), lacks(4n), { ...lacks(3n), ...learner }), 'healthy', 1],
    [cluster(lacks(), lacks(), lacks(), lacks(), lacks(4n)), 'degraded', 2],
    [cluster(lacks(), lacks(), lacks(), lacks(2n, 3n), lacks(2n, 3n)), 'degraded', 0],
  ] as const) {
    const verdict = judge(views);
    assert.deepEqual([verdict.state, verdict.tolerance], [state, tolerance]);
  }
});
