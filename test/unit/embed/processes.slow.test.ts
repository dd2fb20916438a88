// Several processes with one data directory, as workers of node:cluster.
import assert from 'node:assert/strict';
import { existsSync, realpathSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, test } from 'node:test';
import { until } from '../../support/until.js';
import { Application, startApplications, withFirst } from './applications.js';
import { cleanUp, folder, freeUrl } from './support.js';

afterEach(cleanUp);

const QUICK = { name: 'n1', server: { 'heartbeat-interval': 50, 'election-timeout': 500 } };
const runsMember = (application: Application) => application.ask('runsMember');

test('four workers share one member, and keep locks and watches when its process ends', async (t) => {
  const options = { ...QUICK, dataDir: folder(), listenClientUrls: [await freeUrl()] };
  const workers = await startApplications([options, options, options, options]);
  const [first, ...others] = await withFirst(workers, runsMember);
  const { id } = await first.ask('status');
  for (const [index, worker] of others.entries()) {
    await worker.ask('lock', `lock${index}`, 30_000);
    await worker.ask('watch', 'key');
  }
  await first.ask('put', 'key', 'before');

  await first.kill();
  const killedAt = performance.now();
  await Promise.all(others.map((worker) => worker.ask('ready')));
  t.diagnostic(`ready ${(performance.now() - killedAt).toFixed(0)} ms after kill -9`);
  const [second, third, fourth] = await withFirst(others, runsMember);
  await third.ask('put', 'key', 'after the kill');

  // No write fails when the member is closed.
  let isClosed = false;
  const writes = [third, fourth].map(async (worker) => {
    while (!isClosed) await worker.ask('put', 'other', 'value');
  });
  await Promise.all([...writes, second.close().finally(() => (isClosed = true))]);
  await fourth.ask('put', 'key', 'after the close');

  for (const worker of [third, fourth]) {
    await until('the watch has all events', async () => (await worker.ask('watched')).length > 2);
    assert.deepEqual(await worker.ask('watched'), ['before', 'after the kill', 'after the close']);
    assert.equal(await worker.ask('holds', `lock${others.indexOf(worker)}`), true);
    assert.equal((await worker.ask('status')).id, id);
  }
  // The cluster agrees: the lock passes on only when its holder closes.
  let hasLock = false;
  const waiting = fourth.ask('lock', `lock${others.indexOf(third)}`, 30_000);
  void waiting.then(() => (hasLock = true));
  await fourth.ask('lock', `lock${others.indexOf(second)}`, 30_000);
  assert.equal(hasLock, false);
  await third.close();
  await waiting;
  await fourth.close();
});

test('a long path works, only its user can open the socket, and other options are an error', async () => {
  const options = { ...QUICK, dataDir: join(folder(), 'long'.repeat(40)) };
  const socketDirectory = () => dirname(realpathSync(join(options.dataDir, 'lock/nodes/socket')));
  const [first, second] = await withFirst(await startApplications([options, options]), runsMember);
  const firstDirectory = socketDirectory();
  assert.equal(statSync(firstDirectory).mode & 0o777, 0o700);

  await assert.rejects(
    new Application({ ...options, name: 'n2', server: { ...QUICK.server, 'max-txn-ops': 5 } }).ask(
      'ready',
    ),
    {
      code: 'CONFIG_INVALID',
      message:
        /other options: name \("n2" here, "n1" there\), server.max-txn-ops \(5 here, not set there\);/,
    },
  );

  await first.kill();
  await second.ask('ready');
  const secondDirectory = socketDirectory();
  await second.close();
  assert.deepEqual([firstDirectory, secondDirectory].filter(existsSync), []);
});

test('workers with different data directories cannot share a port', async () => {
  const options = { ...QUICK, listenClientUrls: [await freeUrl()] };
  await startApplications([{ ...options, dataDir: folder() }]);
  await assert.rejects(new Application({ ...options, dataDir: folder() }).ask('ready'), {
    code: 'LISTEN_FAILED',
  });
});
