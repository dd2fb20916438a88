// Embedded replicas with the options cluster and temporary.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { chmodSync, existsSync, rmSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import { memberSocket } from '../../../src/embed/member-socket.js';
import { nodeConfig } from '../../../src/embed/node-options.js';
import { temporaryDirectory } from '../../../src/embed/temporary-directory.js';
import { type NodeOptions, startNode } from '../../../src/index.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { ClusterService } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { electionTimeoutMs } from '../../system/cluster/harness.js';
import { raftkv } from '../cli/raftkv.js';
import { Application, startApplications, withFirst } from './applications.js';
import { atEnd, cleanUp, folder, freeUrl, useNewTmpdir } from './support.js';

beforeEach(() => void useNewTmpdir());
afterEach(cleanUp);

const directoryOf = (options: NodeOptions) =>
  temporaryDirectory(nodeConfig(options).config, 'test');

/** Starts and closes a node. Returns the directories of which it has warned. */
async function unusedFilesAtStart(options: NodeOptions): Promise<string[]> {
  const found: string[] = [];
  const warn = ({ unused = [] }: { unused?: string[] }) => void found.push(...unused);
  const logger = { ...silentLogger, warn, child: () => logger };
  const node = await startNode({ ...options, logger });
  await node.ready({ timeoutMs: 60_000 }).finally(() => node.close());
  return found;
}

test('the workers of a machine share one member, whose files outlast them', async () => {
  const options = { temporary: 'test', cluster: { discover: await freeUrl(), voters: 1 } };
  const workers = await startApplications([options, options]);
  const [host, guest] = await withFirst(workers, (worker) => worker.ask('runsMember'));
  const { id, revision: formerRevision } = await host.ask('status');
  await host.ask('put', 'key', 'value');
  await host.kill();
  assert.equal(await guest.ask('get', 'key'), 'value');
  assert.equal((await guest.ask('status')).id, id);

  await guest.kill();
  const startAgain = async () => {
    const node = await startNode({ ...options, logger: silentLogger });
    atEnd(() => node.close());
    await node.ready({ timeoutMs: 60_000 });
    return node;
  };
  const node = await startAgain();
  assert.equal((await node.coordinator().get('key'))?.value, 'value');
  await assert.rejects(
    startNode({ ...options, cluster: { ...options.cluster, secret: 'x'.repeat(32) } }),
    {
      message: /other options: cluster\.secret;/,
    },
  );

  // The last replica cannot leave its cluster.
  await node.close();
  const later = await startAgain();
  assert.equal((await later.coordinator().get('key'))?.value, 'value');
  await later.close();

  rmSync(directoryOf(options), { recursive: true });
  const empty = await startAgain();
  assert.equal(await empty.coordinator().get('key'), undefined);
  const { revision } = empty.status();
  assert.ok(revision > formerRevision + 1 && revision < 10 ** 14, `revision ${revision}`);
});

test('no member starts in a temporary directory that others can enter, even during a takeover', async () => {
  const options = { temporary: 'test', cluster: { discover: await freeUrl(), voters: 1 } };
  const host = new Application(options);
  await host.ask('ready');
  const guest = await startNode({ ...options, logger: silentLogger });
  atEnd(() => guest.close());

  // As if the system had deleted the directory, and another user had created it again.
  const former = directoryOf(options);
  chmodSync(dirname(former), 0o777);
  const failed = once(guest, 'failed');
  await host.kill();
  await failed;
  await assert.rejects(guest.ready({ timeoutMs: 60_000 }), /only this user can enter/);
  await guest.close();

  // A refusal would let any user prevent the start.
  assert.deepEqual(await unusedFilesAtStart(options), [former]);
  assert.notEqual(directoryOf(options), former);
  assert.equal(statSync(dirname(directoryOf(options))).mode & 0o077, 0);
});

test('a replica that starts empty under a new name or address names the files of the old one', async () => {
  const options = {
    name: 'old',
    temporary: 'test',
    cluster: { discover: await freeUrl(), voters: 1 },
  };
  assert.deepEqual(await unusedFilesAtStart(options), []);
  const renamed = { ...options, name: 'new' };
  assert.deepEqual(await unusedFilesAtStart(renamed), [directoryOf(options)]);
  assert.deepEqual(await unusedFilesAtStart(renamed), []);
});

