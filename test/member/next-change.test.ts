import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type MemberHealth, nextChange } from '../../src/member/membership/next-change.js';
import { MAX_MANAGED_LEARNERS } from '../../src/member/membership/reconfiguration.js';

/**
 * Members from a text such as `a, b silent=5, c learner`. The first one leads. Without further
 * words, a member is a managed voter with a persistent directory that is ready.
 */
function membersOf(text: string): MemberHealth[] {
  return text.split(', ').map((sketch, position) => {
    const [name = '', ...words] = sketch.split(' ');
    const is = (word: string) => words.includes(word);
    const silence = Number(/silent=(\d+)/.exec(sketch)?.[1] ?? 0);
    const isAnswering = silence === 0 && !is('unknown');
    const management = { isTemporary: is('temporary'), isStopping: is('stopping') };
    return {
      id: BigInt(position + 1),
      name,
      peerURLs: [`http://${/at=(\w+)/.exec(sketch)?.[1] ?? name}:2380`],
      clientURLs: [],
      isLearner: is('learner'),
      management: is('manual') ? undefined : management,
      isLeader: position === 0,
      silence,
      isAnswering,
      isReady: isAnswering && !is('slow'),
    };
  });
}

const CROWD = Array.from({ length: MAX_MANAGED_LEARNERS - 1 }, (_, n) => `l${n} learner`);

for (const [title, text, expected, voters = 3] of [
  ['promotes a ready learner', 'a, b, c learner slow, d learner', 'promote d'],
  ['promotes no learner that stops', 'a, b, c learner stopping', 'nothing'],
  ['promotes no learner that was added by hand', 'a, b, c learner manual', 'nothing'],
  ['leaves further learners alone', 'a, b, c, d learner', 'nothing'],
  ['demotes a silent voter for a learner', 'a, b, c silent=5, d learner', 'demote c'],
  ['waits for a voter that may restart', 'a, b, c silent=4, d learner', 'nothing'],
  ['gives the vote of a demoted voter away', 'a, b, c learner silent=5, d learner', 'promote d'],
  ['waits for a replaced voter', 'a, b, c learner silent=599, d', 'nothing'],
  ['removes a replaced voter in the end', 'a, b, c learner silent=600, d', 'remove c'],
  ['never shrinks without a learner', 'a, b, c silent=5', 'nothing'],
  ['never shrinks without a ready learner', 'a, b, c silent=9999, d learner slow', 'nothing'],
  ['leaves a voter alone that is managed by hand', 'a, b, c manual silent=9, d learner', 'nothing'],
  ['replaces one silent voter after the other', 'a, b, c, d silent=9, e learner', 'promote e', 5],
  ['demotes first if a promotion needs that', 'a, b, c silent=9, d learner', 'demote c', 5],
  ['waits until it knows who answers', 'a, b unknown, c stopping, d learner', 'nothing'],
  ['keeps a majority that answers', 'a, b silent=9, c silent=9, d learner', 'nothing'],
  ['promotes before it demotes a stopping voter', 'a, b, c stopping, d learner', 'promote d'],
  ['then demotes the stopping voter', 'a, b, c stopping, d, e learner', 'demote c'],
  ['demotes a silent voter first', 'a, b, c, d stopping, e silent=1, f learner', 'demote e', 5],
  ['keeps the vote of a voter that will return', 'a, b, c stopping', 'nothing'],
  ['lets a temporary voter leave', 'a, b, c temporary stopping', 'demote c'],
  ['hurries for a stopping voter', 'a, b stopping, c silent=1, d learner', 'demote c'],
  ['saves the majority that would leave', 'a, b temporary stopping, c silent=1', 'demote c'],
  ['chooses a successor that stays', 'a stopping, b stopping, c', 'transferLeadership c'],
  ['makes a successor for a single voter', 'a stopping, b learner', 'promote b', 1],
  ['demotes a surplus voter', 'a, b manual, c, d', 'demote c'],
  ['waits until a learner has left', 'a, b learner temporary stopping', 'nothing'],
  ['removes a learner that has left', 'a, b learner temporary stopping silent=1', 'remove b'],
  ['removes a dead temporary learner', 'a, b learner temporary silent=30', 'remove b'],
  ['waits for a machine that restarts', 'a, b learner stopping silent=599', 'nothing'],
  ['removes a learner that does not return', 'a, b learner silent=600', 'remove b'],
  ['keeps a slow learner', 'a, b learner slow temporary', 'nothing'],
  ['keeps a dead learner that was added by hand', 'a, b learner manual silent=9999', 'nothing'],
  ['makes room for replicas', `a, b, c, ${CROWD.join(', ')}, d learner silent=5`, 'remove d'],
  ['demotes a former self at once', 'a, b, c silent=1, c learner', 'demote c'],
  ['removes a former self at once', 'a, b, c, c learner silent=1', 'remove c'],
  ['takes a reused address for no former self', 'a, b, c, d learner silent=9 at=c', 'nothing'],
] as const) {
  test(`nextChange ${title}`, () => {
    const members = membersOf(text);
    const change = nextChange(members, voters);
    const name = members.find(({ id }) => id === change?.id)?.name;
    assert.equal(change ? `${change.kind} ${name}` : 'nothing', expected);
  });
}
