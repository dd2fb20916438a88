import assert from 'node:assert/strict';
import { test } from 'node:test';
import { override } from '../inspect.js';
import { runRepairSeed } from './run-repair.js';
import type { WorldOptions } from './world.js';

const SEEDS = 10;

const EXPECTED = [
  'end: self-managed, repaired',
  'end: static, repaired',
  'log: the data of this member is damaged',
  'log: this member cannot continue; rejoining the cluster as a new member',
];

test(`${SEEDS} seeds with repairs end with one cluster and higher revisions`, async (t) => {
  const counts = new Map<string, number>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    await t.test(`npm run sim -- --repair --seed ${seed}`, () => runRepairSeed({ seed, counts }));
  }
  assert.deepEqual(
    EXPECTED.filter((what) => !counts.has(what)),
    [],
  );
});

test('a static member that is removed while it starts without its disk is replaced', async () => {
  const counts = new Map<string, number>();
  await runRepairSeed({ seed: 4231190338, counts });
  assert.ok(counts.has('log: the member has been permanently removed from the cluster'));
});

test('the simulator detects old members that keep serving after a repair', async () => {
  const mutate: WorldOptions['mutate'] = (member) =>
    override(member, 'leave', (leave) => (reason) => {
      if (reason.code !== 'MEMBER_REPLACED') leave(reason);
    });
  await assert.rejects(async () => {
    for (let seed = 1; seed <= SEEDS; seed++) await runRepairSeed({ seed, mutate });
  }, /all replicas in the last timeline/);
});
