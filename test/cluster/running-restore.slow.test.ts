import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity } from 'age-encryption';
import { raftkv } from '../cli/raftkv.js';
import { until } from '../until.js';
import { electionTimeoutMs } from './harness.js';
import { type Replica, scenario, type Three } from './replicas.js';

const FLAGS = [
  `--election-timeout=${electionTimeoutMs}`,
  '--bcrypt-cost=4',
  // A member that was down then gets a snapshot.
  '--snapshot-count=5',
  '--snapshot-catchup-entries=1',
];

scenario('`snapshot restore` takes a running cluster back to a backup', FLAGS, async (replicas) => {
  const path = (name: string) => join(replicas.directory, name);
  writeFileSync(path('password'), 'secret');
  writeFileSync(path('key'), await generateX25519Identity());
  mkdirSync(path('backups'));
  const key = `--backup-key-file=${path('key')}`;
  const flags = [
    `--initial-root-password-file=${path('password')}`,
    `--backup-dir=${path('backups')}`,
    '--backup-interval=1s',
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
  const restore = `snapshot restore ${path('backups/chosen.db.age')} ${key}`;

  // The backup has several parts. The third member would accept none that is so large.
  await output(first, 'put k1', 'x'.repeat(600_000));
  await output(first, `snapshot save ${path('backups/chosen.db.age')} ${key}`);
  const tooLarge = await at(first, `${restore} --yes`);
  assert.match(tooLarge.stderr, /nothing was restored: .* of the quota, and r3 has/);
  const members = await output(first, 'member list');
  await third.kill();
  await output(first, 'del k1');
  await output(first, 'user add alice:a');

  assert.match((await at(first, `${restore} --yes`, '', 'alice:a')).stderr, /permission denied/);
  const declined = await at(first, restore, 'no\n');
  assert.match(declined.stdout, /has 1 keys and 1 users.*follow when they return: r3/s);
  assert.match(declined.stderr, /nothing was restored/);

  const restored = await output(first, restore, 'yes\n');
  const [, timeline, saved] = /as timeline (\w+).*To undo it, restore (\S+)/s.exec(restored) ?? [];
  replicas.start(third, flags);
  await third.ready();
  assert.equal(await keysAt(third), 'k1');
  assert.equal(await output(third, 'member list'), members);
  assert.match(third.log, /receiving snapshot/);
  assert.match(readFileSync(path('audit'), 'utf8'), /Restore\/Restore.*"root".*FINISH.*chosen/);
  await until('a backup names the new timeline and its parent', () =>
    readdirSync(path('backups')).some((name) => name.includes(`-h${timeline}-a`)),
  );

  await output(second, `snapshot restore ${saved} ${key} --yes --save-to=${path('other.db.age')}`);
  assert.equal(await keysAt(first), '');
});
