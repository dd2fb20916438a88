// The defaults of the container image. test/system/deployments/compose.ts runs the image itself.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { toUrls } from '../../../src/config/urls.js';
import { imageEnvironment } from '../../support/programs.js';
import { loadConfig } from './load.js';

async function load(line: string, variables = {}) {
  const args = line.split(' ').filter(Boolean);
  const environment = { ...imageEnvironment(), ...variables };
  const { config, warnings } = await loadConfig({ args, environment, stderrIsTerminal: false });
  const listens = toUrls([...config.listenClientUrls, ...config.listenPeerUrls]).join(' ');
  return { dataDir: config.dataDir, listens, warnings };
}

const REMOTE = '--initial-advertise-peer-urls=http://h1:2380';
const PEER_TLS = '--peer-cert-file=c --peer-key-file=k';

test('the image serves clients with TLS if it can, and peers only if it is protected', async () => {
  for (const [line, listens] of Object.entries({
    '': 'http://0.0.0.0:2379 http://localhost:2380',
    '--tls-dir=d': 'https://0.0.0.0:2379 https://0.0.0.0:2380',
    '--cert-file=c --key-file=k': 'https://0.0.0.0:2379 http://localhost:2380',
    '--auto-tls --peer-auto-tls': 'https://0.0.0.0:2379 https://localhost:2380',
    '--auto-tls=false --client-cert-auth=false': 'http://0.0.0.0:2379 http://localhost:2380',
    '--join=h1:2380 --peer-secret-file=s': 'http://0.0.0.0:2379 http://0.0.0.0:2380',
    [PEER_TLS]: 'http://0.0.0.0:2379 https://localhost:2380',
    [`${PEER_TLS} --peer-trusted-ca-file=a`]: 'http://0.0.0.0:2379 https://0.0.0.0:2380',
  })) {
    assert.deepEqual(await load(line), { dataDir: '/var/lib/raftkv', listens, warnings: [] }, line);
  }
  await assert.rejects(load('--client-cert-auth'), /https:\/\/ needs --tls-dir/);
});

test('a member that needs peers must protect its peer port, or open it explicitly', async () => {
  for (const line of [
    REMOTE,
    '--join=h1:2380',
    `${REMOTE} --tls-dir=d`,
    `${REMOTE} --peer-secret-file=s --peer-secret-optional`,
  ]) {
    await assert.rejects(load(line), /the image does not open a peer port/, line);
  }
  for (const more of ['--listen-peer-urls=http://0.0.0.0:2380', '--peer-secret-file=s']) {
    assert.match((await load(`${REMOTE} ${more}`)).listens, / http:\/\/0.0.0.0:2380$/);
  }
});

test('the variables of etcd override the defaults of the image', async () => {
  const { dataDir, listens } = await load('', {
    ETCD_DATA_DIR: '/data',
    ETCD_LISTEN_CLIENT_URLS: 'http://127.0.0.1:1',
    ETCD_LISTEN_PEER_URLS: 'http://127.0.0.1:2',
  });
  assert.deepEqual([dataDir, listens], ['/data', 'http://127.0.0.1:1 http://127.0.0.1:2']);
});
