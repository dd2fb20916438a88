import assert from 'node:assert/strict';
import type { Coordinator } from '../../../src/coordination/index.js';
import type { Behaves } from '../coordinator.contract.js';
import { Collected, keysUnder, later } from './support.js';

async function isClosed(call: Promise<unknown>): Promise<void> {
  await assert.rejects(call, { code: 'COORDINATION_CLOSED' });
}

/** Every call of a closed coordinator fails at once. */
async function everythingIsClosed(coordinator: Coordinator): Promise<void> {
  await Promise.all([
    isClosed(coordinator.get('k')),
    isClosed(coordinator.put('k', 'v')),
    isClosed(coordinator.delete('k')),
    isClosed(coordinator.update('k', () => 'v')),
    isClosed(coordinator.txn({})),
    isClosed(coordinator.mirror('k')),
    isClosed(coordinator.lease(1_000)),
    isClosed(coordinator.register('k', 'v', { ttlMs: 1_000 })),
    isClosed(coordinator.list('k')),
    isClosed(coordinator.counter('k').add()),
    isClosed(coordinator.once('k', () => 0)),
    isClosed(coordinator.holder('k')),
    isClosed(
      Promise.resolve().then(() =>
        coordinator.job(
          'k',
          () => null,
          () => 0,
        ),
      ),
    ),
    isClosed(Promise.resolve().then(() => coordinator.assign('k', [], () => 0))),
    isClosed(coordinator.tryLock('k')),
    isClosed(coordinator.lock('k')),
    isClosed(coordinator.withLock('k', () => Promise.resolve())),
    isClosed(coordinator.lead('k', () => Promise.resolve())),
    isClosed(coordinator.semaphore('k', 1).acquire()),
    isClosed(coordinator.queue('k').take()),
    isClosed(coordinator.barrier('k').wait()),
    isClosed(coordinator.status()),
    isClosed(coordinator.namespace('n').get('k')),
  ]);
}

/** close() in every state. */
export function closingContract(behaves: Behaves): void {
  behaves('an unused coordinator can be closed twice', async ({ join }) => {
    const coordinator = await join();
    await Promise.all([coordinator.close(), coordinator.close()]);
    await coordinator.close();
    await everythingIsClosed(coordinator);
  });

  behaves(
    'close() hands a lock on only after its work has ended',
    async ({ join, name, sleep }) => {
      const [closing, other] = [await join({ closeGraceMs: 60_000 }), await join()];
      const begun = later();
      const working = closing.withLock(name, async ({ signal }) => {
        begun.resolve();
        await new Promise((resolve) => signal.addEventListener('abort', resolve));
        await sleep(100);
        await closing.put(`${name}-progress`, 'saved');
      });
      await begun.promise;
      const next = other.withLock(name, () => other.get(`${name}-progress`));
      await Promise.all([closing.close(), working]);
      assert.equal((await next)?.value, 'saved');
    },
  );

  behaves(
    'close() releases locks and leases, and ends waiting calls',
    async ({ join, raw, name, until }) => {
      const holder = await join();
      await holder.barrier(`${name}-barrier`).hold();
      await using kept = await holder.lock(`${name}/kept`);
      assert.equal(kept.signal.aborted, false);

      const coordinator = (await join()).namespace(`${name}/`);
      const whole = await join();
      const lock = await whole.lock(`${name}/lock`);
      const lease = await whole.lease(60_000);
      await whole.put(`${name}/leased`, 'x', { lease });
      const registration = await whole.register(`${name}/registered`, 'x', { ttlMs: 60_000 });
      const map = await whole.mirror(name);
      const watch = new Collected(whole.watch(name));
      const leader = new Collected(whole.leader(`${name}/office`));
      await Promise.all([watch.at(0), leader.at(0)]);
      let termReason: unknown;
      const leading = whole.lead(`${name}/office`, async ({ signal }) => {
        await new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()));
        termReason = signal.reason;
      });
      await until('it leads', () => leader.items.length === 2);
      const campaigning = whole.lead(`${name}/office`, () => Promise.resolve());
      const waiting = [
        whole.lock(`${name}/kept`),
        whole.queue(`${name}/queue`).take(),
        whole.barrier(`${name}-barrier`).wait(),
      ].map(isClosed);
      await until(
        'all have come',
        async () => (await keysUnder(raw, `${name}/office/`)).length === 2,
      );

      await whole.close();
      await Promise.all([...waiting, leading, campaigning]);
      assert.equal(await watch.ended, null);
      assert.equal(await leader.ended, null);
      for (const { signal } of [lock, lease, registration, map]) assert.equal(signal.aborted, true);
      assert.equal((termReason as { code: string }).code, 'COORDINATION_CLOSED');
      const left = await keysUnder(raw, `${name}/`);
      const id = kept.lease.leaseId.toString(16);
      assert.deepEqual(left, [`kept/${id}`, `kept@${id}`]);
      await everythingIsClosed(whole);
      assert.equal(await coordinator.get('other'), undefined);
    },
  );
}
