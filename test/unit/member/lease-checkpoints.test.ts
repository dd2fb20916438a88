import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Member } from '../../../src/member/member.js';
import type { MemberOptions } from '../../../src/member/options.js';
import { until } from '../../support/until.js';
import { restoredFrom, startLeader } from './support.js';

const HOUR_SECONDS = 3600;

/** A cluster of one member. Each restart is a change of the leader. */
async function startCluster(t: TestContext, options: Partial<MemberOptions> = {}) {
  const { home, ...first } = await startLeader(t, options);
  let started = first;
  const cluster = {
    get member() {
      return started.member;
    },
    get disk() {
      return started.disk;
    },
    /** Lets time pass at once, and waits until the leader has looked at its leases. */
    async jump(seconds: number): Promise<void> {
      const { clock } = started;
      clock.tick(1000 * seconds);
      const end = clock.now() + 150;
      await until('the next step of the lessor', () => clock.now() >= end);
    },
    async restart(): Promise<void> {
      await started.member.stop();
      started = await home.start(undefined, options);
      await cluster.lead();
    },
    /** Any lease request makes a new leader start the lease timers. */
    lead: () => secondsLeft(started.member, 1n),
  };
  await cluster.lead();
  return cluster;
}

async function secondsLeft(member: Member, id: bigint): Promise<number> {
  return (await member.leases.timeToLive(id, false)).ttlSeconds;
}

/** In whole hours, because time also passes while the test runs. */
async function hoursLeft(member: Member, id: bigint): Promise<number> {
  return Math.round((await secondsLeft(member, id)) / HOUR_SECONDS);
}

test('a lease of 24 hours ends although the cluster restarts every 10 hours', async (t) => {
  const cluster = await startCluster(t);
  const { id } = await cluster.member.leases.grant(24 * HOUR_SECONDS, 0n);
  for (const hours of [14, 4]) {
    await cluster.jump(10 * HOUR_SECONDS);
    await cluster.restart();
    assert.equal(await hoursLeft(cluster.member, id), hours);
  }
  await cluster.jump(4 * HOUR_SECONDS + 60);
  assert.equal(await secondsLeft(cluster.member, id), -1);
});

test('a backup contains the remaining time of leases, and a renewal clears it', async (t) => {
  const cluster = await startCluster(t);
  const { id } = await cluster.member.leases.grant(24 * HOUR_SECONDS, 0n);
  await cluster.jump(10 * HOUR_SECONDS);
  const { member } = await restoredFrom(t, cluster.member);
  // Before any member has published its version.
  assert.equal(await hoursLeft(member, id), 14);
  await member.leases.keepAlive(id);
  assert.equal(await hoursLeft(member, id), 24);
});

test('a checkpoint that is still being written does not undo a renewal', async (t) => {
  const cluster = await startCluster(t);
  const { id } = await cluster.member.leases.grant(24 * HOUR_SECONDS, 0n);
  cluster.disk.writes = 'wait';
  await cluster.jump(10 * HOUR_SECONDS);
  const renewed = cluster.member.leases.keepAlive(id);
  await cluster.jump(0);
  cluster.disk.writes = 'succeed';
  assert.equal((await renewed).ttlSeconds, 24 * HOUR_SECONDS);
  await cluster.restart();
  assert.equal(await hoursLeft(cluster.member, id), 24);
});

test('records more leases than one command holds', async (t) => {
  const cluster = await startCluster(t);
  const { member } = cluster;
  await Promise.all(Array.from({ length: 1001 }, () => member.leases.grant(HOUR_SECONDS, 0n)));
  const before = member.consensus.commitIndex;
  await cluster.jump(600);
  const leases = [...Member.inspect(member).applier.kv.leases.all()];
  await until('all checkpoints', () => leases.every((lease) => lease.remainingSeconds > 0));
  assert.equal(member.consensus.commitIndex, before + 2);
});

test('short leases, and leases that are renewed in time, cause no writes', async (t) => {
  const cluster = await startCluster(t);
  const { member } = cluster;
  const short = await member.leases.grant(60, 0n);
  const granted = member.consensus.commitIndex;
  await cluster.jump(45);
  assert.equal(member.consensus.commitIndex, granted);
  await member.leases.revoke(short.id);

  await cluster.jump(HOUR_SECONDS);
  const { id } = await member.leases.grant(600, 0n);
  const before = member.consensus.commitIndex;
  for (let renewals = 0; renewals < 2; renewals++) {
    await cluster.jump(200);
    await member.leases.keepAlive(id);
  }
  assert.equal(member.consensus.commitIndex, before);
});
