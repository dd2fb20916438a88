import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../until.js';
import type { Behaves } from '../coordinator.contract.js';
import { keysUnder } from './support.js';

/** Locks: contention, cancellation and loss. */
export function lockContract(behaves: Behaves): void {
  behaves('a lock has one owner at a time, with increasing tokens', async ({ join, raw, name }) => {
    const parties = await Promise.all(Array.from({ length: 4 }, () => join()));
    let inside = 0;
    const tokens: number[] = [];
    await Promise.all(
      parties.map(async (party) => {
        for (let round = 0; round < 2; round++) {
          await party.withLock(name, {}, async (lock) => {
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
  });

  behaves('withLock reports a lock that was lost during its work', async ({ join, raw, name }) => {
    const coordinator = await join();
    const lost = coordinator.withLock(name, {}, async (lock) => {
      await raw.del(lock.key);
      await until('the loss is noticed', () => lock.signal.aborted);
    });
    await assert.rejects(lost, { code: 'COORDINATION_LEASE_LOST', maybeApplied: true });
    await assert.rejects(
      coordinator.withLock(name, {}, () => Promise.reject(new Error('of the work'))),
      /of the work/,
    );
    assert.deepEqual(await keysUnder(raw, `${name}/`), []);
  });

  behaves('the lock of a crashed owner is free after its TTL', async ({ join, raw, name }) => {
    const { ID: id } = await raw.leaseGrant(1);
    await raw.put(`${name}/${id.toString(16)}`, '', { lease: id });
    const next = await (await join()).lock(name);
    assert.equal(next.signal.aborted, false);
  });

  behaves('a semaphore has as many owners as permits', async ({ join, name }) => {
    const parties = await Promise.all(Array.from({ length: 3 }, () => join()));
    let inside = 0;
    let most = 0;
    const rounds = parties.flatMap((party) => Array.from({ length: 2 }, () => party));
    await Promise.all(
      rounds.map(async (party) => {
        await using permit = await party.semaphore(name, 3).acquire();
        most = Math.max(most, ++inside);
        assert.ok(inside <= 3);
        await sleep(20);
        inside--;
        permit.throwIfLost();
      }),
    );
    assert.ok(most > 1);
    const semaphore = parties[0]?.semaphore(name, 1);
    await using permit = await semaphore?.acquire();
    assert.ok(permit);
    await assert.rejects(semaphore?.acquire({ waitMs: 50 }) ?? Promise.resolve(), {
      code: 'COORDINATION_LOCK_TIMEOUT',
    });
  });
}
