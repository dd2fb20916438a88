import assert from 'node:assert/strict';
import { methods } from '../wire/etcd-messages.js';
import type { HonestClient } from './honest-client.js';
import type { Member } from './members.js';
import { MIB, mib } from './requests.js';
import type { Verdict } from './verdict.js';

/* Checks of states that a member has to reach. They wait for it, so a slow member passes too. */

/** The files of the key space may be this much larger than twice the data in use. */
const SPARE_FILE_BYTES = 64 * MIB;

const CLIENT_MEMORY = 'raftkv_client_memory_bytes';
const CLIENT_MEMORY_LIMIT = 'raftkv_client_memory_limit_bytes';
/** The highest value of each gauge without clients. The request for them is one connection. */
const AT_REST = new Map([
  [CLIENT_MEMORY, 0],
  ['raftkv_client_connections', 1],
  ['etcd_debugging_mvcc_watch_stream_total', 0],
  ['etcd_debugging_mvcc_watcher_total', 0],
  ['etcd_server_proposals_pending', 0],
]);

/** The space of compacted revisions comes back without a defragmentation. */
export async function checkFiles(member: Member, verdict: Verdict): Promise<void> {
  await verdict.eventually(
    'files stay within their limit',
    `${member.name} returns space`,
    async () => {
      if (!member.isOnDuty) return;
      const inUse = (await member.metrics()).get('etcd_mvcc_db_total_size_in_use_in_bytes') ?? NaN;
      const { fileBytes } = member;
      assert.ok(
        fileBytes <= 2 * inUse + SPARE_FILE_BYTES,
        `${mib(fileBytes)} of files for ${mib(inUse)} in use`,
      );
    },
  );
}

export async function checkNoAlarm(honest: HonestClient, verdict: Verdict): Promise<void> {
  await verdict.eventually('files stay within their limit', 'the alarms end', async () => {
    const response = await honest.call(methods.alarm, {});
    assert.ok((response?.['alarms'] as unknown[]).length === 0, 'an alarm is active');
  });
}

/** The clients that are connected hold no more than the budget allows. */
export async function checkBudgetLimit(member: Member, verdict: Verdict): Promise<void> {
  await verdict.eventually(
    'memory stays within its limit',
    `the budget of ${member.name}`,
    async () => {
      if (!member.isOnDuty) return;
      const metrics = await member.metrics();
      const bytes = metrics.get(CLIENT_MEMORY) ?? 0;
      const limit = metrics.get(CLIENT_MEMORY_LIMIT) ?? Infinity;
      assert.ok(bytes <= limit, `clients hold ${mib(bytes)}, more than ${mib(limit)}`);
    },
  );
}

/** Called when no client is connected. Returns the gauges that the member does not publish. */
export function checkAtRest(member: Member, verdict: Verdict): Promise<string[]> {
  return verdict.eventually(
    'every gauge returns to zero',
    `${member.name} comes to rest`,
    async () => {
      const metrics = await member.metrics();
      for (const [name, highest] of AT_REST) {
        const value = metrics.get(name) ?? 0;
        assert.ok(value >= 0 && value <= highest, `${name} is ${value}`);
      }
      return [...AT_REST.keys()].filter((name) => !metrics.has(name));
    },
  );
}

/** Waits until all members have the same term and one of them leads. */
export function leadership(
  members: readonly Member[],
  verdict: Verdict,
): Promise<{ leader: Member; term: number }> {
  return verdict.eventually(
    'the honest client is served',
    'the members agree on a leader',
    async () => {
      const all = await Promise.all(members.map((member) => member.metrics()));
      const terms = all.map((metrics) => metrics.get('raftkv_raft_term') ?? NaN);
      const leader =
        members[all.findIndex((metrics) => metrics.get('etcd_server_is_leader') === 1)];
      const term = Math.max(...terms);
      assert.ok(leader, 'no member leads');
      assert.ok(Math.min(...terms) === term, `the terms are ${terms.join(', ')}`);
      return { leader, term };
    },
  );
}
