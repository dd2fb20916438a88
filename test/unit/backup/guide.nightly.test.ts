// Runs the commands of docs/how-to/backups.md and restore.md on the cluster that systemd.md and
// users.md build: three hosts with TLS, and users without passwords. The commands are read from the
// pages. The test takes the place of systemd, and gives each host a folder for its absolute paths.
// The tests change one cluster, one after the other.
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import {
  documentedCommands,
  eventually,
  missing,
  readProjectFile,
} from '../../support/programs.js';
import { until } from '../../support/until.js';
import { enterSandbox, Sandbox } from '../../system/names/sandbox.js';
import { Running } from '../cli/processes.js';
import { executable, isBuilt } from '../cli/raftkv.js';

const skip = isBuilt ? missing('age', 'age-keygen') || enterSandbox() : 'needs npm run build';
const BACKUPS = 'docs/how-to/backups.md';
const RESTORE = 'docs/how-to/restore.md';
const MEMBERS = 'docs/how-to/members.md';
const SYSTEMD = 'docs/how-to/systemd.md';
const USERS = 'docs/how-to/users.md';
const SERVER = 'raftkv server --config-file raftkv.yaml';
const WITH_KEY = '--backup-key-file /etc/raftkv/backup.key';
const AS_ROOT = 'eval "$(raftkv certs settings root)"';

class Machine {
  constructor(
    readonly folder: string,
    private readonly enter: readonly string[] = [],
  ) {
    for (const path of ['etc', 'var/lib', 'var/log/raftkv']) {
      mkdirSync(join(folder, path), { recursive: true });
    }
  }

  withOwnPaths(text: string): string {
    return text.replace(/(?<= )\/(etc|var|backups)\b/g, `${this.folder}$&`);
  }

  start(script: string): Running {
    const environment = {
      PATH: [dirname(executable), dirname(process.execPath), process.env['PATH']].join(':'),
      ETCDCTL_DIAL_TIMEOUT: '60s',
      ETCDCTL_COMMAND_TIMEOUT: '60s',
    };
    const options = { program: [...this.enter, 'sh', '-ec'], cwd: this.folder, detached: true };
    return new Running([this.withOwnPaths(script)], environment, options);
  }

  async sh(script: string): Promise<string> {
    const running = this.start(script);
    assert.equal(await running.ended, 0, `${script}\n${running.output}`);
    return running.stdout;
  }
}

/** Kills a shell and the program that it runs. */
async function kill(shell: Running): Promise<void> {
  if (shell.isRunning) process.kill(-shell.pid, 'SIGKILL');
  await shell.ended;
}

