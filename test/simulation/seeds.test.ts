import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { calm } from './profile.js';
import { runSeed } from './run-seed.js';

test('no invariant is violated in npm run sim -- --seed 1003', () => runSeed({ seed: 1003 }));

test('a seed decides everything that happens', async () => {
  const hashOfTrace = async (): Promise<string> => {
    const hash = createHash('sha256');
    await runSeed({
      seed: 11,
      profile: { members: 3, faultsMs: 1_500, clients: 2, raft: calm.raft },
      trace: (line) => hash.update(line),
    });
    return hash.digest('hex');
  };
  assert.equal(await hashOfTrace(), await hashOfTrace());
});
