import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InvariantViolation } from '../violation.js';
import { runBootstrapSeed } from './run-bootstrap.js';
import { mutateDiscovery } from './world.js';

const SEEDS = 20;

const EXPECTED = [
  'end: static, empty',
  'end: static, restored',
  'end: self-managed, empty',
  'end: self-managed, restored',
];

test(`${SEEDS} seeds with bootstraps and restores end with one cluster`, async (t) => {
  const counts = new Map<string, number>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    await t.test(`npm run sim -- --bootstrap --seed ${seed}`, () =>
      runBootstrapSeed({ seed, counts }),
    );
  }
  assert.deepEqual(
    EXPECTED.filter((what) => !counts.has(what)),
    [],
  );
});

test('the simulator detects static members that ignore the backups of the others', async () => {
  const mutatePorts = mutateDiscovery(({ describe }) => ({
    describe: async (url) => ({ ...(await describe(url)), restore: undefined }),
  }));
  const profile = { isStatic: true, hasBackups: true, voters: 3, replicas: 3 };
  await assert.rejects(async () => {
    for (let seed = 1; seed <= SEEDS; seed++) {
      await runBootstrapSeed({ seed, profile, mutatePorts });
    }
  }, InvariantViolation);
});
