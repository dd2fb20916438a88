import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Coordinator, Lock } from '../../../src/client.js';
import { onAbort } from '../../../src/lib/on-abort.js';
import { settle } from '../../support/manual-clock.js';
import { codeOf, never, watched, world } from './support.js';

/* Closing a coordinator never lets two clients work at once. */

type Work = (held: { readonly signal: AbortSignal }) => Promise<void>;

const aborted = (signal: AbortSignal) => new Promise<void>((resolve) => onAbort(signal, resolve));

const ways: Record<string, (coordinator: Coordinator, work: Work) => Promise<unknown>> = {
  withLock: (coordinator, work) => coordinator.withLock('job', work),
  withPermit: (coordinator, work) => coordinator.semaphore('job', 1).withPermit(work),
  withRead: (coordinator, work) => coordinator.readWriteLock('job').withRead(work),
  withWrite: (coordinator, work) => coordinator.readWriteLock('job').withWrite(work),
  lead: async (coordinator, work) => coordinator.lead('job', work),
  'a lock inside other work': async (coordinator, work) =>
    coordinator.lead('other', async () => {
      await using lock = await coordinator.lock('job');
      await work(lock);
    }),
};

for (const [name, exclusively] of Object.entries(ways)) {
  test(`close() aborts the work of ${name}, and hands the lock over when the work has ended`, async () => {
    const { clock, cluster, join } = await world();
    // The work takes longer than the TTL, so the lease must be renewed meanwhile.
    const { coordinator } = join();
    const working = watched(
      exclusively(coordinator, async ({ signal }) => {
        await aborted(signal);
        await clock.sleep(20_000);
        await coordinator.put('progress', codeOf(signal.reason));
      }),
    );
    await settle();
    const other = join().coordinator;
    const next = watched(
      /Read|Write/.test(name) ? other.readWriteLock('job').write() : other.lock('job'),
    );
    const closing = watched(coordinator.close());
    await clock.run(name.startsWith('with') ? 24_999 : 19_999);
    assert.deepEqual([next.isPending, closing.isPending], [true, true]);
    await clock.run(2);
    assert.deepEqual([next.isPending, closing.isPending, working.isPending], [false, false, false]);
    assert.equal(working.error, undefined);
    assert.equal(await cluster.valueOf('progress'), 'COORDINATION_CLOSED');
  });
}

for (const recipe of ['withLock', 'once'] as const) {
  test(`close() lets the work of ${recipe} finish before its signal fires`, async () => {
    const { clock, join } = await world();
    const { coordinator } = join();
    const work: Work = ({ signal }) => clock.sleep(1_000).then(() => signal.throwIfAborted());
    const working = watched<unknown>(coordinator[recipe]('job', work));
    await settle();
    const closing = watched(coordinator.close());
    await clock.run(1_001);
    assert.deepEqual([working.error, closing.isPending], [undefined, false]);
  });
}

test('close() keeps an item until its work has ended', async () => {
  const { clock, join } = await world();
  const { coordinator } = join();
  coordinator.assign('a', ['x'], () => clock.sleep(30_000));
  await clock.run(1_000);
  void coordinator.close();
  const next = join().coordinator.assign('a', ['x'], () => 0);
  await clock.run(28_000);
  assert.deepEqual(next.owned, []);
  await clock.run(2_000);
  assert.deepEqual(next.owned, ['x']);
});

const plainLocks: Record<string, (coordinator: Coordinator) => Promise<Lock | null>> = {
  lock: (coordinator) => coordinator.lock('job'),
  tryLock: (coordinator) => coordinator.tryLock('job'),
  semaphore: (coordinator) => coordinator.semaphore('job', 2).acquire(),
  readWriteLock: (coordinator) => coordinator.readWriteLock('job').read(),
};

for (const [name, acquire] of Object.entries(plainLocks)) {
  test(`close() gives a forgotten ${name} its signal and the grace time, and then releases it`, async () => {
    const { clock, cluster, join, log } = await world();
    const { coordinator } = join();
    const lock = (await acquire(coordinator))!;
    const closing = watched(coordinator.close());
    assert.equal(codeOf(lock.signal.reason), 'COORDINATION_CLOSED');
    await clock.run(4_999);
    assert.deepEqual([closing.isPending, cluster.leases.size], [true, 1]);
    await clock.run(2);
    assert.deepEqual([closing.isPending, await cluster.keys(), clock.sleepers], [false, [], 0]);
    const [line] = log.with('close() releases locks that were still held after closeGraceMs');
    assert.deepEqual(line?.['holds'], ['job']);
    assert.throws(() => lock.throwIfLost(), { code: 'COORDINATION_LEASE_LOST' });
  });

  test(`the signal of ${name} tells a release from a loss`, async () => {
    const lock = (await acquire((await world()).join().coordinator))!;
    await lock.release();
    const codes = [lock, lock.lease].map(({ signal }) => codeOf(signal.reason));
    assert.deepEqual(codes, Array(2).fill('COORDINATION_CLOSED'));
  });
}

test('close() waits for work and names it in the log, until it is forced', async () => {
  const { clock, join, log } = await world();
  const { coordinator } = join();
  coordinator.lead('job', never);
  await settle();
  const next = watched(join().coordinator.lock('job'));
  const closing = watched(coordinator.close());
  await clock.run(60_000);
  assert.deepEqual([next.isPending, closing.isPending], [true, true]);
  await assert.rejects(coordinator.lock('another'), { code: 'COORDINATION_CLOSED' });
  const lines = log.with('close() is waiting for work to end or locks to be released');
  assert.deepEqual([lines.length, lines[0]?.['holds']], [6, ['job']]);
  await coordinator.close({ force: true });
  await settle();
  assert.deepEqual([next.isPending, closing.isPending], [false, false]);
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
  test(`a candidate closes without an error if its work ${ending}`, async () => {
    const { cluster, join, log } = await world();
    const candidates = [1, 2].map(() => join().coordinator.lead('e', (term) => work(term.signal)));
    await settle();
    await Promise.all(candidates.map((candidate) => candidate.close()));
    assert.deepEqual([await cluster.keys(), log.lines], [[], []]);
  });
}

test('lead() reports an error with which its work fails to stop', async () => {
  const { join, log } = await world();
  const { coordinator } = join();
  const failure = new Error('the checkpoint was not written');
  coordinator.lead('e', ({ signal }) => aborted(signal).then(() => Promise.reject(failure)));
  await settle();
  await coordinator.close();
  assert.equal(log.lines[0]?.err, failure);
});

test('close() ends although the application keeps taking locks that overlap', async () => {
  const { clock, join } = await world();
  const { coordinator } = join();
  const loops = [700, 1_100].map(async (ms) => {
    for (;;) await coordinator.withLock(`l${ms}`, () => clock.sleep(ms));
  });
  const ends = loops.map(watched);
  await settle();
  const closing = watched(coordinator.close());
  await clock.run(3_000);
  assert.equal(closing.isPending, false);
  for (const { error } of ends) assert.equal(codeOf(error), 'COORDINATION_CLOSED');
});

test('disposing of a mirror closes it', async () => {
  const mirror = await (await world()).join().coordinator.mirror('flags/');
  await mirror[Symbol.asyncDispose]();
  assert.equal(mirror.signal.aborted, true);
});
