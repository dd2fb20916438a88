// What happens to the files of temporary replicas.
import assert from 'node:assert/strict';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import { memberSocket } from '../../../src/embed/member-socket.js';
import { nodeConfig } from '../../../src/embed/node-options.js';
import { temporaryDirectory } from '../../../src/embed/temporary-directory.js';
import { type EmbeddedNode, type NodeOptions, startNode } from '../../../src/index.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { hasData } from '../../../src/storage/data-directory.js';
import { until } from '../../support/until.js';
import { type Application, startApplications } from './applications.js';
import { atEnd, cleanUp, freeUrl, useNewTmpdir } from './support.js';

beforeEach(() => void useNewTmpdir());
afterEach(cleanUp);

type Three<T> = [T, T, T];

const QUICK = { server: { 'heartbeat-interval': 50, 'election-timeout': 500 } };

const hasFiles = (options: NodeOptions) =>
  existsSync(temporaryDirectory(nodeConfig(options).config, 'test'));

function replicaAt(url: string, discover: readonly string[], voters = 3): NodeOptions {
  return { ...QUICK, listenPeerUrls: [url], cluster: { discover, voters }, temporary: 'test' };
}

async function threeReplicas(): Promise<Three<NodeOptions>> {
  const urls = [await freeUrl(), await freeUrl(), await freeUrl()];
  return urls.map((url) => replicaAt(url, urls)) as Three<NodeOptions>;
}

async function start(options: NodeOptions): Promise<EmbeddedNode> {
  const node = await startNode({ logger: silentLogger, ...options });
  atEnd(() => node.close());
  return node;
}

async function read(node: EmbeddedNode): Promise<string | undefined> {
  await node.ready({ timeoutMs: 60_000 });
  return (await node.coordinator().get('key', { timeoutMs: 60_000 }))?.value;
}

test('replicas reuse their files after crashes, and delete them when they have left', async () => {
  const all = await threeReplicas();
  const [first, second, third] = (await startApplications(all)) as Three<Application>;
  await first.ask('put', 'key', 'value');
  await Promise.all([first.crash('exit'), second.crash('throw')]);
  const restarted = await startApplications(all.slice(0, 2));
  assert.equal(await restarted[0]?.ask('get', 'key'), 'value');

  await Promise.all([...restarted, third].map((application) => application.kill()));
  const nodes = await Promise.all(all.map(start));
  assert.deepEqual(await Promise.all(nodes.map(read)), ['value', 'value', 'value']);

  for (const node of nodes) await node.close();
  assert.deepEqual(all.map(hasFiles), [false, false, true]);
});

test('replicas that close together, or without a majority, continue their cluster later', async () => {
  const all = await threeReplicas();
  const first = (await Promise.all(all.map(start))) as Three<EmbeddedNode>;
  await first[0].coordinator().put('key', 'value', { timeoutMs: 60_000 });
  await Promise.all(first.map((node) => node.close()));

  const [survivor, ...others] = (await startApplications(all)) as Three<Application>;
  await Promise.all(others.map((application) => application.kill()));
  await survivor.close();

  const warnings: object[] = [];
  const logger = { ...silentLogger, warn: (fields: object) => void warnings.push(fields) };
  const alone = await start({ ...all[0], logger });
  await until('the replica says what to do', () => /delete this/.test(JSON.stringify(warnings)));
  await Promise.all(all.slice(1).map(start));
  assert.equal(await read(alone), 'value');
});

test('old files are set aside in favor of a cluster that was bootstrapped without them', async () => {
  const urls = [await freeUrl(), await freeUrl(), await freeUrl()] as const;
  const [voter, learner] = [replicaAt(urls[0], [urls[0]], 1), replicaAt(urls[1], [urls[0]], 1)];
  const [oldVoter] = await startApplications([voter]);
  const [oldLearner] = await startApplications([learner]);
  await oldLearner?.ask('put', 'key', 'old');
  await Promise.all([oldVoter?.kill(), oldLearner?.kill()]);

  const fresh = await start(replicaAt(urls[2], [urls[2]], 1));
  await fresh.coordinator().put('key', 'new', { timeoutMs: 60_000 });
  // The learner finds no leader of its own. The only voter could lead without any other member.
  assert.equal(await read(await start(replicaAt(urls[1], urls, 1))), 'new');
  const former = await start(replicaAt(urls[0], urls, 1));
  assert.deepEqual([former.clusterId, await read(former)], [fresh.clusterId, 'new']);

  // They may be the only copy, so they stay when the replica leaves.
  await former.close();
  const directory = temporaryDirectory(nodeConfig(replicaAt(urls[0], urls, 1)).config, 'test');
  const [kept = '', ...others] = readdirSync(directory).filter((name) => name !== 'lock');
  assert.deepEqual([await hasData(join(directory, kept)), others], [true, []]);
});

test('a replica that is stopped while it waits to join leaves no files', async () => {
  const [options] = await threeReplicas();
  const stop = new AbortController();
  const starting = startNode({ ...options, logger: silentLogger, signal: stop.signal });
  const socket = memberSocket(temporaryDirectory(nodeConfig(options).config, 'test'));
  await until('the replica waits', () => existsSync(socket));
  stop.abort();
  await assert.rejects(starting, { name: 'AbortError' });
  assert.equal(hasFiles(options), false);
});
