// What `status`, `doctor` and `member replace` conclude from the states of the members.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type MemberView, verdict } from '../../src/cli/cluster-view.js';
import { findFailed, planReplacement } from '../../src/cli/commands/member-replace.js';
import { checkDescriptors, type Finding, judgeCluster, judgeDisk } from '../../src/cli/doctor.js';
import { findMemberId } from '../../src/cli/member-names.js';
import { StatusResponse } from '../../src/rpc/generated/etcdserverpb.js';

interface Sketch {
  readonly isDead?: true;
  readonly isLearner?: true;
  /** It has been added, but not started. */
  readonly isNew?: true;
  readonly leader?: bigint;
  readonly peerUrl?: string;
  readonly version?: string;
  readonly applied?: number;
  readonly errors?: readonly string[];
  readonly phase?: string;
  readonly zone?: string;
  readonly voteChange?: string;
  readonly isUnhealthy?: true;
}

const dead: Sketch = { isDead: true };
const learner: Sketch = { isLearner: true };

/** The members n1, n2, ... with the ids 1, 2, ... */
function cluster(...sketches: readonly Sketch[]): MemberView[] {
  return sketches.map((sketch, position) => {
    const {
      isDead,
      isNew,
      isLearner = false,
      leader = 1n,
      version = '0.1.0',
      applied = 0,
      errors = [],
      phase = '',
    } = sketch;
    const ID = BigInt(position + 1);
    const name = isNew ? '' : `n${ID}`;
    const clientURLs = isNew ? [] : [`http://h${ID}:2379`];
    const member = {
      ID,
      name,
      peerURLs: [sketch.peerUrl ?? `http://h${ID}:2380`],
      clientURLs,
      isLearner,
    };
    const answer = { leader, raftkvVersion: version, raftAppliedIndex: applied, errors, isLearner };
    const status = isDead || isNew ? null : StatusResponse.decode(StatusResponse.encode(answer));
    const error = status === null ? 'gone' : '';
    const { zone = '', voteChange = '', isUnhealthy = false } = sketch;
    const details = { phase, zone, voteChange, isUnhealthy, votersOption: 0 };
    return { member, endpoint: clientURLs[0] ?? '', status, error, ...details };
  });
}

test('a second cluster needs an operator, but is no alarm that stops writes', () => {
  const views = cluster({}).map((view) => ({ ...view, secondClusterUrl: 'http://other:2380' }));
  assert.equal(verdict(views).state, 'degraded');
  const errors = judgeCluster({ views, remedy: '', wantedVoters: 0 }).filter(
    ({ level }) => level === 'error',
  );
  assert.ok(errors.some(({ found }) => found.includes('second cluster answers at http://other')));
});

test('status tells how many more failures the cluster tolerates', () => {
  const full = { errors: ['memberID:2 alarm:NOSPACE'] };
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
      'degraded: 2 of 3 members, quorum 2, tolerates no more failures; n3 does not answer',
    ],
    [
      cluster({}, {}, { leader: 0n }),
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
      'degraded: 2 of 3 members, quorum 2, tolerates no more failures; ' +
        'n3 does not store entries in time',
    ],
    [
      cluster({}, { isUnhealthy: true }, dead),
      'stalled',
      'cannot commit: 1 of 3 members, quorum 2; n3 does not answer; ' +
        'n2 does not store entries in time',
    ],
    [
      cluster(
        dead,
        { leader: 0n },
        { ...dead, voteChange: 'losing' },
        { leader: 0n, voteChange: 'gaining' },
      ),
      'leaderless',
      'without a leader: old voters 1 of 3 members, quorum 2, ' +
        'new voters 2 of 3 members, quorum 2; n1, n3 do not answer',
    ],
    // A member that lags behind still has an alarm that has ended.
    [
      cluster(full, { applied: 9 }, { applied: 9 }),
      'healthy',
      'healthy: 3 of 3 members, quorum 2, tolerates 1 failure',
    ],
    [
      cluster({ leader: 0n }, dead, dead),
      'leaderless',
      'without a leader: 1 of 3 members, quorum 2; n2, n3 do not answer',
    ],
    [
      cluster({ leader: 0n }, { leader: 0n }),
      'leaderless',
      'without a leader: 2 of 2 members, quorum 2',
    ],
  ] as const) {
    const found = verdict(views);
    assert.deepEqual([found.state, found.line], [state, `cluster ${line}`]);
  }
});

const shown = (findings: readonly Finding[]): string[] =>
  findings.map(({ level, found }) => `${level}: ${found}`);
const problems = (...sketches: readonly Sketch[]): string[] =>
  shown(judgeCluster({ views: cluster(...sketches), remedy: '', wantedVoters: 0 })).filter(
    (line) => !/^(ok|error: cluster )/.test(line),
  );