describe('the backup guide, on a secured cluster', { skip }, () => {
  let admin: Machine;
  const hosts: Machine[] = [];
  const members: Running[] = [];
  const takenBlocks: string[] = [];

  function recipe(page: string, heading: string, blocks: number): string[] {
    const commands = documentedCommands(page, heading);
    assert.equal(commands.length, blocks, `the blocks in "${heading}"`);
    takenBlocks.push(...commands);
    return commands;
  }

  const host = (index: number) => hosts[index] as Machine;
  const asRoot = (script: string) => admin.sh(`${AS_ROOT}\n${script}`);
  const asApp = (line: string) => asRoot(`raftkv --cert-dir certs/app ${line}`);
  const values = async () => (await asApp('get --prefix app/ --print-value-only')).split('\n');
  const stopAll = () => Promise.all(members.splice(0).map(kill));

  async function start(machine: Machine, command = `${SERVER} ${WITH_KEY}`): Promise<void> {
    const member = machine.start(`cd /etc/raftkv; ${command}`);
    members.push(member);
    await member.said(/ready to serve/);
  }

  async function loseAllData(): Promise<void> {
    await stopAll();
    for (const machine of hosts) await machine.sh('rm -r /var/lib/raftkv');
  }

  async function assertRestored(expected: readonly string[]): Promise<void> {
    assert.deepEqual(await values(), [...expected, '']);
    await assert.rejects(asApp('get other'), /permission denied/);
  }

  before(async () => {
    const sandbox = await Sandbox.create();
    admin = new Machine(join(sandbox.folder, 'admin'));
    await admin.sh(documentedCommands(SYSTEMD, 'Make the certificates').join(''));
    const install = documentedCommands(SYSTEMD, 'Start each member')
      .join('')
      .replace(/^(useradd|systemctl|cp \S+\.service) .*\n| -o raftkv/gm, '');
    let names = '127.0.0.1 localhost\n';
    for (const number of [1, 2, 3]) {
      const { ipv4, enter } = await sandbox.addDualStackHost();
      names += `${ipv4} h${number}\n`;
      hosts.push(new Machine(join(sandbox.folder, `h${number}`), enter));
    }
    sandbox.write('/etc/hosts', names);
    for (const [index, machine] of hosts.entries()) {
      const name = `n${index + 1}`;
      const settings = readFileSync(join(admin.folder, `${name}.yaml`), 'utf8');
      writeFileSync(join(machine.folder, `${name}.yaml`), machine.withOwnPaths(settings));
      await machine.sh(`cp -r ../admin/certs/${name} .\n${install.replaceAll('n1', name)}`);
      // A busy machine must not cause an election.
      await machine.sh('echo "election-timeout: 5000" >> /etc/raftkv/raftkv.yaml');
    }
    await Promise.all(hosts.map((machine) => start(machine, SERVER)));
    await eventually(() => asRoot('raftkv status'));
    await admin.sh(documentedCommands(SYSTEMD, 'Enable users').join(''));
    const [, addApplication = ''] = documentedCommands(USERS, 'With certificates');
    await asRoot(addApplication);
  });

  after(stopAll);

  test('root cannot be given a password, but a second administrator can', async () => {
    await assert.rejects(asRoot('echo secret | raftkv user passwd root'), /add another user/);
    const [, , addAdministrator] = documentedCommands(USERS, 'With certificates');
    await asRoot(`echo secret | {\n${addAdministrator}}`);
    assert.match(await asApp('--user admin:secret user list'), /^root$/m);
  });

  test('encrypt backups', async () => {
    const [createKey = '', server] = recipe(BACKUPS, 'Encrypt backups', 1).join('').split('\n');
    await host(0).sh(`${createKey}
      for to in h2/etc/raftkv h3/etc/raftkv admin; do cp /etc/raftkv/backup.key ../$to; done`);
    await stopAll();
    // This makes the next backup due.
    for (const machine of hosts) await machine.sh('rm -f /backups/*');
    await Promise.all(hosts.map((machine) => start(machine, server)));
    const backups = () => hosts.flatMap(({ folder }) => readdirSync(join(folder, 'backups')));
    await until('there is a backup', () => backups().some((name) => name.endsWith('.db.age')));
    await admin.sh('set -- ../h?/backups/*.db.age; cp "$1" NAME.db.age');
    await admin.sh(/`(age -d .*)`/.exec(readProjectFile(BACKUPS))?.[1] ?? assert.fail());
    await admin.sh('raftkv snapshot status backup.db; rm backup.db');
  });

  test('save a backup now', async () => {
    await asApp('put app/saved saved');
    await asRoot(recipe(BACKUPS, 'Save a backup now', 1).join(''));
  });

  test('rehearse a restore', async () => {
    const [startCopy = '', check = ''] = recipe(BACKUPS, 'Rehearse a restore', 2);
    const backups = { 'backup.db': 2, 'NAME.db.age --backup-key-file backup.key': 1 };
    for (const [backup, keys] of Object.entries(backups)) {
      const copy = admin.start(`${AS_ROOT}\n${startCopy.replace('backup.db', backup)}`);
      try {
        await copy.said(/ready to serve/);
        assert.match(await asRoot(check), new RegExp(`"Count" : ${keys}\n`));
      } finally {
        await kill(copy);
      }
      await admin.sh('rm -r rehearsal');
    }
  });

  test('recover deleted keys', async () => {
    const [find = '', fromHistory = '', fromBackup = ''] = recipe(
      RESTORE,
      'Recover deleted keys',
      3,
    );
    await asApp('del --prefix app/');
    await asApp('put app/greeting newer');
    const [, revision = ''] = /revision (\d+) deleted 2 keys/.exec(await asRoot(find)) ?? [];
    await asRoot(fromHistory.replace('REVISION', revision));
    await assertRestored(['newer', 'saved']);

    await asRoot('raftkv del --prefix app/; raftkv compact now');
    await asRoot(fromBackup);
    await assertRestored(['hello', 'saved']);
  });

  test('a restore into the running cluster announces a small jump of the revision', async () => {
    await asApp('put app/greeting mistake');
    const restore = recipe(RESTORE, 'Go back to a backup', 1).join('').trim();
    const output = await asRoot(`echo yes | ${restore} --save-to undo.db`);
    assert.match(output, /revision jumps to about 100\b.*Restored .* at revision 100\./s);
    await assertRestored(['hello', 'saved']);
  });

  test('restore the cluster automatically', async () => {
    await eventually(() => admin.sh('ls ../h?/backups/*-a*.db.age'));
    await loseAllData();
    await Promise.all(hosts.map((machine) => start(machine)));
    assert.match(await asRoot('raftkv alarm disarm'), /RESTORED/);
    await assertRestored(['hello', 'saved']);
  });

  test('restore a backup', async () => {
    await loseAllData();
    await host(0).sh('cp ../admin/undo.db /backups/backup.db');
    const [command = ''] = recipe(RESTORE, 'When all members are lost', 1);
    const server = `${command.trim()} ${WITH_KEY}`;
    await Promise.all([start(host(0), server), start(host(1)), start(host(2))]);
    await assertRestored(['mistake', 'saved']);
  });

  test('restore by hand', async () => {
    const [withJoin = ''] = recipe(RESTORE, 'Restore by hand', 1);
    const [withInitialCluster = ''] = documentedCommands(MEMBERS, 'Restore a backup');
    // This cluster uses --join. backup.slow.test.ts starts members from such directories.
    await admin.sh(withInitialCluster);
    await loseAllData();
    await host(0).sh(`cp ../admin/backup.db .\n${withJoin}`);
    await start(host(0));
    await Promise.all([start(host(1)), start(host(2))]);
    await assertRestored(['hello', 'saved']);
  });

  test('the pages have no other commands', () => {
    const pages = readProjectFile(BACKUPS) + readProjectFile(RESTORE);
    assert.equal(takenBlocks.length, pages.match(/```(console|sh)\n/g)?.length);
  });
});
