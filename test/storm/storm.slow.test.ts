import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TEST_TIMEOUT_MS } from '../cluster/harness.js';
import { planOf } from './plan.js';
import { runStorm } from './storm.js';

/* Short storms. `npm run storm` tries other troubles and combinations. */

const SEED = 1;
const options = { timeout: TEST_TIMEOUT_MS, skip: process.platform !== 'linux' && 'needs Linux' };

async function assertSurvives(troubles: readonly string[]): Promise<void> {
  const { violations } = await runStorm(planOf(SEED, troubles));
  assert.deepEqual(
    violations,
    [],
    `${violations.join('\n')}\nnpm run storm -- --seed ${SEED} --only ${troubles.join()}`,
  );
}

test('a cluster serves while strangers trouble both ports', options, () =>
  assertSurvives([
    'header-hoard',
    'unknown-methods',
    'unfinished-bodies',
    'peer-gzip',
    'malformed-peer',
    'long-labels',
  ]),
);

test(
  'a cluster serves while clients flood it, stall and do not read, and a follower is killed',
  options,
  () =>
    assertSurvives([
      'half-messages',
      'unread-replies',
      'write-flood',
      'frame-flood',
      'follower-killed',
    ]),
);
