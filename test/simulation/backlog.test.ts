// The log is so far ahead of the commit index that proposals time out before they are applied.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MemberError } from '../../src/member/errors.js';
import { defaultRaftOptions } from '../../src/raft/options.js';
import { calm, type Profile } from './profile.js';
import { Simulation } from './simulation.js';

const LEASES = 40;

const BOTTLENECKS: Record<string, { profile: Partial<Profile>; puts: number; bytes: number }> = {
  'one entry per round trip': {
    profile: {
      raft: { ...defaultRaftOptions, maxAppendBytes: 1, maxInflightAppends: 1 },
      network: { ...calm.network, meanDelayMs: 40 },
    },
    puts: 400,
    bytes: 1,
  },
  'default limits and a slow link': {
    profile: { raft: defaultRaftOptions, network: { ...calm.network, bytesPerMs: 20 } },
    puts: 400,
    bytes: 2_000,
  },
};

async function start(profile: Partial<Profile>, puts: number, bytes: number) {
  const sim = Simulation.scripted({ seed: 1, profile });
  const leader = await sim.electAny();
  await sim.pass(3_000);
  const member = sim.member(leader);
  const grants = Array.from({ length: LEASES }, () => member.leases.grant(8, 0n));
  await sim.finish('the grants', Promise.all(grants));
  const { lastIndex } = member.consensus.log;
  const outcomes: Promise<unknown>[] = [];
  for (let count = 0; count < puts; count++) {
    outcomes.push(sim.propose(leader, 'key', 'x'.repeat(bytes)));
    await sim.pass(10);
  }
  const ended = () => sim.members.every((host) => sim.member(host).kv().leases.size === 0);
  return { sim, leader, member, lastIndex, outcomes, ended };
}

for (const [name, { profile, puts, bytes }] of Object.entries(BOTTLENECKS)) {
  test(`a leader adds the expiry of a lease to a backlog only once: ${name}`, async () => {
    const { sim, leader, member, lastIndex, outcomes, ended } = await start(profile, puts, bytes);
    await sim.until('the end of all leases', ended, 120_000);
    await sim.settle();
    await assert.rejects(outcomes.at(-1)!, { code: 'MEMBER_TIMEOUT' });
    assert.equal(member.consensus.log.lastIndex - lastIndex - puts, LEASES);
    await sim.put(leader, 'key', 'served');
  });
}

test('leases expire if the leader changes while their expiries are in the backlog', async () => {
  const { profile, puts, bytes } = BOTTLENECKS['one entry per round trip']!;
  const { sim, leader, member, ended } = await start(profile, puts, bytes);
  await sim.pass(12_000);
  assert.equal(member.kv().leases.size, LEASES);
  sim.isolate(leader);
  const successor = sim.member(await sim.electAny({ except: leader }));
  sim.heal();
  await sim.pass(2_000);
  await sim.finish('the transfer', successor.membership.transferLeadership(leader.id));
  await sim.until('the end of all leases', ended, 30_000);
});

test('a backlog ends although clients keep writing as fast as the cluster commits', async () => {
  const { profile, puts, bytes } = BOTTLENECKS['default limits and a slow link']!;
  const { sim, leader, member } = await start(profile, puts, bytes);
  const outcomes: string[] = [];
  for (let count = 0; count < 600; count++) {
    sim.propose(leader, 'key', 'x'.repeat(bytes)).then(
      () => outcomes.push('served'),
      ({ code }: MemberError) => outcomes.push(code),
    );
    await sim.pass(110);
    if (count !== 100) continue;
    // A lock can still be released.
    const { lastIndex } = member.consensus.log;
    member.leases.revoke(1n).catch(() => undefined);
    await sim.pass(10);
    assert.equal(member.consensus.log.lastIndex, lastIndex + 1);
  }
  assert.deepEqual(new Set(outcomes.slice(-50)), new Set(['served']));
  assert.ok(outcomes.includes('MEMBER_TOO_MANY_REQUESTS'));
});
