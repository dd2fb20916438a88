import assert from 'node:assert/strict';
import type { Behaves } from '../coordinator.contract.js';

/** Registrations. */
export function leaseContract(behaves: Behaves): void {
  behaves('a lost registration is repeated', async ({ join, raw, name, until }) => {
    const coordinator = await join();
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
  });

  behaves(
    'the latest registration of a key wins, and the signal of the older one fires',
    async ({ join, name, until }) => {
      const old = await (await join()).register(name, 'old', { ttlMs: 5_000 });
      const coordinator = await join();
      const young = await coordinator.register(name, 'young', { ttlMs: 5_000 });
      await until('the older one is over', () => old.signal.aborted);
      assert.equal((old.signal.reason as { code: string }).code, 'COORDINATION_CONFLICT');
      await assert.rejects(old.update('again'), { code: 'COORDINATION_CONFLICT' });
      await old.close();
      assert.equal((await coordinator.get(name))?.value, 'young');
      await young.close();
    },
  );
}
