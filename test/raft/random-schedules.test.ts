import { test } from 'node:test';
import { runRandomSchedule } from './support/random-schedule.js';

/** Events per schedule, before the faults end. */
const EVENTS = 600;
const JOINT_EVENTS = 80;

/** A few seeds on every run; `RAFT_SEEDS=1000-3000` for a hunt. */
const [first = 1, last = 60] = (process.env['RAFT_SEEDS'] ?? '1-20').split('-').map(Number);

test(`members agree after any order of faults, seeds ${first} to ${last}`, async () => {
  for (let seed = first; seed <= last; seed++) await withSeed(seed, false);
});

test(`members agree after faults during joint changes, seeds ${first} to ${last}`, async () => {
  for (let seed = first; seed <= last; seed++) await withSeed(seed, true);
});

async function withSeed(seed: number, isJoint: boolean): Promise<void> {
  const events = isJoint ? JOINT_EVENTS : EVENTS;
  try {
    await runRandomSchedule(seed, events, isJoint);
  } catch (error) {
    throw new Error(
      `seed ${seed}, ${events} events: ${error instanceof Error ? error.message : String(error)}`,
      {
        cause: error,
      },
    );
  }
}
