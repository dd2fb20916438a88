// docker-compose.yml and the Dockerfile on a Docker engine.
import assert from 'node:assert/strict';
import { chownSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { command } from '../cli/in-process.js';
import { run } from '../clients/programs.js';
import { freePort } from '../cluster/ports.js';
import { Counter } from './counter.js';
import { assertMembers, eventually, idsOf, leaderOf, PROJECT } from './support.js';

const NAME = `raftkv-test-${process.pid}`;
const MEMBERS = ['raftkv1', 'raftkv2', 'raftkv3'];
const folder = mkdtempSync(join(tmpdir(), 'raftkv-compose-'));
const override = join(folder, 'override.yml');
const ports = [await freePort(), await freePort(), await freePort()];

// A cluster that you run from the same file keeps its ports and its image. The network of the host
// lets npm reach its registry in the same way as outside of Docker.
const services = MEMBERS.map(
  (member, place) => `
  ${member}:
    image: ${NAME}
    ports: !override ['127.0.0.1:${ports[place]}:2379']
    ${place === 0 ? 'build: { network: host }' : ''}`,
);
writeFileSync(override, `services:${services.join('')}\n`);

const settings = join(folder, '.env');
writeFileSync(settings, '');

/** @param more further Compose files */
function compose(line: string, more: readonly string[] = []): Promise<string> {
  const paths = [join(PROJECT, 'docker-compose.yml'), override, ...more];
  const files = paths.flatMap((path) => ['--file', path]);
  files.push('--env-file', settings);
  return run('docker', ['compose', '--project-name', NAME, ...files, ...line.split(' ')]);
}

async function members() {
  return assertMembers(await compose('exec -T raftkv1 raftkv status -w json'), MEMBERS, 3);
}

after(async () => {
  await compose('down --volumes --rmi all');
  rmSync(folder, { recursive: true });
});

describe('docker-compose.yml', () => {
  let counter: Counter;

  before(async () => {
    await compose('up --build --wait');
    // As in the README: the next command finds the cluster complete.
    await members();
    counter = await Counter.start({ endpoints: ports.map((port) => `127.0.0.1:${port}`) });
  });

  after(async () => {
    await counter?.stop();
    await compose('down --volumes');
  });

  test('status works from the host', async () => {
    const { code, stdout } = await command(['status', `--endpoints=127.0.0.1:${ports[0]}`]);
    assert.match(stdout, /^cluster healthy: 3 of 3 members/m);
    assert.equal(code, 0);
  });

  test('a member whose volume is deleted comes back by itself', (t) =>
    counter.during(t, async () => {
      const earlier = await members();
      const leader = leaderOf(earlier);
      await compose(`rm --stop --force ${leader}`);
      await run('docker', ['volume', 'rm', `${NAME}_${leader}`]);
      await compose('up --wait');
      const now = await members();
      const replaced = now.filter(({ id }) => !idsOf(earlier).includes(id));
      assert.deepEqual(
        replaced.map(({ member }) => member),
        [leader],
      );
    }));

  test('a leader that is killed starts again as the same member', (t) =>
    counter.during(t, async () => {
      const earlier = await members();
      await compose(`kill ${leaderOf(earlier)}`);
      await compose('up --wait');
      assert.deepEqual(idsOf(await eventually(members)), idsOf(earlier));
    }));

  test('down and up keep the data and the members', (t) =>
    counter.during(t, async () => {
      const earlier = await members();
      await compose('down');
      // In the reverse order, so that the containers get other addresses.
      for (const member of MEMBERS.toReversed()) await compose(`up --detach ${member}`);
      await compose('up --wait');
      assert.deepEqual(idsOf(await eventually(members)), idsOf(earlier));
    }));

  test('a backup can be saved in a container and copied out', async () => {
    await compose('exec -T raftkv1 raftkv snapshot save backup.db');
    await compose(`cp raftkv1:/tmp/backup.db ${folder}`);
    assert.equal((await command(['snapshot', 'status', join(folder, 'backup.db')])).code, 0);
  });

  // As in docs/how-to/compose.md.
  test('backups are turned on at one member after the other', (t) =>
    counter.during(t, async () => {
      writeFileSync(settings, 'BACKUP_DIR=/backups\nBACKUP_INTERVAL=5s\n');
      for (const member of MEMBERS) await compose(`up --wait --no-deps ${member}`);
      await eventually(members);
    }));

  test('a cluster that loses all data volumes returns from its backups', async () => {
    await counter.stop();
    const exec = (line: string) => compose(`exec -T raftkv1 ${line}`);
    const written = await exec('raftkv put saved yes -w json');
    const { revision } = (JSON.parse(written) as { header: { revision: number } }).header;
    await eventually(async () =>
      assert.match(await exec('ls /backups'), RegExp(`-r${revision}.db$`, 'm')),
    );
    await compose('down');
    await run('docker', ['volume', 'rm', ...MEMBERS.map((member) => `${NAME}_${member}`)]);
    await compose('up --wait');
    assert.equal((await exec('raftkv get saved --print-value-only')).trim(), 'yes');
  });
});

const CONTAINER_USER = 1000;
const canOwnKeys = [0, CONTAINER_USER].includes(process.getuid?.() ?? -1);

test('config/compose/tls.yml', { skip: !canOwnKeys && 'needs root for chown' }, async (t) => {
  const certs = join(folder, 'certs');
  await command(['certs', 'create', ...MEMBERS, '--clients=root', `--dir=${certs}`]);
  for (const member of MEMBERS) chownSync(join(certs, member, 'tls.key'), CONTAINER_USER, -1);
  // The same mounts, from the temporary folder.
  const tls = join(folder, 'tls.yml');
  const shipped = readFileSync(join(PROJECT, 'config/compose/tls.yml'), 'utf8');
  writeFileSync(tls, shipped.replaceAll('./certs/', `${certs}/`));
  t.after(() => compose('down --volumes', [tls]));
  await compose('up --build --wait', [tls]);
  assertMembers(await compose('exec -T raftkv1 raftkv status -w json', [tls]), MEMBERS, 3);
  const status = ['status', `--endpoints=https://localhost:${ports[0]}`];
  assert.equal((await command([...status, `--cert-dir=${join(certs, 'root')}`])).code, 0);
  assert.equal((await command([...status, `--cacert=${join(certs, 'ca.crt')}`])).code, 1);
});
