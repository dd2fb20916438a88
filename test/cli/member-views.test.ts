// What `status`, `doctor` and `member replace` conclude from the states of the members.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { planReplacement } from '../../src/cli/commands/member-replace.js';
import { type DescribedView, type MemberView, verdict } from '../../src/cli/commands/status.js';
import { checkDescriptors, type Finding, judgeCluster, judgeDisk } from '../../src/cli/doctor.js';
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
}

const dead: Sketch = { isDead: true };
const learner: Sketch = { isLearner: true };

/** The members n1, n2, ... with the ids 1, 2, ... */
function cluster(...sketches: readonly Sketch[]): DescribedView[] {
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
    return { member, endpoint: clientURLs[0] ?? '', status, error, phase };
  });
}

test('status tells how many more failures the cluster tolerates', () => {
  for (const [views, line, serves] of [
    [cluster({}, {}, {}), 'cluster healthy: 3 of 3 members, quorum 2, tolerates 1 failure', true],
    [
      cluster({}, {}, {}, {}, {}),
      'cluster healthy: 5 of 5 members, quorum 3, tolerates 2 failures',
      true,
    ],
    [
      cluster({}, {}, dead),
      'cluster degraded: 2 of 3 members, quorum 2, tolerates no more failures',
      true,
    ],
    [
      cluster({}, {}, { leader: 0n }),
      'cluster degraded: 2 of 3 members, quorum 2, tolerates no more failures',
      true,
    ],
    [
      cluster({}, {}, dead, learner),
      'cluster degraded: 2 of 3 members, quorum 2, 1 learner, tolerates no more failures',
      true,
    ],
    [
      cluster({ leader: 0n }, dead, dead),
      'cluster without a leader: 1 of 3 members, quorum 2',
      false,
    ],
    [
      cluster({ leader: 0n }, { leader: 0n }),
      'cluster without a leader: 2 of 2 members, quorum 2',
      false,
    ],
  ] as const) {
    assert.deepEqual(verdict(views), { line, serves });
  }
});

const shown = (findings: readonly Finding[]): string[] =>
  findings.map(({ level, found }) => `${level}: ${found}`);
const problems = (...sketches: readonly Sketch[]): string[] =>
  shown(judgeCluster({ views: cluster(...sketches), remedy: '' }, [])).filter(
    (line) => !line.startsWith('ok'),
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
  const alarms = [
    { memberID: 1n, alarm: 1 },
    { memberID: 255n, alarm: 2 },
  ];
  assert.deepEqual(shown(judgeCluster({ views: cluster({}), remedy: '' }, alarms)).slice(-2), [
    'error: NOSPACE at 1',
    'error: CORRUPT at ff',
  ]);
});

test('doctor leaves the members of a self-managed cluster to the cluster', () => {
  const advice = (...sketches: readonly Sketch[]): string[] => {
    const views = cluster(...sketches.map((sketch) => ({ phase: 'running', ...sketch })));
    return judgeCluster({ views, remedy: 'the remedy' }, [])
      .filter(({ level }) => level !== 'ok')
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
  assert.deepEqual(advice({}, {}), [
    'warning: set --voters to an odd number, and run at least that many replicas',
  ]);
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
  const limits =
    'Limit            Soft Limit    Hard Limit   Units\nMax open files   1024          1024         files\n';
  assert.deepEqual(shown(checkDescriptors(limits)), ['warning: limit 1024']);
  assert.deepEqual(shown(checkDescriptors(limits.replaceAll('1024', '20000'))), [
    'ok: limit 20000',
  ]);
});

const plan = (views: MemberView[], failedId = 3n, name = 'n4', url = 'http://h4:2380') =>
  planReplacement(views, { failedId, name, peerURLs: [url] });

test('member replace removes the failed member before it adds the new one', () => {
  const { steps, endpoints } = plan(cluster({}, {}, dead));
  assert.deepEqual(steps, ['remove', 'add', 'start', 'promote']);
  assert.deepEqual(endpoints, ['http://h1:2379', 'http://h2:2379']);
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
    [[cluster({}, {}, {})], /n3 is running at http:\/\/h3:2379; stop it first/],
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
