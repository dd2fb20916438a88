import assert from 'node:assert/strict';
import { hostname } from 'node:os';
import { test } from 'node:test';
import { openPeerSecret } from '../../../src/config/peer-secret.js';
import { nodeConfig } from '../../../src/embed/node-options.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { loadConfig } from './load.js';

const load = (flags: string) =>
  loadConfig({ args: flags.split(' '), environment: {}, stderrIsTerminal: false });

const SECRET = '--peer-secret-file=/s';
const TLS = '--peer-cert-file=/c --peer-key-file=/k';

test('with --join, name and peer URL are derived, and the data directory stays', async () => {
  const derived = async (flags: string) => {
    const { config, warnings } = await load(flags);
    assert.deepEqual(warnings, []);
    return [config.name, config.dataDir, config.listenPeerUrls[0]?.url];
  };
  const [host, dataDir] = [hostname(), 'default.raftkv'];
  assert.deepEqual(await derived(`--join=peers:2380 ${SECRET}`), [
    host,
    dataDir,
    'http://0.0.0.0:2380',
  ]);
  assert.deepEqual(await derived('--join=localhost:7000'), [
    `${host}-7000`,
    dataDir,
    'http://127.0.0.1:7000',
  ]);
  assert.deepEqual(await derived(`--join=peers:2380 --name=a ${TLS} --peer-trusted-ca-file=/a`), [
    'a',
    'a.raftkv',
    'https://0.0.0.0:2380',
  ]);
});

test('--join refuses a peer port at which unauthenticated clients could join', async () => {
  for (const flags of ['--voters=3', `${SECRET} --peer-secret-optional`, TLS, '--peer-auto-tls']) {
    await assert.rejects(load(`--join=peers:2380 ${flags}`), /anybody who reaches .* could join/);
  }
  const named = '--join=peers:2380 --listen-peer-urls=http://127.0.0.1.example.com:2380';
  await assert.rejects(load(named), /anybody who reaches .* could join/);
});

test('rejects an address without a port, and warns of options without effect', async () => {
  await assert.rejects(load('--join=peers'), /--join: expected host:port/);
  await assert.rejects(load('--join=a:1 --discovery-srv=b'), /cannot be used together/);
  assert.deepEqual((await load('--voters=5')).warnings, ['--voters has no effect without --join']);
  assert.deepEqual((await load('--join=localhost:1 --initial-cluster=a=http://a:1')).warnings, [
    '--initial-cluster has no effect with --join',
  ]);
});

test('the option `cluster` of an embedded node has its own names in errors', async () => {
  const configOf = (cluster: object) =>
    nodeConfig({ dataDir: 'd', cluster: cluster as never }).config;
  const secret = 's'.repeat(32);
  const config = configOf({ discover: async () => [], secret, voters: 5, allowBootstrap: false });
  assert.deepEqual(config.selfManagement, {
    voters: 5,
    allowsBootstrap: false,
    leavesOnStop: false,
  });
  const keys = await (await openPeerSecret(config, silentLogger))?.keys();
  assert.deepEqual(
    keys?.map((key) => key.secret),
    [secret],
  );
  assert.throws(() => configOf({ discover: 'peers:2380' }), /set cluster\.secret/);
  assert.throws(() => configOf({ discover: [] }), /cluster\.discover: expected host:port/);
  assert.throws(() => configOf({ discover: 'a:1', voter: 1 }), /did you mean voters/);
  assert.throws(() => configOf({ discover: 'a:1', voters: 0 }), /cluster\.voters: expected/);
});
