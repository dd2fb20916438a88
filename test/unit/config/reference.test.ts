import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { optionList } from '../../../src/config/options.js';
import { requireBootstrap, type ServerConfig } from '../../../src/config/server-config.js';
import { loadConfig } from './load.js';
import { exampleFile, optionReference, unsupportedReference } from './pages.js';

const folder = fileURLToPath(new URL('../../../config', import.meta.url));
const read = (name: string): string => readFileSync(join(folder, name), 'utf8');

/** Everything after this heading of config/README.md is generated. */
const TABLE_HEADING = '## All options\n\n';

const tables = `${optionReference()}
## Flags of etcd that raftkv does not have

Names with \`experimental-\` in front mean the same. The log contains a line for each flag that is ignored.

${unsupportedReference()}`;

// `npm run rewrite` regenerates these files.
if (process.env['npm_lifecycle_event'] === 'rewrite') {
  const [introduction = ''] = read('README.md').split(TABLE_HEADING);
  writeFileSync(join(folder, 'README.md'), introduction + TABLE_HEADING + tables);
  writeFileSync(join(folder, 'raftkv.example.yaml'), exampleFile());
}

async function load(...args: string[]): Promise<ServerConfig> {
  const { config, warnings } = await loadConfig({ args, environment: {}, stderrIsTerminal: false });
  assert.deepEqual(warnings, []);
  return config;
}

test('the tables in config/README.md are up to date', () => {
  const [, current] = read('README.md').split(TABLE_HEADING);
  assert.equal(current, tables, 'run npm run rewrite');
});

test('config/raftkv.example.yaml is up to date', () => {
  assert.equal(read('raftkv.example.yaml'), exampleFile());
});

test('the example file with every key uncommented is accepted and changes nothing', async () => {
  const uncommented = exampleFile()
    .split('\n')
    .filter((line) => /^(# )?[a-z-]+:( |$)/.test(line))
    .map((line) => line.replace(/^# /, ''));
  assert.deepEqual(await load('--config-file', join(folder, 'raftkv.example.yaml')), await load());
  assert.equal(uncommented.length, optionList.length);
  const scratch = mkdtempSync(join(tmpdir(), 'raftkv-example-'));
  try {
    const path = join(scratch, 'all.yaml');
    writeFileSync(path, uncommented.join('\n'));
    // A schedule without a destination is an error.
    const destination = '--backup-dir=/backups';
    assert.deepEqual(await load('--config-file', path, destination), await load(destination));
  } finally {
    rmSync(scratch, { recursive: true });
  }
});

test('the three files of config/ describe the same cluster of three', async () => {
  const members = await Promise.all(
    ['n1', 'n2', 'n3'].map((name) => load('--config-file', join(folder, `${name}.yaml`))),
  );
  assert.deepEqual(
    members.map(({ name }) => name),
    ['n1', 'n2', 'n3'],
  );
  assert.equal(new Set(members.map((config) => requireBootstrap(config).clusterId)).size, 1);
  assert.equal(new Set(members.map((config) => requireBootstrap(config).memberId)).size, 3);
  assert.deepEqual(
    members.map(({ listenClientUrls }) => listenClientUrls[0]?.port),
    [2379, 22379, 32379],
  );
});
