import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Coordinator } from '../../src/client.js';
import { onAbort } from '../../src/lib/on-abort.js';
import { settle } from '../manual-clock.js';
import { codeOf, watched, world } from './support.js';

/* Closing a coordinator never lets two clients work at once. */

type Work = (held: { readonly signal: AbortSignal }) => Promise<void>;

const aborted = (signal: AbortSignal) => new Promise<void>((resolve) => onAbort(signal, resolve));

const ways: Record<string, (coordinator: Coordinator, work: Work) => Promise<unknown>> = {
  withLock: (coordinator, work) => coordinator.withLock('job', work),
  lead: (coordinator, work) => coordinator.lead('job', work),
  async lock(coordinator, work) {
    await using lock = await coordinator.lock('job');
    await work(lock);
  },
};

for (const [name, exclusively] of Object.entries(ways)) {
  test(`close() aborts the work of ${name}, and hands the lock over when the work has ended`, async () => {
    const { clock, cluster, join } = await world();
    // Longer than the TTL, so the lease must be renewed meanwhile.
    const { coordinator } = join({ closeGraceMs: 60_000 });
    const working = watched(
      exclusively(coordinator, async ({ signal }) => {
        await aborted(signal);
        await clock.sleep(20_000);
        await coordinator.put('progress', codeOf(signal.reason));
      }),
    );
    await settle();
    const next = watched(join().coordinator.lock('job'));
    const closing = watched(coordinator.close());
    await clock.run(19_999);
    assert.deepEqual([next.isPending, closing.isPending], [true, true]);
    await clock.run(2);
    assert.deepEqual([next.isPending, closing.isPending, working.isPending], [false, false, false]);
    assert.equal(working.error, undefined);
    assert.equal(await cluster.valueOf('progress'), 'COORDINATION_CLOSED');
  });
}

test('close() releases a lock after the grace period, with a warning that names it', async () => {
  const { clock, join, log } = await world();
  const { coordinator } = join();
  await coordinator.lock('job');
  const next = watched(join().coordinator.lock('job'));
  const closing = watched(coordinator.close());
  await clock.run(4_999);
  assert.equal(next.isPending, true);
  await assert.rejects(coordinator.lock('another'), { code: 'COORDINATION_CLOSED' });
  await clock.run(2);
  assert.deepEqual([next.isPending, closing.isPending], [false, false]);
  const [line] = log.with('work is still running after closeGraceMs and will lose its locks');
  assert.deepEqual([line?.['holds'], line?.['closeGraceMs']], [['job'], 5_000]);
  await assert.rejects(coordinator.get('k'), { code: 'COORDINATION_CLOSED' });
});

test('close() does not wait for a lock that is lost, or when its client is closed', async () => {
  const { clock, cluster, join } = await world();
  const [one, other] = [join(), join()];
  const lost = await one.coordinator.lock('a');
  await other.coordinator.lock('b');
  const closing = [one.coordinator.close(), other.coordinator.close()];
  await clock.run(100);
  await cluster.client.del(lost.key);
  other.client.close();
  await Promise.all(closing);
});

const endings: Record<string, (signal: AbortSignal) => Promise<void>> = {
  returns: aborted,
  'throws the reason': (signal) => aborted(signal).then(() => signal.throwIfAborted()),
  'throws an AbortError': (signal) => sleep(3_600_000, undefined, { signal }),
};

for (const [ending, work] of Object.entries(endings)) {
  test(`lead() resolves on its signal and on close() if the work ${ending}`, async () => {
    const { cluster, join } = await world();
    const { coordinator } = join();
    const stop = new AbortController();
    const campaign = (name: string, signal?: AbortSignal) =>
      [1, 2].map(() => coordinator.lead(name, (term) => work(term.signal), { signal }));
    const [stopped, closed] = [campaign('a', stop.signal), campaign('b')];
    await settle();
    stop.abort();
    await Promise.all([...stopped, ...campaign('c', stop.signal)]);
    await Promise.all([...closed, coordinator.close()]);
    assert.deepEqual(await cluster.keys(), []);
  });
}

test('lead() reports an error with which its work fails to stop', async () => {
  const { coordinator } = (await world()).join();
  const failure = new Error('the checkpoint was not written');
  const leading = watched(
    coordinator.lead('e', ({ signal }) => aborted(signal).then(() => Promise.reject(failure))),
  );
  await settle();
  await coordinator.close();
  await settle();
  assert.equal(leading.error, failure);
});
