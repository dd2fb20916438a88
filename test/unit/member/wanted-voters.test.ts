import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import {
  isChangeDue,
  type ObservedMember,
  removalReason,
  wantedVoters,
} from '../../../src/member/autopilot/wanted-voters.js';
import { MAX_MANAGED_LEARNERS } from '../../../src/member/membership/reconfiguration.js';

/**
 * Members from a text such as `a, b silent=5, c learner`. The first one leads. Without further
 * words, a member is a healthy managed voter with a persistent directory, on a host of its own.
 */
function membersOf(text: string): ObservedMember[] {
  return text.split(', ').map((sketch, position) => {
    const [name = '', ...words] = sketch.split(' ');
    const is = (word: string) => words.includes(word);
    const valueOf = (key: string) =>
      words.find((word) => word.startsWith(`${key}=`))?.split('=')[1];
    const silentFor = Number(valueOf('silent') ?? 0);
    const stalledFor = Number(valueOf('stalled') ?? silentFor);
    const unhealthyFor = Number(valueOf('slow') ?? stalledFor);
    const management = { isTemporary: is('temporary'), isStopping: is('stopping') };
    return {
      id: BigInt(position + 1),
      name,
      peerURLs: [`http://${valueOf('at') ?? name}:${valueOf('port') ?? 2380}`],
      clientURLs: [],
      zone: valueOf('zone') ?? '',
      isLearner: is('learner'),
      management: is('manual') ? undefined : management,
      isLeader: position === 0,
      isHealthy: unhealthyFor === 0,
      unhealthyFor,
      stalledFor,
      silentFor,
    };
  });
}

const wantedOf = (members: readonly ObservedMember[], voters: number) =>
  wantedVoters(members, { voters, knowsZones: true });

const namesOf = (members: readonly ObservedMember[]) =>
  members
    .map(({ name }) => name)
    .sort()
    .join(' ');

const LEAVING = 'temporary stopping';
const XY = 'a zone=x, b zone=y, d learner zone=x';

for (const [title, text, expected, voters = 3] of [
  ['keeps a second replica as a learner', 'a, b learner', 'no change'],
  ['goes from one voter to three', 'a, b learner, c learner', 'a b c'],
  ['goes from two voters to one', 'a, b', 'a'],
  ['goes from three voters to five', 'a, b, c, d learner, e learner', 'a b c d e', 5],
  ['never has four voters', 'a, b, c, d learner', 'no change', 5],
  [
    'reduces the voters to the setting, and keeps the healthy ones',
    'a, b silent=5, c, d, e',
    'a c d',
  ],
  ['promotes no slow learner', 'a, b learner, c learner slow=1', 'no change'],
  ['promotes no learner that stops', 'a, b learner, c learner stopping', 'no change'],
  ['promotes no learner that was added by hand', 'a, b learner, c learner manual', 'no change'],
  ['leaves further learners alone', 'a, b learner, c, d', 'no change'],
  ['replaces a silent voter', 'a, b, c silent=5, d learner', 'a b d'],
  ['replaces a voter that stores nothing', 'a, b, c stalled=5, d learner', 'a b d'],
  ['replaces a voter that stays behind', 'a, b, c slow=5, d learner', 'a b d'],
  ['replaces a leader that stores nothing', 'a stalled=5, b, c, d learner', 'b c d'],
  [
    'replaces two voters at once',
    'a, b, c, d silent=5, e silent=5, f learner, g learner',
    'a b c f g',
    5,
  ],
  ['waits for a voter that may restart', 'a, b, c silent=4, d learner', 'no change'],
  [
    'does not wait for the former member of a replica that has joined again',
    'a, b, c silent=1, c learner',
    'a b c',
  ],
  ['does not wait if another voter stops', 'a, b stopping, c silent=1, d learner', 'a b d'],
  ['never shrinks without a learner', 'a, b, c silent=9999', 'no change'],
  ['never shrinks without a healthy learner', 'a, b, c silent=9, d learner slow=1', 'no change'],
  ['keeps a voter that is managed by hand', 'a, b, c manual silent=9, d learner', 'no change'],
  ['demotes a surplus voter that it manages', 'a, b, c, d manual', 'a b d'],
  ['adds a third vote to two that it does not manage', 'a, b manual, c manual', 'no change', 1],
  [
    'needs a healthy majority of the voters',
    'a, b stalled=9, c silent=9, d learner, e learner',
    'no change',
  ],
  ['replaces a voter that stops', 'a, b, c stopping, d learner', 'a b d'],
  ['replaces a single voter that stops', 'a stopping, b learner', 'b', 1],
  ['keeps the vote of a voter that will return', 'a, b, c stopping', 'no change'],
  ['goes to one voter when one of three leaves', `a, b, c ${LEAVING}`, 'a'],
  [
    'moves the vote to the one healthy voter when the majority is about to be lost',
    `a ${LEAVING}, b silent=1, c`,
    'c',
  ],
  [
    'shrinks until a majority is healthy',
    `a, b ${LEAVING}, c ${LEAVING}, d silent=9, e silent=9`,
    'a',
    5,
  ],
  ['changes nothing when all leave', `a ${LEAVING}, b ${LEAVING}, c ${LEAVING}`, 'no change'],
  [
    'spreads over zones',
    'a zone=x, b zone=x, c zone=y, d learner zone=y, e learner zone=z',
    'a c e',
  ],
  [
    'spreads over the hosts of a zone',
    'a zone=x, b zone=x at=a, c zone=y, d learner zone=x',
    'a c d',
  ],
  ['spreads over hosts without zones', 'a, b at=a, c, d learner', 'a c d'],
  [
    'moves no vote between equal zones',
    'a zone=x, b learner zone=y, c zone=x, d zone=y',
    'no change',
  ],
  ['waits before a zone gets a majority', `${XY}, c zone=z silent=599`, 'no change'],
  [
    'waits before a zone gets three of five votes',
    `${XY}, e zone=x, f zone=y, c zone=z silent=599`,
    'no change',
    5,
  ],
  ['gives a zone a majority in the end', `${XY}, c zone=z silent=600`, 'a b d'],
  ['gives a zone a majority if a voter stops', `${XY}, c zone=z stopping`, 'a b d'],
  ['replaces a voter within its zone', `${XY}, c zone=z silent=5, e learner zone=z`, 'a b e'],
  ['does not wait if a zone has a majority already', `${XY}, c zone=y silent=5`, 'a b d'],
  [
    'waits before a host gets a majority',
    'a, b, c silent=5, d learner at=a port=2381',
    'no change',
  ],
  // The member list still has the former address of `a`, which `d` has received since.
  ['does not wait because of a reused address', 'a, b, c silent=5, d learner at=a', 'a b d'],
  ['does not wait to go down to one voter', `${XY}, c zone=z silent=5`, 'a', 1],
] as const) {
  test(`the leader ${title}`, () => {
    const members = membersOf(text);
    const wanted = wantedOf(members, voters);
    assert.equal(isChangeDue(members, wanted) ? namesOf(wanted) : 'no change', expected);
  });
}

