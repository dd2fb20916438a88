// The systemd unit on three machines, set up with the commands of docs/how-to/systemd.md. main.ts
// runs this file in namespaces of its own. The tests change one cluster, one after the other.
import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { run } from '../clients/programs.js';
import { Network } from './kubernetes/network.js';
import { Machine } from './machine.js';
import { assertMembers, eventually, idsOf, PROJECT } from './support.js';

assert.equal(process.pid, 1, 'run this file with `npm run test:deployments`');

const CONFIG = '/etc/raftkv/raftkv.yaml';
const AUDIT_LOG = '/var/log/raftkv/audit.log';
const NAMES = ['n1', 'n2', 'n3'];
/** Longer than RestartSec of the unit. */
const RESTART_MS = 3000;

const folder = mkdtempSync(join(tmpdir(), 'raftkv-systemd-'));
console.log(`The machines are in ${folder}, and stay there if a test fails.`);
process.once('exit', () => {
  if (!process.exitCode) rmSync(folder, { recursive: true });
});

const network = await Network.create(folder);
// systemd-nspawn keeps files there.
await run('mount', ['--mkdir', '--types', 'tmpfs', 'tmpfs', '/run/systemd']);
const places = [];
for (const host of ['admin', 'h1', 'h2', 'h3']) places.push({ host, ...(await network.addPod()) });
const hosts = places.map(({ address, host }) => `${address} ${host}\n`).join('');
const machines = places.map((place) => new Machine(place.host, folder, place, hosts));
const [admin, h1, h2, h3] = machines as [Machine, Machine, Machine, Machine];
const servers = [h1, h2, h3];

