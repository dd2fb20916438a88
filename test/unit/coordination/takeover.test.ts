import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { JobRun } from '../../../src/client.js';
import { MINUTE_MS, replicas } from './job-replicas.js';
import { watched, world } from './support.js';

/* One process loses its lease, and another one takes over. */

test('a lock on a reused lease is lost at the same time as the first lock would be', async () => {
  const ttlMs = 100_000;
  const { clock, join } = await world();
  const { coordinator, channel } = join();
  const grantedAt = clock.now();
  await coordinator.withLock('earlier', () => undefined, { ttlMs });
  await clock.run(0.03 * ttlMs);
  const lock = await coordinator.lock('l', { ttlMs });
  const leaseRequests = channel.requests.filter((method) => method.startsWith('Lease'));
  assert.deepEqual(leaseRequests, ['LeaseGrant'], 'the lease is reused without a renewal');
  channel.fate = () => 'stuck';
  const next = watched(join().coordinator.lock('l', { ttlMs }));

  // The owner has the last tenth of the TTL to stop its work.
  await clock.run(grantedAt + 0.9 * ttlMs - 1 - clock.now());
  assert.equal(lock.signal.aborted, false);
  await clock.run(2);
  assert.deepEqual([lock.signal.aborted, next.isPending], [true, true]);
  await clock.run(0.11 * ttlMs);
  assert.ok(next.value);
});

/** The first attempt of a tick has lost its lease, and works until the test calls `end`. */
async function lostAttempt() {
  const here = await replicas({ backoffMs: 1_000 });
  let end!: (error?: Error) => void;
  const work = new Promise<void>((resolve, reject) => {
    end = (error) => (error ? reject(error) : resolve());
  });
  here.start(() => work);
  await here.clock.run(MINUTE_MS);
  for (const { id } of [...here.cluster.leases.all()]) await here.cluster.client.leaseRevoke(id);
  return { ...here, end };
}

test('a tick does not run again if it succeeds while another replica prepares a retry', async () => {
  const { clock, begun, done, start, end } = await lostAttempt();
  const { channel } = start();
  // This replica has read that the tick is pending, and waits for the lease of its attempt.
  channel.fate = (method) => (method === 'LeaseGrant' ? 'noLeader' : 'done');
  await clock.run(1_100);
  assert.ok(channel.requests.includes('LeaseGrant'));
  end();
  await clock.run(100);
  channel.fate = () => 'done';
  await clock.run(MINUTE_MS / 2);
  assert.deepEqual([begun, done], [[1], [1]]);
});

for (const error of [undefined, new Error('late')]) {
  test(`a lost attempt that ${error ? 'fails' : 'succeeds'} leaves the next one its claim`, async () => {
    const { clock, start, takes, end } = await lostAttempt();
    let next: JobRun | undefined;
    const { job } = start((run) => takes(MINUTE_MS)((next ??= run)));
    await clock.run(2_000);
    assert.equal(next?.attempt, 2);
    end(error);
    await clock.run(5_000);
    assert.equal(next.signal.aborted, false);
    assert.notEqual((await job.status()).lastFailure?.error, 'late');
  });
}
