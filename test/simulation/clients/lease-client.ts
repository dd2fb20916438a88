import { KvError } from '../../../src/kv/errors.js';
import type { Member } from '../../../src/member/member.js';
import type { TestRandom } from '../../support/random.js';
import type { Simulation } from '../simulation.js';
import { assertInvariant } from '../violation.js';

/**
 * Grants leases, attaches keys to them, renews them for a while, and then revokes them or lets them
 * expire.
 */
export async function runLeaseClient(sim: Simulation, random: TestRandom): Promise<void> {
  const thinkMs = random.logUniform(10, 1_000);
  while (sim.phase !== 'ending') {
    await useLease(sim, random, BigInt(1 + random.below(2 ** 47)));
    await sim.sleep(random.exponential(thinkMs));
  }
}

async function useLease(sim: Simulation, random: TestRandom, id: bigint): Promise<void> {
  const { oracle, scheduler, cluster } = sim;
  const ask = <T>(call: (member: Member) => Promise<T>) =>
    sim.ask(random.pick(cluster.hosts), 3_000, call);
  const assertGone = (): void =>
    assertInvariant(
      !oracle.model.leases.has(id),
      'leases',
      `a member denies lease ${id}, which exists`,
    );
  const renew = async (member: Member): Promise<void> => {
    const receivedMs = scheduler.nowMs;
    const { ttlSeconds } = await member.leases.keepAlive(id);
    sim.count('answered: renewal');
    if (ttlSeconds > 0) oracle.onRenewed(id, receivedMs);
    else assertGone();
  };
  const query = async (member: Member): Promise<void> => {
    const { ttlSeconds, grantedTtlSeconds } = await member.leases.timeToLive(id, true);
    if (ttlSeconds === -1) assertGone();
    // A new leader extends leases by an election timeout.
    assertInvariant(
      ttlSeconds <= grantedTtlSeconds + 1,
      'leases',
      `lease ${id} has ${ttlSeconds} s left`,
    );
  };
  const attach = (member: Member) => oracle.put(member, { key: `l${random.below(6)}`, lease: id });
  const revoke = async (member: Member): Promise<void> => {
    await member.leases.revoke(id).catch((error: unknown) => {
      if (!(error instanceof KvError)) throw error;
    });
    assertGone();
  };

  const granted = await ask((member) => member.leases.grant(random.between(1, 3), id));
  if (granted === null) return;
  // A part of the TTL. After long pauses, renewals find checkpoints.
  const maxPause = random.pick([0.3, 0.3, 0.8]);
  for (let steps = random.below(16); steps > 0 && sim.phase !== 'ending'; steps--) {
    await ask<unknown>(random.pick([renew, renew, renew, attach, attach, query]));
    await sim.sleep(random.real(0, maxPause * 1000 * granted.ttlSeconds));
  }
  if (random.chance(0.4)) await ask(revoke);
}
