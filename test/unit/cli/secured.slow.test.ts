// A cluster that is set up with `raftkv certs` and the settings that it prints.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { filesIn } from '../../../src/tls/certificate-folder.js';
import { freePort } from '../../system/cluster/ports.js';
import { daemons, options } from '../../system/flags/daemon.js';
import { command } from './in-process.js';
import { run } from './raftkv.js';

const { folder, start } = daemons();
const dir = join(folder, 'certs');
const healthcheck = fileURLToPath(new URL('../../../dist/program/healthcheck.js', import.meta.url));

async function succeeds(args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await command(args);
  assert.equal(code, 0, `${args.join(' ')}: ${stdout}${stderr}`);
  return stdout;
}

const certs = (line: string) => succeeds(['certs', ...line.split(' '), '--dir', dir]);

interface Configured {
  readonly name: string;
  readonly file: string;
  readonly client: number;
  readonly peer: number;
}

/** The printed settings, with the ports and paths of this machine. */
async function configure(names: readonly string[]): Promise<Configured[]> {
  const members = [];
  for (const name of names) {
    const file = join(folder, `${name}.yaml`);
    members.push({ name, file, client: await freePort(), peer: await freePort() });
  }
  const peers = members.map(({ peer }) => `127.0.0.1:${peer}`).join();
  for (const { name, file, client, peer } of members) {
    const settings = (await certs(`settings ${name}`))
      .replace(/^join: .*/m, `join: ${peers}`)
      .replaceAll(':2379', `:${client}`)
      .replaceAll(':2380', `:${peer}`)
      .replaceAll('/etc/raftkv/tls', join(dir, name));
    writeFileSync(file, `${settings}data-dir: ${join(folder, name)}\n`);
  }
  return members;
}

async function servedSerial(port: number): Promise<string | undefined> {
  const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const serial = socket.getPeerX509Certificate()?.serialNumber;
  socket.destroy();
  return serial;
}

test('a cluster with TLS and users from the printed settings', options, async () => {
  await certs('create n1=127.0.0.1 n2=127.0.0.1 --clients root,app');
  const members = await configure(['n1', 'n2']);
  const [first, second] = members as [Configured, Configured];
  const endpoint = `https://127.0.0.1:${first.client}`;
  const as = (user: string, line: string): string[] => [
    ...line.split(' '),
    `--endpoints=${endpoint}`,
    `--cert-dir=${join(dir, user)}`,
  ];

  const waiting = start(['server', '--config-file', first.file]);
  await waiting.said(/waiting to join a cluster/);
  assert.match(
    (await command(as('root', 'status'))).stderr,
    /waiting to join a cluster: no answer/,
  );
  const running = [waiting, start(['server', '--config-file', second.file])];
  for (const member of running) await member.said(/ready to serve client requests/);

  // Without flags, doctor uses the certificate of the member.
  assert.match(
    await succeeds(['doctor', first.file]),
    /^ok +cluster +cluster healthy: 1 of 1 members, quorum 1, 1 learner/m,
  );

  for (const line of [
    'user add root --no-password',
    'user add app --no-password',
    'role add app',
    'role grant-permission app readwrite --prefix app/',
    'user grant-role app app',
    'auth enable',
  ]) {
    await succeeds(as('root', line));
  }
  assert.equal(await succeeds(as('app', 'put app/a 1')), 'OK\n');
  assert.match((await command(as('app', 'put other 1'))).stderr, /permission denied/);
  assert.match(await succeeds(['doctor', first.file]), /^warning +cluster .* use --user/m);
  // The endpoint belongs to a different member than the one that the file describes.
  assert.match(await succeeds([...as('root', 'doctor'), second.file]), /cluster healthy/);
  const anonymous = ['get', 'a', `--endpoints=${endpoint}`, `--cacert=${join(dir, 'ca.crt')}`];
  assert.notEqual((await command(anonymous)).code, 0);
  await running[0]?.said(/it presented no certificate/);

  const environment = { RAFTKV_TLS_DIR: join(dir, 'n1'), RAFTKV_LISTEN_CLIENT_URLS: endpoint };
  assert.equal((await run(process.execPath, [healthcheck], { environment })).code, 0);

  await certs('renew');
  const renewed = new X509Certificate(readFileSync(filesIn(join(dir, 'n1')).cert));
  assert.equal(await servedSerial(first.client), renewed.serialNumber);
  assert.equal(await succeeds(as('app', 'get app/a')), 'app/a\n1\n');
});
