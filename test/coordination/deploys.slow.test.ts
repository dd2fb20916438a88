import { test } from 'node:test';
import { playDeploys } from './deploys.js';

const SEEDS = Number(process.env['SEEDS'] ?? 4);

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`ticks complete and items have one owner through faults and bugs, seed ${seed}`, () =>
    playDeploys(seed, 10));
}
