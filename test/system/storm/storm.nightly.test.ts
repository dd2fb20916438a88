import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { TEST_TIMEOUT_MS } from '../cluster/harness.js';
import { planOf } from './plan.js';
import { runStorm } from './storm.js';

/* Short storms. `node scripts/tool.js test/system/storm` tries other troubles and combinations. */

const SEED = 1;
/** Without limits these troubles cause turns of seconds. A slow machine must not fail the test. */
const MAX_TURN_MS = 1_500;
const options = { timeout: TEST_TIMEOUT_MS, skip: process.platform !== 'linux' && 'needs Linux' };

async function assertSurvives(t: TestContext, troubles: readonly string[]): Promise<void> {
  const { violations, notes } = await runStorm(planOf(SEED, troubles), MAX_TURN_MS);
  t.diagnostic(notes.join(', '));
  assert.deepEqual(
    violations,
    [],
    `${violations.join('\n')}\nnode scripts/tool.js test/system/storm --seed ${SEED} --only ${troubles.join()}`,
  );
}

test('a cluster serves while unauthenticated clients attack both ports', options, (t) =>
  assertSurvives(t, [
    'header-hoard',
    'unknown-methods',
    'unfinished-bodies',
    'peer-gzip',
    'peer-half-messages',
  ]),
);

test(
  'a cluster serves while clients flood it, stall and do not read, and a follower is killed',
  options,
  (t) =>
    assertSurvives(t, [
      'half-messages',
      'unread-replies',
      'write-flood',
      'frame-flood',
      'follower-killed',
    ]),
);
