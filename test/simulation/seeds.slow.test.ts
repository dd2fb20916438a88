import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runSeed } from './run-seed.js';

/** `npm run sim` runs more. */
const MIN_SEEDS = 16;
const MAX_SEEDS = 60;

/** A cluster that does nothing would violate no invariant either. */
const EXPECTED = [
  'answered: read',
  'answered: write',
  'answered: renewal',
  'watch: events',
  'watch: compacted',
  'lock: released',
  'member: add',
  'member: remove',
  'log: installed snapshot',
  'log: stepping down, no quorum answers',
  'bare majority served',
];

test('seeds with random faults violate no invariant', async (t) => {
  const counts = new Map<string, number>();
  const rare = () => EXPECTED.filter((what) => (counts.get(what) ?? 0) < 4);
  for (let seed = 1; seed <= MIN_SEEDS || (rare().length > 0 && seed <= MAX_SEEDS); seed++) {
    await t.test(`npm run sim -- --seed ${seed}`, () => runSeed({ seed, counts }));
  }
  assert.deepEqual(rare(), []);
});
