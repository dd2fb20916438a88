import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { parse } from 'yaml';
import { documentedCommands, missing, run, shell } from '../../support/programs.js';
import { Authority } from '../../unit/tls/certificates.js';
import { freePort } from '../cluster/ports.js';
import { daemons, logLines, options, raftkv } from './daemon.js';

const { folder, place, serving, start } = daemons();
const authority = new Authority('etcd-ca');
after(() => authority.remove());

const manifest = readFileSync(
  new URL('../../../config/kubernetes/static-pod.yaml', import.meta.url),
  'utf8',
);
const pod = parse(manifest) as { spec: { containers: [{ command: string[] }] } };

test(
  'runs with the flags that kubeadm 1.37 writes for etcd, as in the manifest of a static pod',
  options,
  async () => {
    const { client, peer, dataDir } = await place('control-plane');
    const [other, metrics] = [await freePort(), await freePort()];
    const server = authority.issue('server', { commonName: 'control-plane' });
    const peers = authority.issue('peer', { commonName: 'control-plane' });
    const apiServer = authority.issue('apiserver-etcd-client', {
      commonName: 'kube-apiserver-etcd-client',
      hosts: [],
    });
    const replacements = [
      ['https://127.0.0.1:2379', `https://127.0.0.1:${client}`],
      ['https://192.0.2.2:2379', `https://127.0.0.1:${other}`],
      ['https://192.0.2.2:2380', `https://127.0.0.1:${peer}`],
      ['http://127.0.0.1:2381', `http://127.0.0.1:${metrics}`],
      ['/var/lib/etcd', dataDir],
      ['/etc/kubernetes/pki/etcd/server.crt', server.cert],
      ['/etc/kubernetes/pki/etcd/server.key', server.key],
      ['/etc/kubernetes/pki/etcd/peer.crt', peers.cert],
      ['/etc/kubernetes/pki/etcd/peer.key', peers.key],
      ['/etc/kubernetes/pki/etcd/ca.crt', authority.ca],
    ] as const;
    const adapt = (original: string) =>
      replacements.reduce((text, [from, to]) => text.replace(from, to), original);
    const command = pod.spec.containers[0].command.slice(1).map(adapt);
    const [, guide = ''] = documentedCommands(
      'docs/how-to/kubeadm.md',
      'On the control plane nodes',
    );
    const maintenance = guide
      .replaceAll('$pki', /pki=(.*)/.exec(guide)?.[1] ?? '')
      .replace(/kubectl exec .* -- /, 'bin/');
    const tls = [`--cacert=${authority.ca}`, `--cert=${apiServer.cert}`, `--key=${apiServer.key}`];

    for (const expected of ['', 'k\nv\n']) {
      const member = start(command);
      await member.said(/ready to serve client requests/);
      assert.deepEqual(logLines(member.stderr, 'suspicious configuration'), []);
      for (const probe of ['/livez', '/readyz']) {
        assert.equal((await fetch(`http://127.0.0.1:${metrics}${probe}`)).status, 200, probe);
      }
      for (const port of [client, other]) {
        const endpoint = `--endpoints=https://127.0.0.1:${port}`;
        assert.equal(
          (await raftkv([endpoint, ...tls, 'get', 'k'])).stdout,
          port === client ? expected : 'k\nv\n',
        );
        assert.equal((await raftkv([endpoint, ...tls, 'put', 'k', 'v'])).stdout, 'OK\n');
      }
      assert.match(await shell(adapt(maintenance)), /started, control-plane[^]*Snapshot saved/);
      member.signal('SIGTERM');
      assert.equal(await member.ended, 0);
    }
  },
);

test('etcd cannot start in a directory that raftkv has used or restored', options, async (t) => {
  const [used, restored] = [await place('used'), await place('restored')];
  const backup = join(folder, 'backup.db');
  const member = await serving(used);
  await raftkv([`--endpoints=${used.endpoint}`, 'snapshot', 'save', backup]);
  await member.kill();
  const restore = (dataDir: string) =>
    raftkv(['snapshot', 'restore', backup, `--data-dir=${dataDir}`]);
  await restore(restored.dataDir);

  for (const { name, dataDir, endpoint, args } of [used, restored]) {
    assert.ok(statSync(join(dataDir, 'proxy')).isFile());
    await t.test(`etcd refuses the ${name} directory`, { skip: missing('etcd') }, async () => {
      const flags = [...args.slice(1), `--advertise-client-urls=${endpoint}`];
      await assert.rejects(
        run('etcd', flags, { timeout: 60_000 }),
        /not a directory|proxy has already been deprecated/,
      );
    });
    // Runbooks for etcd that move or archive only this folder must fail.
    assert.equal(existsSync(join(dataDir, 'member')), false);
  }

  const etcdFolder = join(used.dataDir, 'member');
  await t.test('a member removes a file with the name of the folder of etcd', async () => {
    rmSync(join(used.dataDir, 'proxy'));
    writeFileSync(etcdFolder, '');
    await (await serving(used)).kill();
    assert.equal(existsSync(etcdFolder), false);
    assert.ok(existsSync(join(used.dataDir, 'proxy')));
  });

  await t.test("a member does not start until etcd's data beside its own are moved", async () => {
    mkdirSync(join(etcdFolder, 'snap'), { recursive: true });
    writeFileSync(join(etcdFolder, 'snap/db'), '');
    const refused = start(used.args);
    await refused.said(/both raftkv and etcd|ready to serve/);
    assert.match(refused.stderr, /both raftkv and etcd; move .*member/);
    assert.equal(await refused.ended, 2);
    renameSync(etcdFolder, join(folder, 'moved'));
    // A folder without etcd's database is neither refused nor removed.
    mkdirSync(etcdFolder);
    await serving(used);
    assert.ok(existsSync(etcdFolder));
  });

  for (const name of ['member', 'proxy']) {
    await t.test(`a restore refuses a folder ${name}, but accepts our file`, async () => {
      const dataDir = join(folder, `with-${name}`);
      const path = join(dataDir, name);
      mkdirSync(path, { recursive: true });
      assert.match((await restore(dataDir)).stderr, new RegExp(`not empty: it contains ${name}`));
      rmSync(path, { recursive: true });
      writeFileSync(path, '');
      assert.equal((await restore(dataDir)).code, 0);
      assert.equal(existsSync(join(dataDir, 'member')), false);
    });
  }
});
