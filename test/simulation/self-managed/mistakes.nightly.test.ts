import assert from 'node:assert/strict';
import { test } from 'node:test';
import { override } from '../inspect.js';
import { type InvariantName, InvariantViolation } from '../violation.js';
import { type Mistake, runMistakesSeed } from './run-mistakes.js';
import { mutateDiscovery, type WorldOptions } from './world.js';

const SEEDS = 30;

test(`${SEEDS} seeds with operators' mistakes lose and hide nothing`, async (t) => {
  for (let seed = 0; seed < SEEDS; seed++) {
    await t.test(`npm run sim -- --mistakes --seed ${seed}`, () => runMistakesSeed({ seed }));
  }
});

async function assertDetected(
  invariant: InvariantName,
  mistake: Mistake,
  mutation: Partial<WorldOptions>,
): Promise<void> {
  for (let seed = 1; seed <= 300; seed++) {
    const error = await runMistakesSeed({ ...mutation, seed, mistakes: [mistake] }).catch(
      (thrown: unknown) => thrown,
    );
    if (error instanceof InvariantViolation && error.invariant === invariant) return;
  }
  assert.fail(`no violation of "${invariant}"`);
}

test('the simulator detects members that do not compare their compacted logs', () =>
  assertDetected('no deleted data', 'rollback', {
    mutate({ peerHandler }) {
      override(peerHandler, 'appendEntries', (handle) => (args) => {
        return handle({ ...args, logSummary: undefined });
      });
      override(peerHandler, 'installSnapshot', (handle) => (args) => {
        return handle({ ...args, snapshot: { ...args.snapshot, termHistory: [] } });
      });
    },
  }));

test('the simulator detects clones that look for a cluster among their former peers', () =>
  assertDetected('separate environments', 'clone for staging', {
    mutatePorts: mutateDiscovery(({ discover }, replica) => ({
      async discover() {
        const listed = replica.process?.member?.knownMembers.list() ?? [];
        return [...(await discover()), ...listed.flatMap(({ peerURLs }) => peerURLs)];
      },
    })),
  }));
