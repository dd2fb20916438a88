import assert from 'node:assert/strict';
import { type LeaderTerm, type Lock } from '../../../src/coordination/index.js';
import { every, leadOnce } from '../../unit/coordination/support.js';
import { type Cases, Collected, keysUnder } from './support.js';

/** Registrations, semaphores, elections, jobs, assignments and counters. */
export const RECIPES: Cases = {
  async 'a lock is renewed'({ coordinator, until, name }) {
    await using lock = await coordinator.lock(name);
    const { lease } = lock;
    const { deadline } = lease;
    await until('it is renewed or lost', () => lease.deadline > deadline || lock.signal.aborted);
    lock.throwIfLost();
  },

  async 'a lost registration is repeated'({ coordinator, raw, name, until }) {
    await using registration = await coordinator.register(name, 'v1', { ttlMs: 3_000 });
    const first = await coordinator.get(name);
    assert.equal(first?.value, 'v1');
    await registration.update('v2');
    assert.equal((await coordinator.get(name))?.value, 'v2');
    await raw.leaseRevoke(BigInt.asIntN(64, BigInt(`0x${first.lease ?? '0'}`)));
    await until('it is there again', async () => (await coordinator.get(name))?.value === 'v2');
    await raw.del(name);
    await until('it is there once more', async () => (await coordinator.get(name))?.value === 'v2');
    assert.equal(registration.signal.aborted, false);
    await registration.close();
    assert.equal(await coordinator.get(name), undefined);
    assert.equal(registration.signal.aborted, true);
  },

  async 'the latest registration of a key wins, and the signal of the older one fires'({
    coordinator,
    join,
    name,
    until,
  }) {
    const old = await join().register(name, 'old', { ttlMs: 5_000 });
    const young = await coordinator.register(name, 'young', { ttlMs: 5_000 });
    await until('the older one is over', () => old.signal.aborted);
    assert.equal((old.signal.reason as { code: string }).code, 'COORDINATION_CONFLICT');
    await assert.rejects(old.update('again'), { code: 'COORDINATION_CONFLICT' });
    await old.close();
    assert.equal((await coordinator.get(name))?.value, 'young');
    await young.close();
  },

  async 'a semaphore has as many owners as permits'({ join, raw, name, until }) {
    const semaphore = () => join().semaphore(name, 3);
    const owners: Lock[] = [];
    const acquiring = Array.from({ length: 6 }, async () => {
      owners.push(await semaphore().acquire());
    });
    await until('all have come', async () => (await keysUnder(raw, `${name}/`)).length === 6);
    for (let released = 0; released < 3; released++) {
      await until('all permits are taken', () => owners.length >= 3 + released);
      const oneMore = semaphore().acquire({ waitMs: 50 });
      await assert.rejects(oneMore, { code: 'COORDINATION_TIMEOUT' });
      assert.equal(owners.length, 3 + released);
      await owners[released]?.release();
    }
    await Promise.all(acquiring);
    for (const owner of owners.slice(3)) owner.throwIfLost();
  },

  async 'the next candidate leads when the leader resigns'({ coordinator, other, name }) {
    const seen = new Collected(other.leader(name));
    assert.equal(await seen.at(0), undefined);
    let next: Promise<void> | undefined;
    let late = (): Promise<unknown> => assert.fail('it has not led');
    const lead = async (term: LeaderTerm) => {
      const { token } = term;
      assert.deepEqual(await seen.at(1), { value: 'one', token });
      next = leadOnce(other, name, (later) =>
        assert.ok(term.signal.aborted && later.token > token),
      );
      await term.proclaim('one more');
      assert.deepEqual(await seen.at(2), { value: term.value, token });
      late = () => term.proclaim('too late');
    };
    await leadOnce(coordinator, name, lead, { value: 'one' });
    await next;
    await assert.rejects(late(), { code: 'COORDINATION_LEASE_LOST' });
  },

  async 'withLock reports a lock that was lost during its work'({ coordinator, raw, name, until }) {
    const lost = coordinator.withLock(name, async ({ key, signal }) => {
      await raw.del(key);
      await until('the loss is noticed', () => signal.aborted);
    });
    await assert.rejects(lost, { code: 'COORDINATION_LEASE_LOST', maybeApplied: true });
  },

  async 'once runs its work on one of several clients'({ join, name }) {
    let runs = 0;
    await Promise.all(
      [join(), join(), join(), join()].map((coordinator) => coordinator.once(name, () => runs++)),
    );
    assert.equal(runs, 1);
  },

  async 'a job and an assignment move to another replica'({ coordinator, other, name, until }) {
    // More than fit into one transaction.
    const items = Array.from({ length: 150 }, (_, index) => `tenant/${index}`);
    const [first, second] = [coordinator, other].map((party) => {
      const seen = { items: new Set<string>(), ticks: 0 };
      party.job(name, every(100), () => seen.ticks++);
      party.assign(name, items, ({ item, signal }) => {
        seen.items.add(item);
        signal.addEventListener('abort', () => seen.items.delete(item));
      });
      return seen;
    });
    await until('each has half', () => first?.items.size === 75 && second?.items.size === 75);
    await coordinator.close();
    second!.ticks = 0;
    await until('the other has all', () => second!.items.size === 150 && second!.ticks > 1);
  },

  async 'a counter returns each sum once'({ join, name }) {
    const [one, other] = [join({ defaultTimeoutMs: 30_000 }), join()];
    assert.equal(await one.counter(name).get(), 0);
    const adding = [one, one, one, other, other].map((party) => party.counter(name).add());
    assert.deepEqual((await Promise.all(adding)).sort(), [1, 2, 3, 4, 5]);
    assert.equal(await other.counter(name).add(-7), -2);
    assert.equal((await one.get(name))?.value, '-2');
    await one.put(name, '1.5');
    await assert.rejects(one.counter(name).add(), { code: 'COORDINATION_BAD_VALUE' });
  },
};
