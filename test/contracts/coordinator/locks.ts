import assert from 'node:assert/strict';
import type { Lock } from '../../../src/coordination/index.js';
import type { Behaves } from '../coordinator.contract.js';
import { keysUnder } from './support.js';

/** Locks: contention, cancellation and loss. */
export function lockContract(behaves: Behaves): void {
  behaves(
    'a lock has one owner at a time, with increasing tokens',
    async ({ join, raw, name, sleep }) => {
      const parties = await Promise.all(Array.from({ length: 4 }, () => join()));
      let inside = 0;
      const tokens: number[] = [];
      await Promise.all(
        parties.map(async (party) => {
          for (let round = 0; round < 2; round++) {
            await party.withLock(name, async (lock) => {
              assert.equal(++inside, 1);
              tokens.push(lock.token);
              await sleep(2);
              inside--;
            });
          }
        }),
      );
      assert.equal(tokens.length, 8);
      assert.deepEqual(
        tokens,
        tokens.toSorted((a, b) => a - b),
      );
      assert.equal(new Set(tokens).size, 8);
      assert.deepEqual(await keysUnder(raw, `${name}/`), []);
    },
  );

  behaves(
    'withLock reports a lock that was lost during its work',
    async ({ join, raw, name, until }) => {
      const coordinator = await join();
      const lost = coordinator.withLock(name, async (lock) => {
        await raw.del(lock.key);
        await until('the loss is noticed', () => lock.signal.aborted);
      });
      await assert.rejects(lost, { code: 'COORDINATION_LEASE_LOST', maybeApplied: true });
      await assert.rejects(
        coordinator.withLock(name, () => Promise.reject(new Error('of the work'))),
        /of the work/,
      );
      assert.deepEqual(await keysUnder(raw, `${name}/`), []);
    },
  );

  behaves('the lock of a crashed owner is free after its TTL', async ({ join, raw, name }) => {
    const { ID: id } = await raw.leaseGrant(1);
    await raw.put(`${name}/${id.toString(16)}`, '', { lease: id });
    const next = await (await join()).lock(name);
    assert.equal(next.signal.aborted, false);
  });

  behaves(
    'tryLock returns null while another client owns the lock',
    async ({ join, raw, name }) => {
      const [one, other] = [await join(), await join()];
      const lock = await one.tryLock(name);
      assert.ok(lock !== null);
      assert.equal(await other.tryLock(name), null);
      assert.equal((await keysUnder(raw, `${name}/`)).length, 1);
      await lock.release();
      assert.notEqual(await other.tryLock(name), null);
    },
  );

  behaves('a semaphore has as many owners as permits', async ({ join, raw, name, until }) => {
    const semaphore = async () => (await join()).semaphore(name, 3);
    const owners: Lock[] = [];
    const acquiring = Array.from({ length: 6 }, async () => {
      owners.push(await (await semaphore()).acquire());
    });
    await until('all have come', async () => (await keysUnder(raw, `${name}/`)).length === 6);
    for (let released = 0; released < 3; released++) {
      await until('all permits are taken', () => owners.length >= 3 + released);
      const oneMore = (await semaphore()).acquire({ waitMs: 50 });
      await assert.rejects(oneMore, { code: 'COORDINATION_LOCK_TIMEOUT' });
      assert.equal(owners.length, 3 + released);
      await owners[released]?.release();
    }
    await Promise.all(acquiring);
    for (const owner of owners.slice(3)) owner.throwIfLost();
  });
}
