import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runSeed } from './run-seed.js';

/** `npm run sim` runs more. */
const SEEDS = 50;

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
  'log: stepping down, a quorum does not respond',
  'bare majority served',
];

test(`${SEEDS} seeds with random faults violate no invariant`, async (t) => {
  const counts = new Map<string, number>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    await t.test(`npm run sim -- --seed ${seed}`, () => runSeed({ seed, counts }));
  }
  const rare = EXPECTED.filter((what) => (counts.get(what) ?? 0) < 10);
  assert.deepEqual(rare, []);
});