const failureTolerance = (voters: readonly ObservedMember[]) =>
  voters.filter(({ isHealthy }) => isHealthy).length - Math.floor(voters.length / 2) - 1;
const votersOf = (members: readonly ObservedMember[]) =>
  members.filter((member) => !member.isLearner);

const anyMembers = fc
  .array(
    fc.tuple(
      fc.constantFrom('', 'learner'),
      fc.constantFrom('', '', '', 'silent=9', 'stopping'),
      fc.constantFrom('', 'zone=x', 'zone=y', 'zone=z'),
      fc.constantFrom('', 'at=p', 'at=q'),
    ),
    { maxLength: 8, size: 'max' },
  )
  .map((sketches) => ['a', ...sketches.map((words, at) => `m${at} ${words.join(' ')}`)])
  .map((sketches) => membersOf(sketches.join(', ')));

test('a change leads to an odd number of voters, keeps the tolerance, and is the last one', () => {
  fc.assert(
    fc.property(anyMembers, fc.constantFrom(1, 3, 5), (members, setting) => {
      const wanted = wantedOf(members, setting);
      if (!isChangeDue(members, wanted)) return;
      assert.equal(wanted.length % 2, 1);
      const before = votersOf(members);
      if (before.length <= setting) assert.ok(failureTolerance(wanted) >= failureTolerance(before));
      const after = members.map((member) => ({ ...member, isLearner: !wanted.includes(member) }));
      assert.equal(namesOf(wantedOf(after, setting)), namesOf(wanted));
    }),
    { numRuns: 300 },
  );
});

const CROWD = Array.from({ length: MAX_MANAGED_LEARNERS - 1 }, (_, n) => `l${n} learner`);

for (const [title, text, expected] of [
  ['removes no voter', 'a, b, c temporary silent=9999', ''],
  ['waits until a learner has left', `a, b learner ${LEAVING}`, ''],
  ['removes a learner that has left', `a, b learner ${LEAVING} silent=1`, 'b'],
  ['removes a dead temporary learner', 'a, b learner temporary silent=30', 'b'],
  ['waits for a machine that restarts', 'a, b learner stopping silent=599', ''],
  ['removes a learner that does not return', 'a, b learner silent=600', 'b'],
  ['keeps a slow learner', 'a, b learner temporary slow=9999', ''],
  ['waits for a learner that installs a snapshot', 'a, b learner temporary stalled=599', ''],
  ['removes a learner that answers and stores nothing', 'a, b learner stalled=600', 'b'],
  ['keeps a dead learner that was added by hand', 'a, b learner manual silent=9999', ''],
  ['makes room for replicas', `a, b, c, ${CROWD.join(', ')}, d learner silent=5`, 'd'],
  ['removes the former member of a rejoined replica at once', 'a, b, c, c learner silent=1', 'c'],
  [
    'does not mistake a reused address for a replica that has joined again',
    'a, b, c, d learner silent=9 at=c',
    '',
  ],
] as const) {
  test(`the leader ${title}`, () => {
    const members = membersOf(text);
    assert.equal(namesOf(members.filter((member) => removalReason(member, members))), expected);
  });
}