test('replicas find each other with a function, join again after a removal, and leave', async () => {
  const [firstUrl, secondUrl] = [await freeUrl(), await freeUrl()];
  const urls = [firstUrl];
  let calls = 0;
  const discover = async () => {
    if (++calls === 1) throw new Error('the registry is not available');
    return urls;
  };
  const startReplica = async (name: string, url: string) => {
    const cluster = { discover, voters: 1 };
    const options = { name, listenPeerUrls: [url], cluster, temporary: 'test' };
    const node = await startNode({ ...options, logger: silentLogger });
    atEnd(() => node.close());
    await node.ready({ timeoutMs: 60_000 });
    return node;
  };
  const first = await startReplica('first', firstUrl);
  urls.push(secondUrl);
  const second = await startReplica('second', secondUrl);
  const formerId = second.id;
  const watcher = second.client().watch('key');
  await watcher.created;

  await first.client().call(ClusterService.MemberRemove, { ID: BigInt(`0x${formerId}`) });
  await first.client().put('key', 'meanwhile');
  await until('the replica has another id', () => second.id !== formerId);
  await second.ready({ timeoutMs: 60_000 });
  for await (const { events } of watcher) {
    assert.equal(String(events[0]?.kv.value), 'meanwhile');
    break;
  }

  await second.close();
  await until('the replica has left', () => first.status().members.length === 1);
  assert.deepEqual(
    first.status().members.map(({ name }) => name),
    ['first'],
  );
});

test('a temporary replica repairs a lost majority twice', async () => {
  const discover = [await freeUrl(), await freeUrl(), await freeUrl()];
  const timing = {
    server: { 'election-timeout': electionTimeoutMs, 'heartbeat-interval': electionTimeoutMs / 10 },
  };
  const [own, ...others] = discover.map((url) => ({
    ...timing,
    listenPeerUrls: [url],
    cluster: { discover },
    temporary: 'test',
  }));
  const startOthers = () => {
    useNewTmpdir();
    return startApplications(others);
  };
  const starting = startOthers();
  const environment = { TMPDIR: useNewTmpdir() };
  const node = await startNode({ ...own, logger: silentLogger });
  atEnd(() => node.close({ force: true }));
  const coordinator = node.coordinator({ defaultTimeoutMs: 60_000 });
  const loseMajority = async (applications: readonly Application[]): Promise<void> => {
    await until('three members vote', () => {
      return node.status().members.filter(({ isLearner }) => !isLearner).length === 3;
    });
    await Promise.all(applications.map((application) => application.kill()));
    await until('there is no leader', () => node.status().leader === null);
  };
  const applications = await starting;
  await node.ready({ timeoutMs: 60_000 });
  await coordinator.put('key', 'kept');
  const repair = () =>
    raftkv(['repair', '--embedded', '--yes', '--command-timeout=60s'], { environment });
  assert.notEqual((await repair()).code, 0);
  const lostToken = await (applications[0] as Application).ask('lock', 'held', 600_000);
  await coordinator.put('after the lock', '');
  const { clusterId } = node;

  await loseMajority(applications);
  assert.equal((await repair()).code, 0);
  await until('the cluster has a new ID', () => node.clusterId !== clusterId);
  await node.ready({ timeoutMs: 60_000 });
  assert.equal(await coordinator.tryLock('held'), null);
  assert.ok((await coordinator.lock('free')).token > lostToken + 1_000);

  await loseMajority(await startOthers());
  const { code, stderr } = await repair();
  assert.equal(code, 0, stderr);
  assert.equal((await coordinator.get('key'))?.value, 'kept');
});

test('raftkv repair gives up at a replica that waits to join', async () => {
  const [dataDir, discover] = [folder(), await freeUrl()];
  const stop = new AbortController();
  const options = { dataDir, cluster: { discover }, logger: silentLogger, signal: stop.signal };
  const ended = assert.rejects(startNode(options));
  atEnd(() => {
    stop.abort();
    return ended;
  });
  await until('the replica listens', () => existsSync(memberSocket(dataDir)));
  const line = ['repair', `--data-dir=${dataDir}`, '--yes', '--dial-timeout=1s'];
  const { code, stderr } = await raftkv(line);
  assert.equal(code, 1);
  assert.match(stderr, /is not a member yet.*use another replica/);
});
