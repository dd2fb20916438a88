import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, test } from 'node:test';
import { parse } from 'yaml';
import { Authority } from '../../unit/tls/certificates.js';
import { freePort } from '../cluster/ports.js';
import { daemons, logLines, options, raftkv } from './daemon.js';

const { place, start } = daemons();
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
    const command = pod.spec.containers[0].command
      .slice(1)
      .map((word) => replacements.reduce((text, [from, to]) => text.replace(from, to), word));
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
      member.signal('SIGTERM');
      assert.equal(await member.ended, 0);
    }
  },
);
