import assert from 'node:assert/strict';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { type EmbeddedNode, startNode } from '../../../src/embed/embedded-node.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { until } from '../../support/until.js';
import { command } from '../cli/in-process.js';
import { Running } from '../cli/processes.js';
import { atEnd, cleanUp, folder, freeUrl, start, useNewTmpdir } from './support.js';

/* The commands of `raftkv` at members that have no client port. */

afterEach(cleanUp);

async function printed(...line: string[]): Promise<string> {
  const { code, stdout, stderr } = await command(line);
  assert.equal(code, 0, `${line.join(' ')}: ${stdout}${stderr}`);
  return stdout;
}

async function assertFails(line: readonly string[], message: RegExp): Promise<void> {
  const { code, stderr } = await command(line);
  assert.notEqual(code, 0, line.join(' '));
  assert.match(stderr, message);
}

/** Starts a temporary replica. The one at `discover` bootstraps the cluster alone. */
async function startReplica(url: string, discover: string): Promise<EmbeddedNode> {
  const cluster = { discover, voters: 1 };
  const name = `replica-${new URL(url).port}`;
  const options = { name, cluster, temporary: 'test', listenPeerUrls: [url] };
  const node = await startNode({ ...options, logger: silentLogger });
  atEnd(() => node.close());
  await node.ready();
  return node;
}

test('commands reach the member in --data-dir, and see its whole cluster', async () => {
  const initialCluster = { n1: await freeUrl(), n2: await freeUrl(), n3: await freeUrl() };
  const dataDir = folder();
  const [node, , third] = await Promise.all([
    start({ name: 'n1', initialCluster, dataDir }),
    start({ name: 'n2', initialCluster }),
    start({ name: 'n3', initialCluster }),
  ]);
  await Promise.all([node.ready(), third.ready()]);
  await node.coordinator().lock('invoices');
  const local = `--data-dir=${dataDir}`;

  assert.equal(await printed(local, 'put', 'a', 'b'), 'OK\n');
  assert.equal(await printed('get', 'a', local), 'a\nb\n');
  assert.match(await printed('holder', 'invoices', local), new RegExp(`\\b${process.pid}\\b`));
  assert.match(await printed('status', local), /cluster healthy: 3 of 3 members/);
  assert.match(await printed('endpoint', 'health', local), /is healthy/);
  await assertFails(['endpoint', 'health', '--cluster', local], /no member has a client URL/);

  // These commands have a --data-dir of their own.
  const backup = join(folder(), 'backup.db');
  await assertFails(['snapshot', 'save', backup, local], /add --embedded/);
  await assertFails(['doctor', local], /add --embedded/);
  assert.match(await printed('doctor', '--embedded', local), /^ok +cluster +cluster healthy/m);
  await printed('snapshot', 'save', backup, '--embedded', local);
  await printed('put', 'a', 'later', local);
  await printed('snapshot', 'restore', backup, '--embedded', local, '--yes');
  assert.equal(await printed('get', 'a', local), 'a\nb\n');
});

test('--embedded finds the only member without dataDir', async () => {
  useNewTmpdir();
  await assertFails(['status', '--embedded'], /no member is running in .*TMPDIR/);
  const url = await freeUrl();
  const node = await startReplica(url, url);
  await node.coordinator().put('a', 'b');
  assert.equal(await printed('get', 'a', '--embedded'), 'a\nb\n');
  await startReplica(await freeUrl(), url);
  await assertFails(
    ['status', '--embedded'],
    /several members are running; select one with --data-dir/,
  );
});

test('a replica leaves its cluster although a command is connected to it', async () => {
  useNewTmpdir();
  const url = await freeUrl();
  const staying = await startReplica(url, url);
  useNewTmpdir();
  const leaving = await startReplica(await freeUrl(), url);
  const { revision } = await leaving.coordinator().put('key', 'seen');
  const watch = new Running(['watch', 'key', `--rev=${revision}`, '--embedded']);
  atEnd(() => watch.kill());
  await watch.said(/seen/);
  await leaving.close();
  await until('the replica has left', () => staying.status().members.length === 1);
});

test('a watch continues after a restart of the application', async () => {
  const dataDir = folder();
  const first = await start({ dataDir });
  await first.ready();
  const { revision } = await first.coordinator().put('key', 'before');
  const watch = new Running(['watch', 'key', `--rev=${revision}`, `--data-dir=${dataDir}`]);
  atEnd(() => watch.kill());
  await watch.said(/before/);
  await first.close();
  const second = await start({ dataDir });
  await second.ready();
  await second.coordinator().put('key', 'after');
  await watch.said(/after/);
});

test('the flags for an embedded member fail instead of reaching another one', async () => {
  const dataDir = folder();
  const local = `--data-dir=${dataDir}`;
  await assertFails(
    ['get', 'a', local],
    /the current user is not running an embedded member in that directory\)$/m,
  );
  await assertFails(['get', 'a', local, '--user=alice:secret'], /--user cannot be used/);
  await assertFails(['get', 'a', local, '--endpoints=h1:2379'], /--endpoints cannot be used/);
  await assertFails(['get', 'a', '--data-dir='], /--data-dir is empty/);
  await assertFails([local, 'config', 'check'], /--data-dir must follow "config check"/);
  await assertFails(['config', 'check', '--embedded', local], /config check is not a client/);

  // The variable belongs to `raftkv server`.
  const environment = { RAFTKV_DATA_DIR: dataDir, RAFTKV_ENDPOINTS: '127.0.0.1:1' };
  assert.match((await command(['get', 'a'], { environment })).stderr, /127.0.0.1:1/);
});
