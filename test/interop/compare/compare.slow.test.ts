import assert from 'node:assert/strict';
import { test } from 'node:test';
import { cannotCompare, isInstalled } from '../../system/cluster/harness.js';
import { auth } from './auth.js';
import { maintenance, membership } from './cluster.js';
import { compare } from './engine.js';
import { kv } from './keys.js';
import { locks } from './locks.js';
import { watches } from './watches.js';

const skip = cannotCompare() || (!isInstalled('raftkv') && 'build it first: npm run build');

/**
 * One sequence of each subject that does not depend on time, with its seed and outcomes that it
 * must include.
 */
const RUNS = [
  [
    'kv',
    kv,
    1,
    ['Range 11', 'Put 5', 'Txn 0', 'Txn 3', 'LeaseTimeToLive 0', 'Txn HTTP 200', 'Range HTTP 400'],
  ],
  ['watches', watches, 1, ['Watch 0', 'Compact 0']],
  ['locks', locks, 1, ['Lock 0', 'Unlock 0', 'Observe 0', 'Resign 0', 'Proclaim 2']],
  ['auth', auth, 2, ['Range 0', 'Range 7', 'Put 7', 'Txn 7', 'Authenticate 0']],
  ['maintenance', maintenance, 3, ['Put 0', 'Put 8', 'Put 15', 'HashKV 0']],
  [
    'membership',
    membership,
    1,
    ['MemberAdd 0', 'MemberRemove 0', 'MemberRemove 5', 'MemberPromote 9'],
  ],
] as const;

for (const [name, subject, seed, expected] of RUNS) {
  test(`responds like etcd: npm run compare -- ${name} --seed ${seed}`, { skip }, async () => {
    const outcomes = await compare(subject, {
      program: 'raftkv',
      members: 1,
      seed,
      shrinkMs: 0,
    });
    for (const outcome of expected) {
      assert.ok(outcomes.includes(outcome), `${outcome} did not occur`);
    }
  });
}
