import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ConnectOptions } from '../../../src/client.js';
import { eventually } from '../../support/programs.js';
import { Increments } from '../cluster/workloads.js';

/** The rows of `raftkv status -w json`. */
export type Members = readonly {
  readonly member: string;
  readonly id: string;
  readonly role: string;
  readonly isLearner: boolean;
  readonly zone: string;
}[];

/** Runs a command line where a member runs. */
export type Exec = (line: string) => Promise<string>;

/**
 * Asserts that the cluster consists of members with these names, that all answer, and that `voters`
 * of them vote. Members with volumes remain learners for minutes after a scale-down: these are left
 * out.
 */
export async function assertMembers(
  exec: Exec,
  names: readonly string[],
  voters = 3,
): Promise<Members> {
  const status = await exec('raftkv status -w json');
  const members = (JSON.parse(status) as { members: Members }).members.filter(
    ({ member, role, isLearner }) => names.includes(member) || role !== 'unreachable' || !isLearner,
  );
  const count = (wanted: string) => members.filter(({ role }) => role === wanted).length;
  assert.deepEqual(
    [members.map(({ member }) => member), count('leader'), count('follower'), count('learner')],
    [names, 1, voters - 1, names.length - voters],
    status,
  );
  return members;
}

export function leaderOf(members: Members): string {
  return members.find(({ role }) => role === 'leader')?.member ?? assert.fail('no leader');
}

/** Asserts that exactly the members with these names have a new id. */
export function assertReplaced(earlier: Members, now: Members, ...names: string[]): void {
  const replaced = now.filter(({ id }) => !earlier.some((one) => one.id === id));
  assert.deepEqual(
    replaced.map(({ member }) => member),
    names,
  );
}

/** A test that changes a cluster while clients increment a counter. */
export function testUnderLoad(
  title: string,
  clients: ConnectOptions,
  change: (increments: Increments) => Promise<void>,
): void {
  test(title, async (t) => {
    const increments = await Increments.start(clients);
    t.after(() => increments.close());
    await increments.during(title, () => change(increments));
    await increments.verify();
  });
}

/** Writes a key, waits for a backup with it, and expects it back after `loseAllData`. */
export async function assertReturnsFromBackup(exec: Exec, loseAllData: () => Promise<unknown>) {
  const [revision] = /(?<="revision": ?)\d+/.exec(await exec('raftkv put saved yes -w json')) ?? [];
  await eventually(async () =>
    assert.match(await exec('ls /backups'), RegExp(`-r${revision}.db$`, 'm')),
  );
  await loseAllData();
  assert.equal(await exec('raftkv get saved'), 'saved\nyes\n');
}
