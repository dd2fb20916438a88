import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { runFounderSeed } from './run-founder.js';
import { runMistakesSeed } from './run-mistakes.js';
import { runSelfManagedSeed } from './run-seed.js';

for (let seed = 1001; seed <= 1002; seed++) {
  test(`no invariant is violated in npm run sim -- --self-managed --seed ${seed}`, () =>
    runSelfManagedSeed({ seed }));
  test(`no invariant is violated in npm run sim -- --mistakes --seed ${seed}`, () =>
    runMistakesSeed({ seed }));
}

test('a seed decides everything that happens', async () => {
  const hashOfTrace = async (): Promise<string> => {
    const hash = createHash('sha256');
    await runSelfManagedSeed({
      seed: 11,
      profile: { voters: 3, replicas: 4, faultsMs: 2_000 },
      trace: (line) => hash.update(line),
    });
    return hash.digest('hex');
  };
  assert.equal(await hashOfTrace(), await hashOfTrace());
});

for (let seed = 1; seed <= 8; seed++) {
  test(`no second cluster lasts in npm run sim -- --founder --seed ${seed}`, () =>
    runFounderSeed({ seed }));
}
