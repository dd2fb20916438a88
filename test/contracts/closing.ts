import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Coordinator } from '../../src/coordination/index.js';
import { type Cases, Collected, keysUnder } from './support.js';

const CLOSED = { code: 'COORDINATION_CLOSED' };
const isClosed = (call: Promise<unknown>) => assert.rejects(call, CLOSED);

/** Every call of a closed coordinator fails at once. */
async function everythingIsClosed(coordinator: Coordinator): Promise<void> {
  const work = () => {};
  assert.throws(() => coordinator.job('k', () => null, work), CLOSED);
  assert.throws(() => coordinator.assign('k', [], work), CLOSED);
  const calls = [
    coordinator.get('k'),
    coordinator.put('k', 'v'),
    coordinator.delete('k'),
    coordinator.update('k', () => 'v'),
    coordinator.txn({}),
    coordinator.mirror('k'),
    coordinator.lease(1_000),
    coordinator.register('k', 'v'),
    coordinator.list('k'),
    coordinator.counter('k').add(),
    coordinator.once('k', work),
    coordinator.holder('k'),
    coordinator.tryLock('k'),
    coordinator.lock('k'),
    coordinator.withLock('k', work),
    coordinator.lead('k', work),
    coordinator.semaphore('k', 1).acquire(),
    coordinator.queue('k').take(),
    coordinator.barrier('k').wait(),
    coordinator.status(),
    coordinator.namespace('n').get('k'),
  ];
  await Promise.all(calls.map(isClosed));
}

/** close() in every state. */
export const CLOSING: Cases = {
  async 'close() releases locks and leases, and ends waiting calls'(scene) {
    const { coordinator, other, own, raw, name, until } = scene;
    await other.barrier(`${name}-barrier`).hold();
    const kept = await other.lock(`${name}/kept`);

    const lease = await own.lease(60_000);
    await own.put('leased', 'x', { lease });
    const held = [
      lease,
      await own.lock('lock'),
      await own.register('registered', 'x'),
      await own.mirror(''),
    ];
    const watches = [new Collected(own.watch('')), new Collected(own.leader('office'))];
    for (const watch of watches) await watch.at(0);
    const campaigns = [1, 2].map(() =>
      own.lead('office', async ({ signal }) => void (await once(signal, 'abort'))),
    );
    const waiting = [
      own.lock('kept'),
      own.queue('queue').take(),
      coordinator.barrier(`${name}-barrier`).wait(),
    ].map(isClosed);
    await until(
      'both campaign',
      async () => (await keysUnder(raw, `${name}/office/`)).length === 2,
    );

    await Promise.all([coordinator.close(), coordinator.close(), ...waiting, ...campaigns]);
    for (const { ended } of watches) assert.equal(await ended, null);
    for (const { signal } of held) assert.equal(signal.aborted, true);
    const id = kept.lease.leaseId.toString(16);
    assert.deepEqual(await keysUnder(raw, `${name}/`), [`kept/${id}`, `kept@${id}`]);
    await everythingIsClosed(coordinator);
  },
};
