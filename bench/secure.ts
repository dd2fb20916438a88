/* Sets up a cluster as in production: with TLS between all processes, and with users. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeCertificate } from '../src/tls/make-certificate.js';
import { auth } from '../test/support/wire/etcd-messages.js';
import type { Cluster } from '../test/system/cluster/harness.js';
import { freePort } from '../test/system/cluster/ports.js';

const DAY_MS = 86_400_000;
const PASSWORD = 'bench';
const READ_AND_WRITE_ALL = { permType: 2, key: '\0', range_end: '\0' };

const certFile = ({ directory }: Cluster) => join(directory, 'cert.pem');

/** Returns the client URLs with TLS. Each member keeps its port without TLS for the set-up. */
export async function startWithTls(cluster: Cluster): Promise<string[]> {
  const { cert, keyPem } = makeCertificate({
    name: { commonName: 'bench' },
    hosts: ['127.0.0.1'],
    from: Date.now() - DAY_MS,
    until: Date.now() + DAY_MS,
  });
  const keyFile = join(cluster.directory, 'key.pem');
  writeFileSync(certFile(cluster), cert);
  writeFileSync(keyFile, keyPem, { mode: 0o600 });
  const urls: string[] = [];
  for (const member of cluster.members) {
    const url = `https://127.0.0.1:${await freePort()}`;
    urls.push(url);
    member.start([
      `--listen-client-urls=http://127.0.0.1:${member.clientPort},${url}`,
      `--cert-file=${certFile(cluster)}`,
      `--key-file=${keyFile}`,
      '--peer-auto-tls',
    ]);
  }
  return urls;
}

/** Enables authentication, and returns the flags with which a load logs in as `user`. */
export async function enableUsers(cluster: Cluster, user: 'root' | 'app'): Promise<string[]> {
  const leader = await cluster.leader();
  for (const name of ['root', 'app']) {
    await leader.call(auth.userAdd, { name, password: PASSWORD });
    await leader.call(auth.roleAdd, { name });
    await leader.call(auth.userGrantRole, { user: name, role: name });
  }
  await leader.call(auth.roleGrantPermission, { name: 'app', perm: READ_AND_WRITE_ALL });
  await leader.call(auth.enable);
  return [`--cacert=${certFile(cluster)}`, `--user=${user}:${PASSWORD}`];
}
