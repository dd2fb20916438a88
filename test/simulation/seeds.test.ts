import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { runSeed } from './run-seed.js';

for (let seed = 1001; seed <= 1003; seed++) {
  test(`no invariant is violated in npm run sim -- --seed ${seed}`, () => runSeed({ seed }));
}

test('a seed decides everything that happens', async () => {
  const hashOfTrace = async (): Promise<string> => {
    const hash = createHash('sha256');
    await runSeed({
      seed: 11,
      profile: { members: 3, faultsMs: 3_000 },
      trace: (line) => hash.update(line),
    });
    return hash.digest('hex');
  };
  assert.equal(await hashOfTrace(), await hashOfTrace());
});
