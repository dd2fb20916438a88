/* Silent streams and connections, with real sockets and real time. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client.js';
import { createCoordinator } from '../../../src/etcd.js';
import { until } from '../../support/until.js';
import { Cluster } from '../../system/cluster/harness.js';
import { watched } from './support.js';
import { Stage } from './troubles/stage.js';

void describe('liveness', { concurrency: true }, () => {
  test('all that waits continues if a member hangs behind a proxy that answers pings', async () => {
    await using stage = await Stage.open(true);
    const { coordinator, store, gateway, ttlMs } = stage;
    await using other = createCoordinator({ client: store.client });
    const locks = [await other.lock('election', { ttlMs }), await other.lock('lock', { ttlMs })];
    const candidate = coordinator.lead('election', () => undefined, { ttlMs });
    const lock = watched(coordinator.lock('lock', { ttlMs }));
    await until('both wait', async () => (await store.keys()).length === 8);
    const map = await coordinator.mirror('key');
    const events = coordinator.watch('key')[Symbol.asyncIterator]();
    await events.next();
    const event = watched(events.next());
    await stage.pass(0);

    gateway!.silenceStreams();
    for (const held of locks) await held.release();
    await other.put('key', 'new');
    await until('the candidate leads', () => candidate.isLeader);
    await until('the others know', () => Boolean(lock.value && event.value && map.has('key')));
  });

  test('an event of 1.3 MB arrives at 35 kB/s, and is sent only once', async () => {
    await using stage = await Stage.open(true);
    const watcher = stage.client.watch('key', { reportsCreation: true });
    const responses = watcher[Symbol.asyncIterator]();
    await responses.next();
    stage.gateway!.bytesPerSecond = 35_000;
    await stage.store.client.put('key', Buffer.alloc(1_300_000));
    const next = await responses.next();
    assert.equal(!next.done && next.value.events.length, 1);
  });

  test('an idle job reads nothing, even if the server ignores progress requests', async () => {
    await using stage = await Stage.open(true);
    stage.coordinator.job(
      'name',
      () => null,
      () => undefined,
    );
    await until('the job waits', () => stage.channel.methods.includes('Watch'));
    // A watch at a future revision makes the server ignore them.
    await stage.client.watch('key', { startRevision: 1_000_000 }).created;
    const { length } = stage.channel.methods;
    await sleep(45_000);
    assert.deepEqual(stage.channel.methods.slice(length), []);
  });

  test('pings end a write without a timeout if its member is frozen', async (t) => {
    const cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    t.after(() => cluster.destroy());
    await using coordinator = await connect({ endpoints: cluster.endpoints });
    cluster.members[0]!.pause();
    const put = coordinator.put('key', '', {
      timeoutMs: Infinity,
      signal: AbortSignal.timeout(60_000),
    });
    await assert.rejects(put, { code: 'CLIENT_UNAVAILABLE', maybeApplied: true });
  });
});
