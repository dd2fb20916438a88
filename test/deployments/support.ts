import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

export const PROJECT = fileURLToPath(new URL('../..', import.meta.url));

const TIMEOUT_MS = 300_000;
const POLL_MS = 1000;

/** Repeats `attempt` until it succeeds. After five minutes, rejects with its last error. */
export async function eventually<T>(attempt: () => T | Promise<T>): Promise<T> {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (thrown) {
      if (performance.now() > deadline) throw thrown;
    }
    await sleep(POLL_MS);
  }
}

/** A row of `raftkv status -w json`. */
export interface MemberStatus {
  readonly member: string;
  readonly id: string;
  readonly role: string;
  readonly isLearner: boolean;
  readonly zone: string;
}

/**
 * Asserts that the cluster consists of members with these names, that all answer, and that `voters`
 * of them vote. Members with volumes remain learners for minutes after a scale-down: these are left
 * out.
 *
 * @param status the output of `raftkv status -w json`
 */
export function assertMembers(
  status: string,
  names: readonly string[],
  voters: number,
): readonly MemberStatus[] {
  const members = (JSON.parse(status) as { members: MemberStatus[] }).members.filter(
    ({ member, role, isLearner }) => names.includes(member) || role !== 'unreachable' || !isLearner,
  );
  const listed = members.map(({ member }) => member);
  const count = (wanted: string) => members.filter(({ role }) => role === wanted).length;
  assert.deepEqual(listed, names, status);
  assert.deepEqual(
    [count('leader'), count('follower'), count('learner')],
    [1, voters - 1, names.length - voters],
    status,
  );
  return members;
}

export const idsOf = (members: readonly MemberStatus[]): string[] => members.map(({ id }) => id);

export function leaderOf(members: readonly MemberStatus[]): string {
  const leader = members.find(({ role }) => role === 'leader');
  assert.ok(leader);
  return leader.member;
}