/** The blocks of commands in a section of the page. */
function documented(heading: string): string[] {
  const page = readFileSync(join(PROJECT, 'docs/how-to/systemd.md'), 'utf8');
  const section = page.split(/^## /m).find((text) => text.startsWith(`${heading}\n`)) ?? '';
  const blocks = section.match(/(?<=^```console\n)[^]*?(?=^```)/gm);
  assert.ok(blocks, `no commands in "${heading}"`);
  return blocks.map((block) => block.replace(/^\$ /gm, ''));
}

const raftkv = (command: string) =>
  admin.sh(`eval "$(raftkv certs settings root)"; raftkv ${command}`);
const show = (machine: Machine, property: string) =>
  machine.sh(`systemctl show raftkv --value --property=${property}`);
const journal = (machine: Machine) =>
  machine.sh('journalctl --sync; journalctl --unit=raftkv --output=cat');

async function settled() {
  for (const machine of servers) {
    await eventually(async () =>
      assert.equal(await show(machine, 'ActiveState'), 'active', await journal(machine)),
    );
  }
  return eventually(async () => assertMembers(await raftkv('status -w json'), NAMES, 3));
}

/** Runs `check` after `change` on h3, then puts back its configuration and restarts its member. */
async function withChange(change: string, check: () => Promise<void>): Promise<void> {
  await h3.sh(`systemctl stop raftkv; cp -a /etc/raftkv saved; ${change}`);
  try {
    await check();
  } finally {
    await h3.sh('systemctl stop raftkv; rm -r /etc/raftkv; mv saved /etc/raftkv');
    await h3.sh('systemctl start raftkv');
  }
}

async function assertStaysDown(exitCode: number, reason: RegExp): Promise<void> {
  await assert.rejects(h3.sh('systemctl start raftkv'));
  await sleep(RESTART_MS);
  const properties = ['ActiveState', 'NRestarts', 'ExecMainStatus'];
  const values = await Promise.all(properties.map((name) => show(h3, name)));
  assert.deepEqual(values, ['failed', '0', String(exitCode)]);
  assert.match(await h3.sh('systemctl status raftkv --full || true'), reason);
}

describe('the systemd unit', () => {
  before(async () => {
    await Promise.all(machines.map((machine) => machine.boot()));
    await admin.sh(documented('Make the certificates').join(''));
    for (const [place, machine] of servers.entries()) {
      const name = `n${place + 1}`;
      const home = join(machine.root, 'root');
      cpSync(join(admin.root, 'root/certs', name), join(home, name), { recursive: true });
      cpSync(join(admin.root, 'root', `${name}.yaml`), join(home, `${name}.yaml`));
      await machine.sh(documented('Start each member').join('').replaceAll('n1', name));
    }
    await settled();
    await admin.sh(documented('Enable users').join(''));
    await raftkv('put greeting hello');
  });

  after(() => Promise.all(machines.map((machine) => machine.kill())));

  test('systemd-analyze has no objection', async () => {
    assert.equal(await h1.sh('systemd-analyze verify raftkv.service 2>&1'), '');
  });

  test('members run without privileges or warnings, with a key that only root may read', async () => {
    assert.equal(await h1.sh('stat --format="%U %a" /etc/raftkv/tls/tls.key'), 'root 600');
    assert.equal(await h1.sh(`ps -o user= ${await show(h1, 'MainPID')}`), 'raftkv');
    assert.doesNotMatch(await journal(h1), /suspicious configuration/);
    await h1.sh(`raftkv config check ${CONFIG}`);
  });

  test('backups and the audit log are written', async () => {
    // The leader writes the first one.
    const check = 'for file in /backups/*.db; do raftkv snapshot status "$file"; done';
    await eventually(() => Promise.any(servers.map((machine) => machine.sh(check))));
    await eventually(async () => {
      const logs = await Promise.all(servers.map((machine) => machine.sh(`cat ${AUDIT_LOG}`)));
      assert.match(logs.join(), /AuthEnable/);
    });
  });

  test('reload reopens the audit log', async () => {
    const pid = await show(h1, 'MainPID');
    await h1.sh(`mv ${AUDIT_LOG} ${AUDIT_LOG}.old; systemctl reload raftkv`);
    await eventually(() => h1.sh(`test -f ${AUDIT_LOG}`));
    await raftkv('--endpoints=https://h1:2379 role add app');
    await eventually(() => h1.sh(`grep RoleAdd ${AUDIT_LOG}`));
    assert.equal(await show(h1, 'MainPID'), pid);
  });

  test('SIGHUP does not end a member without an audit log', () =>
    withChange(`sed -i /^audit-log/d ${CONFIG}; systemctl start raftkv`, async () => {
      const pid = await show(h3, 'MainPID');
      await h3.sh(`systemctl reload raftkv; kill -HUP ${pid}`);
      await raftkv('--endpoints=https://h3:2379 get greeting');
      assert.equal(await show(h3, 'MainPID'), pid);
    }));

  test('a renewed certificate is used without a restart', async () => {
    await admin.sh('raftkv certs renew');
    h1.write('/etc/raftkv/tls/tls.crt', await admin.sh('cat certs/n1/tls.crt'));
    await raftkv('--endpoints=https://h1:2379 get greeting');
    assert.match(await journal(h1), /reloaded certificates/);
  });

  test('the configuration, a peer secret and a key for tokens may be for root only', () =>
    withChange(
      `cd /etc/raftkv; printf %032d 1 > peer-secret; printf %032d 2 > jwt.key
      cat >> ${CONFIG} <<END
peer-secret-file: /etc/raftkv/peer-secret
peer-secret-optional: true
auth-token: jwt,sign-method=HS256,priv-key=/etc/raftkv/jwt.key
END
      chmod -R go-rwx .`,
      async () => {
        await h3.sh('systemctl start raftkv');
        assert.match(await journal(h3), /tls.crt is a copy by systemd, so a renewal needs/);
      },
    ));

  test('a revocation list that the member could not read again is refused', () =>
    withChange(
      `install -m 0600 /dev/null /etc/raftkv/crl; echo "client-crl-file: /etc/raftkv/crl" >> ${CONFIG}`,
      () => assertStaysDown(2, /crl is not accessible to this user/),
    ));

  test('a wrong option is not tried again', () =>
    withChange(`echo "backup-intervall: 1h" >> ${CONFIG}`, () =>
      assertStaysDown(2, /raftkv.yaml:\d+: backup-intervall: unknown key/),
    ));

  test('an interval for backups without a place for them is an error', () =>
    withChange(`sed -i /^backup-dir/d ${CONFIG}`, async () => {
      await assert.rejects(
        h3.sh(`raftkv config check ${CONFIG}`),
        /no backups are written without/,
      );
      await assertStaysDown(2, /no backups are written without/);
    }));

  test('a file that is too large for a credential is not tried again', () =>
    withChange('head --bytes=2M /dev/zero > /etc/raftkv/large', () =>
      assertStaysDown(243, /CREDENTIALS/),
    ));

  test('data-dir in the file says where the data are', async () => {
    const earlier = await settled();
    await h2.sh(`systemctl stop raftkv; mkdir /data; mv /var/lib/raftkv /data/raftkv
      sed -i 's|^data-dir:.*|data-dir: /data/raftkv|' ${CONFIG}; systemctl start raftkv`);
    assert.equal(await h2.sh('ls /var/lib/raftkv'), '');
    assert.deepEqual(idsOf(await settled()), idsOf(earlier));
    await h2.sh(`systemctl stop raftkv; mv -T /data/raftkv /var/lib/raftkv
      sed -i 's|^data-dir:.*|data-dir: /var/lib/raftkv|' ${CONFIG}; systemctl start raftkv`);
  });

  test('a member that is killed starts again', async () => {
    const earlier = await settled();
    await h1.sh('systemctl kill --signal=KILL raftkv');
    await eventually(async () => assert.equal(await show(h1, 'NRestarts'), '1'));
    assert.deepEqual(idsOf(await settled()), idsOf(earlier));
  });

  test('during a rolling restart, each member serves when systemctl returns', async () => {
    for (const machine of servers) {
      await machine.sh('systemctl restart raftkv');
      await raftkv(`--endpoints=https://${machine.host}:2379 put restarted ${machine.host}`);
    }
  });

  test('the cluster comes back after all machines were killed', async () => {
    const earlier = await settled();
    await Promise.all(servers.map((machine) => machine.kill()));
    await Promise.all(servers.map((machine) => machine.boot()));
    assert.deepEqual(idsOf(await settled()), idsOf(earlier));
    assert.equal(await raftkv('get restarted --print-value-only'), 'h3');
  });

  const [moveData = '', chooseFile = '', startAgain = ''] = documented('Restore a backup');

  async function restore(choose: () => Promise<unknown>): Promise<string> {
    await Promise.all(servers.map((machine) => machine.sh(moveData)));
    await choose();
    await Promise.all(servers.map((machine) => machine.sh(startAgain)));
    await eventually(async () => assert.match(await raftkv('alarm disarm'), /alarm:RESTORED/));
    await settled();
    assert.match(await raftkv('auth status'), /Status: true/);
    return raftkv('get greeting --print-value-only');
  }

  test('a restore begins with the newest scheduled backup, and not with the old data', async () => {
    await raftkv('snapshot save backup.db');
    await raftkv('put greeting scheduled');
    await h2.sh(`sed -i 's/^backup-interval:.*/backup-interval: 2s/' ${CONFIG}
      rm -f /backups/*; systemctl restart raftkv`);
    await eventually(() => h2.sh('ls /backups/*.db'));
    assert.equal(await restore(() => Promise.resolve()), 'scheduled');
    const logs = await Promise.all(servers.map(journal));
    assert.match(logs.join(), /restored a backup, all changes after it are lost/);
  });

  test('a restore begins with a file that one machine has', async () => {
    h3.write('/root/backup.db', readFileSync(join(admin.root, 'root/backup.db')));
    assert.equal(await restore(() => h3.sh(chooseFile)), 'hello');
  });
});
