import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity } from 'age-encryption';
import { PART_BYTES } from '../../../src/client/restore.js';
import { until } from '../../support/until.js';
import { fakeBucket } from '../../unit/backup/fake-s3.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { electionTimeoutMs } from './harness.js';
import { type Replica, scenario, type Three } from './replicas.js';

const FLAGS = [
  `--election-timeout=${electionTimeoutMs}`,
  '--bcrypt-cost=4',
  // A member that was down then gets a snapshot.
  '--snapshot-count=5',
  '--snapshot-catchup-entries=1',
];

scenario(
  '`snapshot restore` takes a running cluster back to a backup',
  FLAGS,
  async (replicas, t) => {
    const { objects } = await fakeBucket(t);
    const path = (name: string) => join(replicas.directory, name);
    writeFileSync(path('password'), 'secret');
    writeFileSync(path('key'), await generateX25519Identity());
    const key = `--backup-key-file=${path('key')}`;
    const flags = [
      `--initial-root-password-file=${path('password')}`,
      '--backup-dir=s3://b/',
      '--backup-retention=0',
      key,
    ];
    const [first, second, third] = (await replicas.create(3)) as Three;
    replicas.start(first, [...flags, `--audit-log=${path('audit')}`]);
    replicas.start(second, flags);
    replicas.start(third, [...flags, '--quota-backend-bytes=500000']);
    await Promise.all(replicas.all.map((replica) => replica.ready()));
    const at = ({ clientPort }: Replica, line: string, input = '', user = 'root:secret') => {
      const globals = [`--endpoints=127.0.0.1:${clientPort}`, '--command-timeout=60s'];
      return raftkv([...line.split(' '), ...globals, `--user=${user}`], { input });
    };
    const output = async (replica: Replica, line: string, input = '') => {
      const { code, stdout, stderr } = await at(replica, line, input);
      assert.equal(code, 0, stderr);
      return stdout;
    };
    const keysAt = async (replica: Replica) =>
      (await output(replica, 'get --prefix k --keys-only')).split(/\s+/).join('');
    const restore = `snapshot restore s3://b/chosen.db.age ${key}`;

    await until('there is a backup', () => /wrote backup/.test(replicas.log));
    const [firstBackup] = objects.keys();
    const ofFirst = await at(first, `snapshot restore s3://b/${firstBackup} ${key}`, 'no\n');
    assert.match(ofFirst.stdout, /has 0 keys and 1 user,/);

    // The backup has several parts. The third member would accept none that is so large.
    await output(first, 'put k1', 'x'.repeat(600_000));
    await output(first, `snapshot save s3://b/chosen.db.age ${key}`);
    const tooLarge = await at(first, `${restore} --yes`);
    assert.match(tooLarge.stderr, /nothing was restored: .* of the quota, and r3 has/);

    // A client that checks nothing, and then hangs.
    await output(first, `snapshot save ${path('plain.db')}`);
    const plain = readFileSync(path('plain.db'));
    const post = async (route: string, body: object, authorization = '') => {
      const url = `http://127.0.0.1:${first.clientPort}/v3/${route}`;
      const request = { method: 'POST', headers: { authorization }, body: JSON.stringify(body) };
      return (await (await fetch(url, request)).json()) as { token?: string; message?: string };
    };
    const { token } = await post('auth/authenticate', { name: 'root', password: 'secret' });
    await post('raftkv/restore', { id: 1, size_bytes: plain.length }, token);
    for (let offset = 0; offset < plain.length; offset += PART_BYTES) {
      const data = plain.toString('base64', offset, offset + PART_BYTES);
      await post('raftkv/upload', { id: 1, offset, data }, token);
    }
    const finished = await post('raftkv/restore', { id: 1, step: 'FINISH' }, token);
    assert.match(finished.message ?? '', /bytes of the quota, and r3 has 500000 bytes/);
    assert.match((await at(second, 'status')).stdout, /being restored.*snapshot cancel-restore/);
    await output(second, 'snapshot cancel-restore');

    const withoutKey = await at(first, `snapshot restore ${path('plain.db')} --yes`);
    assert.match(withoutKey.stderr, /nothing was restored: the cluster encrypts its backups/);
    const members = await output(first, 'member list');
    await third.kill();
    await output(first, 'del k1');
    await output(first, 'user add alice:a');

    assert.match((await at(first, `${restore} --yes`, '', 'alice:a')).stderr, /permission denied/);
    const declined = await at(first, restore, 'no\n');
    assert.match(declined.stdout, /has 1 key and 1 user,.*catch up when they return: r3/s);
    assert.match(declined.stdout, /The revision jumps to about 100\.\n- /);
    assert.match(declined.stderr, /nothing was restored/);

    const restored = await output(first, restore, 'yes\n');
    const [, timeline, saved] =
      /as timeline (\w+).*To undo it, restore (\S+)/s.exec(restored) ?? [];
    assert.match(first.log, /"keys":1,"users":1,.*restored a backup/);
    replicas.start(third, flags);
    await third.ready();
    assert.equal(await keysAt(third), 'k1');
    assert.equal(await output(third, 'member list'), members);
    assert.match(third.log, /receiving snapshot/);
    assert.match(readFileSync(path('audit'), 'utf8'), /Restore\/Restore.*"root".*FINISH.*chosen/);
    await until('a backup names the new timeline and its parent', () =>
      [...objects.keys()].some((name) => name.includes(`-h${timeline}-a`)),
    );

    const undo = ['snapshot', 'restore', `${saved}`, '--yes', `--save-to=${path('other.db.age')}`];
    const environment = {
      RAFTKV_ENDPOINTS: `127.0.0.1:${second.clientPort}`,
      RAFTKV_USER: 'root:secret',
      RAFTKV_COMMAND_TIMEOUT: '60s',
      RAFTKV_BACKUP_KEY_FILE: path('key'),
    };
    const undone = await raftkv(undo, { environment });
    assert.equal(undone.code, 0, undone.stderr);
    assert.equal(await keysAt(first), '');
  },
);
