// The systemd unit on three machines, set up with the commands of docs/how-to/systemd.md. The tests
// change one cluster, one after the other.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { filesIn } from '../../../src/tls/certificate-folder.js';
import { documentedCommands, eventually, shell } from '../../support/programs.js';
import { Sandbox } from '../names/sandbox.js';
import { Machine } from './machine.js';
import { assertMembers, assertReplaced, testPlanned } from './support.js';

const CONFIG = '/etc/raftkv/raftkv.yaml';
const AUDIT_LOG = '/var/log/raftkv/audit.log';
const NAMES = ['n1', 'n2', 'n3'];
/** Longer than RestartSec of the unit. */
const RESTART_MS = 3000;

const sandbox = await Sandbox.create();
// systemd-nspawn keeps files there.
await shell('mount --mkdir --types tmpfs tmpfs /run/systemd');
const admin = await Machine.create('admin', sandbox);
const h1 = await Machine.create('h1', sandbox);
const h2 = await Machine.create('h2', sandbox);
const h3 = await Machine.create('h3', sandbox);
const servers = [h1, h2, h3];
const onServers = <T>(action: (machine: Machine) => Promise<T>) => Promise.all(servers.map(action));

const documented = (heading: string) => documentedCommands('docs/how-to/systemd.md', heading);
const asRoot = (line: string) => admin.sh(`eval "$(raftkv certs settings root)"; ${line}`);
const raftkv = (command: string) => asRoot(`raftkv ${command}`);
const show = (machine: Machine, property: string) =>
  machine.sh(`systemctl show raftkv --value --property=${property}`);
const journal = (machine: Machine) =>
  machine.sh('journalctl --sync; journalctl --unit=raftkv --output=cat');

const { ca: caFile, cert: certFile, key: keyFile } = filesIn(`${admin.root}/root/certs/root`);
const endpoints = servers.map(({ name }) => `https://${name}:2379`);
const clients = { endpoints, tls: { caFile, certFile, keyFile } };

const settled = () => eventually(() => assertMembers(asRoot, NAMES));