test('doctor reports members that do not answer, lag behind, or differ', () => {
  assert.deepEqual(problems({}, {}, {}), []);
  assert.deepEqual(problems({}, {}, dead), ['error: n3 does not answer: gone']);
  assert.deepEqual(problems({}, {}, { leader: 0n }), ['error: n3 has no leader']);
  assert.deepEqual(problems({}, {}, {}, learner), ['warning: n4 is a learner']);
  assert.deepEqual(problems({}, {}), ['warning: 2 voting members tolerate as many failures as 1']);
  assert.deepEqual(problems({ applied: 9_000 }, { applied: 9_000 }, { applied: 3_999 }), [
    'warning: n3 is 5001 entries behind',
  ]);
  assert.deepEqual(problems({}, {}, { version: '0.2.0' }), [
    'warning: members have different versions: 0.1.0, 0.2.0',
  ]);
  assert.deepEqual(problems({ errors: ['disk almost full, 90 MiB free'] }), [
    'error: n1: disk almost full, 90 MiB free',
  ]);
  const errors = ['memberID:1 alarm:NOSPACE', 'memberID:255 alarm:CORRUPT', 'alarm:CORRUPT'];
  assert.deepEqual(problems({ errors }), [
    'error: alarm NOSPACE at n1',
    'error: alarm CORRUPT at ff',
    'error: alarm CORRUPT',
  ]);
});

test('doctor warns of a zone or a host whose loss stops the cluster', () => {
  const [a, b, c] = [{ zone: 'a' }, { zone: 'b' }, { zone: 'c' }];
  const fatal = (place: string) => `warning: ${place}; the cluster does not survive its loss`;
  assert.deepEqual(problems(a, b, c), []);
  assert.deepEqual(problems(a, a, b), [fatal('zone a: 2 voters')]);
  assert.deepEqual(problems(a, a, b, b, { ...c, isUnhealthy: true }), [
    fatal('zone a: 2 voters'),
    fatal('zone b: 2 voters'),
    'error: n5 does not store entries in time',
  ]);
  assert.deepEqual(problems({}, { peerUrl: 'http://h1:2480' }, {}), [fatal('host h1: 2 voters')]);
});

test('doctor asks for more zones only if the members have fewer than three', () => {
  const advice = (...sketches: readonly Sketch[]) =>
    judgeCluster({ views: cluster(...sketches), remedy: '', wantedVoters: 3 })
      .filter(({ found }) => found.includes('does not survive'))
      .map(({ advice }) => advice);
  const [a, b, c] = [{ zone: 'a' }, { zone: 'b' }, { zone: 'c' }];
  assert.deepEqual(advice(a, a, b), ['run members in at least three zones']);
  assert.deepEqual(advice(a, a, b, { ...c, ...learner, ...dead }), [
    'it needs healthy voters in at least three zones',
  ]);
});

test('doctor leaves the members of a self-managed cluster to the cluster', () => {
  const advice = (...sketches: readonly Sketch[]): string[] => {
    const views = cluster(...sketches.map((sketch) => ({ phase: 'running', ...sketch })));
    return judgeCluster({ views, remedy: 'the remedy', wantedVoters: 3 })
      .filter(({ level, advice }) => level !== 'ok' && advice !== '')
      .map(({ level, advice }) => `${level}: ${advice}`);
  };
  assert.deepEqual(advice({}, {}, {}, learner), []);
  for (const phase of ['joining', 'stopped', 'leaving']) {
    assert.deepEqual(advice({}, {}, {}, { ...learner, ...dead, phase }), []);
  }
  assert.deepEqual(advice({}, {}, {}, { ...learner, ...dead }), [
    'warning: restart it, or wait until the cluster removes this learner',
  ]);
  assert.deepEqual(advice({}, {}, { ...dead, phase: 'stopped' }), [
    'error: restart it, or start another replica, which gets its vote',
  ]);
  assert.deepEqual(advice({}, {}), ['warning: start another replica']);
  assert.deepEqual(advice(dead, dead, { leader: 0n }).slice(0, 2), [
    'error: the remedy',
    'error: restart it with its data',
  ]);
});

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
  const peerUrl = 'http://h4:2380';
  assert.deepEqual(plan(cluster({}, {}), 9n).steps, ['add', 'start', 'promote']);
  assert.deepEqual(plan(cluster({}, {}, { ...learner, isNew: true, peerUrl }), 9n).steps, [
    'start',
    'promote',
  ]);
  assert.deepEqual(plan(cluster({}, {}, { ...learner, peerUrl }), 9n, 'n3').steps, ['promote']);
  assert.deepEqual(plan(cluster({}, {}, { peerUrl }), 9n, 'n3').steps, []);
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

test('member replace finds the failed member by name, and does not take the new one for it', () => {
  const urls = ['http://h3:2380'];
  assert.equal(findFailed(cluster({}, {}, dead), 'n3', urls), 3n);
  assert.equal(findFailed(cluster({}, {}, learner), 'n3', urls), 0n);
  assert.equal(findFailed(cluster({}, {}, { ...learner, isNew: true }), 'n3', urls), 0n);
  assert.throws(() => findFailed(cluster({}, {}), 'n3', urls), /the members are n1, n2$/);
});

test('a name that fits several members is rejected', () => {
  const named = (...names: string[]) =>
    cluster({}, {}).map(({ member }, position) => ({ ...member, name: names[position] ?? '' }));
  assert.equal(findMemberId(named('db1', 'db2'), 'db2'), 2n);
  assert.throws(() => findMemberId(named('n', 'n'), 'n'), /n fits 2 members; .* 1 at http:/);
  assert.throws(() => findMemberId(named('2', '1'), '1'), /1 fits 2 members/);
});
