import assert from 'node:assert/strict';
import { mkdirSync, readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { optionList } from '../../../src/config/options.js';
import { startNode } from '../../../src/index.js';
import { workFolder } from '../../support/programs.js';
import { command } from '../cli/in-process.js';
import { loadConfig } from './load.js';

const folder = workFolder('paths');
process.chdir(folder);
after(() => process.chdir(tmpdir()));

const load = (args: string[], environment = {}) =>
  loadConfig({ args, environment, stderrIsTerminal: false });

const MISTAKES = [
  'data\r',
  'volume\r/data',
  'data\n',
  'data ',
  'data\u00a0',
  ' data',
  '\ufeffdata',
  '"data"',
  "'data'",
  'data"',
  'volume/"data"/n1',
  '`pwd`/data',
  '~/data',
  '$HOME/data',
  'x/$HOME',
  'x/$home',
  'volume/${NAME}',
  'volume/member-$(POD_NAME)',
  '%APPDATA%/data',
  'volume/member-%COMPUTERNAME%',
  'data # the volume',
  'data #n1',
  'volume /data/',
  'volume/ data',
  '\u201cdata\u201d',
  '\u2018data\u2019',
  'donn\ufffdes',
  '\u202adata',
  'data\u200b',
];

test('a data directory with what a shell or an editor has left in it is refused', async () => {
  const message = /does not exist, and has (".+" \()?U\+\w+\)?, which would become part of it/;
  for (const path of MISTAKES) {
    await assert.rejects(load([], { RAFTKV_DATA_DIR: path }), { message });
    await assert.rejects(startNode({ dataDir: path }), { code: 'CONFIG_INVALID', message });
  }
  assert.deepEqual(readdirSync(folder), []);
});

test('every path among the options of the server is checked', async () => {
  const paths = optionList.filter(({ flag, kind }) => /-(dir|file)$|path/.test(kind.label + flag));
  assert.ok(paths.length > 20);
  for (const flag of [...paths.map((option) => option.flag), 'config-file', 'log-outputs']) {
    await assert.rejects(load([`--${flag}=~/x`]), { message: RegExp(`^--${flag}: the path "~`) });
  }
  const jwt = '--auth-token=jwt,sign-method=HS256,priv-key=~/x';
  await assert.rejects(load([jwt]), /--auth-token: priv-key: the path "~/);
  await assert.rejects(load(['--backup-dir=s3://bucket/prefix\r']), /ends with a space or a line/);
});

test('the paths of commands are checked', async () => {
  for (const line of [
    'dev --data-dir ~/x',
    'dev --restore ~/x',
    'certs create n1=localhost --dir ~/x',
    'snapshot save ~/x',
    'snapshot save a.db --data-dir ~/x',
    'snapshot save a.db --data-dir a --wal-dir ~/x',
    'snapshot save a.db --backup-key-file ~/x',
    'snapshot status a.db --backup-key-file ~/x',
    'snapshot restore a.db --data-dir ~/x',
    'snapshot restore a.db --data-dir a --wal-dir ~/x',
    'snapshot restore a.db --save-to ~/x',
    'get a --data-dir ~/x',
    'get a --cert-dir ~/x',
    'get a --cacert ~/x',
    'get a --cert ~/x',
    'get a --key ~/x',
  ]) {
    const { code, stderr } = await command(line.split(' '));
    assert.notEqual(code, 0, line);
    assert.match(stderr, /the path "~\/x" does not exist/, line);
  }
  assert.deepEqual(readdirSync(folder), []);
});

test('unusual names are accepted, and so is any path that exists', async () => {
  const existing = ['~/data', '$HOME/data', "'data'", ' data', 'volume/${NAME}', 'disk #2'];
  for (const path of existing) mkdirSync(path, { recursive: true });
  const unusual = ['my data', "james'/data", 'data~', 'RUNNER~1/c$/50%', './~data'];
  unusual.push('disk #2/new', 'C# data', 'caf%C3%A9%EF%BB', 'a\u200cb');
  for (const path of [...existing, ...unusual, join(folder, 'volume/${NAME}/new')]) {
    assert.equal((await load([`--data-dir=${path}`])).config.dataDir, path);
  }
  const { config } = await load(['--backup-dir=s3://bucket/$prefix /']);
  assert.equal(config.backups?.directory, 's3://bucket/$prefix /');
});
