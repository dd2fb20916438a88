import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Coordinator } from '../../../src/coordination/index.js';
import { type Cases, Collected, keysUnder } from './support.js';

const CLOSED = { code: 'COORDINATION_CLOSED' };
const isClosed = (call: Promise<unknown>) => assert.rejects(call, CLOSED);

/** Every call of a closed coordinator fails at once. */
async function everythingIsClosed(coordinator: Coordinator): Promise<void> {
  const work = () => {};
  assert.throws(() => coordinator.job('k', () => null, work), CLOSED);
  assert.throws(() => coordinator.assign('k', [], work), CLOSED);
  assert.throws(() => coordinator.lead('k', work), CLOSED);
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
    coordinator.semaphore('k', 1).acquire(),
    coordinator.status(),
    coordinator.namespace('n').get('k'),
  ];
  await Promise.all(calls.map(isClosed));
}

/** close() in every state. */
export const CLOSING: Cases = {
  async 'a forced close() releases locks and leases, and ends waiting calls'(scene) {
    const { coordinator, other, own, raw, name, until } = scene;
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
    own.lead('office', ({ signal }) => once(signal, 'abort'));
    own.lead('kept', () => assert.fail('it is elected'));
    const waiting = [own.lock('kept')].map(isClosed);
    await until(
      'both campaign',
      async () =>
        (await keysUnder(raw, `${name}/`)).filter((key) => /^(office|kept)\//.test(key)).length ===
        4,
    );

    await Promise.all([coordinator.close(), coordinator.close({ force: true }), ...waiting]);
    for (const { ended } of watches) assert.equal(await ended, null);
    for (const { signal } of held) assert.equal(signal.aborted, true);
    const id = kept.lease.leaseId.toString(16);
    assert.deepEqual(await keysUnder(raw, `${name}/`), [`kept/${id}`, `kept@${id}`]);
    await everythingIsClosed(coordinator);
  },
};