/** Tests h3 after `change`, and then puts back its configuration and restarts its member. */
function testChange(title: string, change: string, check: () => Promise<void>): void {
  test(title, async (t) => {
    await h3.sh(`systemctl stop raftkv; cp -a /etc/raftkv saved; ${change}`);
    t.after(() =>
      h3.sh(
        'systemctl stop raftkv; rm -r /etc/raftkv; mv saved /etc/raftkv; systemctl start raftkv',
      ),
    );
    await check();
  });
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
    await Promise.all([admin.boot(), onServers((machine) => machine.boot())]);
    await admin.sh(documented('Make the certificates').join(''));
    for (const machine of servers) {
      const name = machine.name.replace('h', 'n');
      await shell(`cd ${admin.root}/root; cp -a certs/${name} ${name}.yaml ${machine.root}/root`);
      await machine.sh(documented('Start each member').join('').replaceAll('n1', name));
    }
    await settled();
    await admin.sh(documented('Enable users').join(''));
    await raftkv('put greeting hello');
  });

  after(() => Promise.all([admin.kill(), onServers((machine) => machine.kill())]));

  test('systemd-analyze reports no problem', async () => {
    assert.equal(await h1.sh('systemd-analyze verify raftkv.service 2>&1'), '');
  });

  test('members run without privileges or warnings, with a key that only root may read', async () => {
    assert.equal(await h1.sh('stat --format="%U %a" /etc/raftkv/tls/tls.key'), 'root 600');
    assert.equal(await h1.sh(`ps -o user= ${await show(h1, 'MainPID')}`), 'raftkv');
    assert.doesNotMatch(await journal(h1), /suspicious configuration/);
    await h1.sh(`raftkv config check ${CONFIG}`);
  });

  test('backups are written', async () => {
    // The leader writes the first one.
    const check = 'for file in /backups/*.db; do raftkv snapshot status "$file"; done';
    await eventually(() => Promise.any(servers.map((machine) => machine.sh(check))));
  });

  test('reload reopens the audit log', async () => {
    const pid = await show(h1, 'MainPID');
    await h1.sh(`mv ${AUDIT_LOG} ${AUDIT_LOG}.old; systemctl reload raftkv`);
    await eventually(() => h1.sh(`test -f ${AUDIT_LOG}`));
    await raftkv('--endpoints=https://h1:2379 role add app');
    await eventually(() => h1.sh(`grep RoleAdd ${AUDIT_LOG}`));
    assert.equal(await show(h1, 'MainPID'), pid);
  });

  testChange(
    'SIGHUP does not end a member without an audit log',
    `sed -i /^audit-log/d ${CONFIG}; systemctl start raftkv`,
    async () => {
      const pid = await show(h3, 'MainPID');
      await h3.sh(`systemctl reload raftkv; kill -HUP ${pid}`);
      await raftkv('--endpoints=https://h3:2379 get greeting');
      assert.equal(await show(h3, 'MainPID'), pid);
    },
  );

  test('a renewed certificate is used without a restart', async () => {
    await admin.sh('raftkv certs renew');
    await shell(`cp ${admin.root}/root/certs/n1/tls.crt ${h1.root}/etc/raftkv/tls`);
    await raftkv('--endpoints=https://h1:2379 get greeting');
    assert.match(await journal(h1), /reloaded certificates/);
  });

  testChange(
    'the configuration, a peer secret and a key for tokens may be for root only',
    `cd /etc/raftkv; printf %032d 1 > peer-secret; printf %032d 2 > jwt.key
    cat >> ${CONFIG} <<END
peer-secret-file: /etc/raftkv/peer-secret
peer-secret-optional: true
auth-token: jwt,sign-method=HS256,priv-key=/etc/raftkv/jwt.key
END
    chmod -R go-rwx .; systemctl start raftkv`,
    async () => assert.match(await journal(h3), /tls.crt is a copy made by systemd, so the member/),
  );

  testChange(
    'a revocation list that the member could not read again is refused',
    `install -m 0600 /dev/null /etc/raftkv/crl; echo "client-crl-file: /etc/raftkv/crl" >> ${CONFIG}`,
    () => assertStaysDown(2, /crl is not accessible to this user/),
  );

  testChange(
    'an interval for backups without a destination causes no restart loop',
    `sed -i /^backup-dir/d ${CONFIG}`,
    () => assertStaysDown(2, /no backups are written without/),
  );

  testChange(
    'a file that is too large for a credential causes no restart loop',
    'head --bytes=2M /dev/zero > /etc/raftkv/large',
    () => assertStaysDown(243, /CREDENTIALS/),
  );

  test('data-dir in the file says where the data are', async () => {
    const earlier = await settled();
    await h2.sh(`systemctl stop raftkv; mkdir /data; mv /var/lib/raftkv /data/raftkv
      sed -i 's|^data-dir:.*|data-dir: /data/raftkv|' ${CONFIG}; systemctl start raftkv`);
    assert.equal(await h2.sh('ls /var/lib/raftkv'), '');
    assertReplaced(earlier, await settled());
    await h2.sh(`systemctl stop raftkv; mv -T /data/raftkv /var/lib/raftkv
      sed -i 's|^data-dir:.*|data-dir: /var/lib/raftkv|' ${CONFIG}; systemctl start raftkv`);
  });

  test('a member that is killed starts again', async () => {
    const earlier = await settled();
    await h1.sh('systemctl kill --signal=KILL raftkv');
    await eventually(async () => assert.equal(await show(h1, 'NRestarts'), '1'));
    assertReplaced(earlier, await settled());
  });

  testPlanned('in a rolling restart, a member serves when systemctl returns', clients, async () => {
    for (const machine of servers) {
      await machine.sh('systemctl restart raftkv');
      await raftkv(`--endpoints=https://${machine.name}:2379 put restarted ${machine.name}`);
    }
  });

  test('the cluster comes back after all machines were killed', async () => {
    const earlier = await settled();
    await onServers((machine) => machine.kill());
    await onServers((machine) => machine.boot());
    assertReplaced(earlier, await settled());
    assert.equal(await raftkv('get restarted --print-value-only'), 'h3');
  });

  const [moveData = '', chooseFile = '', startAgain = ''] = documented('Restore a backup');

  /** @param choose commands for h3 that choose a backup */
  async function restore(choose = ''): Promise<string> {
    await onServers((machine) => machine.sh(moveData));
    await h3.sh(choose);
    await onServers((machine) => machine.sh(startAgain));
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
    assert.equal(await restore(), 'scheduled');
  });

  test('a restore begins with a file that one machine has', async () => {
    await shell(`cp ${admin.root}/root/backup.db ${h3.root}/root`);
    assert.equal(await restore(chooseFile), 'hello');
  });
});
