// Several nodes with one data directory in one process.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import { ConfigError, type NodeError, RaftkvError, startNode } from '../../../src/index.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { AuthService, ClusterService } from '../../../src/rpc/generated/etcdserverpb.js';
import { openDataDirectory } from '../../../src/storage/leveldb/level-disk.js';
import { until } from '../../support/until.js';
import { Application } from './applications.js';
import { atEnd, cleanUp, folder, moveLeader, plan, start } from './support.js';

afterEach(cleanUp);

/** Another path of the directory, so that a second node of this process connects to the socket. */
function aliasOf(dataDir: string): string {
  const alias = join(folder(), 'alias');
  symlinkSync(dataDir, alias);
  return alias;
}

test('a second call returns the same node, also from modules that were evaluated again', async () => {
  const outfile = join(import.meta.dirname, '../../../src/embed/evaluated-again.js');
  const entryPoints = [join(import.meta.dirname, '../../../src/index.js')];
  await build({
    entryPoints,
    outfile,
    bundle: true,
    packages: 'external',
    format: 'esm',
    platform: 'node',
  });
  const again = (await import(pathToFileURL(outfile).href)) as { startNode: typeof startNode };

  const options = { name: 'n1', dataDir: folder() };
  const [node, second] = await Promise.all([startNode(options), startNode(options)]);
  atEnd(() => node.close());
  assert.equal(second, node);
  assert.equal(await again.startNode(options), node);
  await assert.rejects(startNode({ ...options, initialCluster: { n1: 'http://localhost:1' } }), {
    constructor: ConfigError,
    message: /other options: initialCluster.n1 \("http:\/\/localhost:1" here, not set there\);/,
  });

  // A node that is closing is not shared. The next one waits for its member to stop.
  const closing = node.close();
  const next = await again.startNode(options);
  atEnd(() => next.close());
  await closing;
  await next.ready();
  assert.deepEqual([next === node, next.id], [false, node.id]);
});

test('a second call starts the node when the first is canceled', async () => {
  const dataDir = folder();
  const stop = new AbortController();
  const canceled = assert.rejects(start({ dataDir, signal: stop.signal }), /canceled/);
  const second = start({ dataDir });
  stop.abort(new Error('canceled'));
  await canceled;
  await (await second).ready();
});

test('a thread that finds a directory locked does not unlock it for other processes', async () => {
  const dataDir = folder();
  const directory = await openDataDirectory(dataDir);
  atEnd(() => directory.close());
  await assert.rejects(start({ dataDir }), {
    code: 'STORAGE_LOCKED',
    message: /another member in this process/,
  });
  await assert.rejects(new Application({ name: 'n1', dataDir }).ask('ready'), {
    code: 'STORAGE_LOCKED',
  });
});

test('all nodes of a member fail with it, and its log has the reason', async () => {
  const initialCluster = await plan(3);
  const dataDir = folder();
  const errors: unknown[] = [];
  const record = ({ err }: { err?: unknown }) => void errors.push(err);
  const logger = { ...silentLogger, error: record, fatal: record, child: () => logger };
  const [host, other] = await Promise.all([
    start({ initialCluster, dataDir, logger, server: { 'strict-reconfig-check': false } }),
    start({ initialCluster, name: 'n2', server: { 'strict-reconfig-check': false } }),
    start({ initialCluster, name: 'n3', server: { 'strict-reconfig-check': false } }),
  ]);
  const guest = await start({
    initialCluster,
    dataDir: aliasOf(dataDir),
    server: { 'strict-reconfig-check': false },
  });
  await Promise.all([host, guest, other].map((node) => node.ready()));
  if (host.status().role === 'leader') await moveLeader(guest, other);

  const failures = [host, guest].map((node) => once(node, 'failed') as Promise<[NodeError]>);
  await other.client().call(ClusterService.MemberRemove, { ID: BigInt(`0x${host.id}`) });
  for (const [{ code, cause }] of await Promise.all(failures)) {
    assert.ok(cause instanceof RaftkvError);
    assert.deepEqual([code, cause.code], ['NODE_FAILED', 'MEMBER_REMOVED']);
  }
  const { isStopped, role, leader } = guest.status();
  assert.deepEqual([isStopped, role, leader], [true, 'follower', null]);
  await until('the error is logged', () =>
    errors.some((err) => err instanceof RaftkvError && err.code === 'MEMBER_REMOVED'),
  );
});

test('a client with a user has only the permissions of that user', async () => {
  const node = await start();
  await node.ready();
  const root = node.client();
  for (const name of ['root', 'guest']) {
    await root.call(AuthService.UserAdd, { name, options: { noPassword: true } });
  }
  await root.call(AuthService.UserGrantRole, { user: 'root', role: 'root' });
  await root.call(AuthService.AuthEnable, {});
  await root.put('a', 'b');
  await assert.rejects(node.client({ user: 'guest' }).get('a'), /permission denied/);
  for (const user of [undefined, null, ''] as unknown as string[]) {
    const error = {
      code: 'CONFIG_INVALID',
      message: /^option user of \w+ must be the name of a user/,
    };
    assert.throws(() => node.client({ user }), error);
    assert.throws(() => node.coordinator({ user }), error);
  }
});
