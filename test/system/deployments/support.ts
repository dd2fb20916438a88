import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { connect, type ConnectOptions } from '../../../src/client.js';
import { eventually } from '../../support/programs.js';
import { Increments, Workload } from '../cluster/workloads.js';

const HOLDERS = 3;
/** An outage of this length costs the holders their locks. */
const LOCK_TTL_MS = 5000;
const PUT_PAUSE_MS = 40;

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
  const replaced = now.filter(({ id }) => !earlier.some((previous) => previous.id === id));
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

/**
 * A test of a change that clients must not notice: no call may fail. In addition to the increments,
 * clients with the default timeouts write all the time, and each must keep one lock throughout.
 */
export function testPlanned(
  title: string,
  clients: ConnectOptions,
  change: () => Promise<void>,
): void {
  test(title, async (t) => {
    const increments = await Increments.start(clients, () => false);
    t.after(() => increments.close());
    const holders: Workload[] = [];
    while (holders.length < HOLDERS) {
      const client = await connect(clients);
      const lock = await client.lock(randomUUID(), { ttlMs: LOCK_TTL_MS });
      t.after(() => lock.release().finally(() => client.close()));
      const put = () => client.put('planned', title).then(() => lock.throwIfLost());
      holders.push(new Workload('puts', put, PUT_PAUSE_MS));
    }
    await increments.during(title, change);
    await Promise.all(holders.map((holder) => holder.stop()));
    await increments.verify();
  });
}

/** A client that opens a connection for each request, and retries nothing. */
export function plainRequests(method: string, url: string, content: unknown): Workload {
  const headers = { 'content-type': 'application/json', connection: 'close' };
  return new Workload(url, async () => {
    const response = await fetch(url, { method, headers, body: JSON.stringify(content) });
    assert.equal(response.status, 200, await response.text());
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
