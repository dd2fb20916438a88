import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { VERSION } from '../../src/lib/version.js';
import { temporaryDirectory } from '../unit/storage/fixtures.js';

const { commitOf } = (await import(new URL('../../proto/commit.js', import.meta.url).href)) as {
  commitOf: (root: string) => string;
};

test('--version names the version and the commit', () => {
  const raftkv = fileURLToPath(new URL('../../bin/raftkv', import.meta.url));
  const lines = execFileSync(raftkv, ['--version'], { encoding: 'utf8' }).split('\n');
  assert.deepEqual(lines.slice(0, 2), [`raftkv version: ${VERSION}`, 'API version: 3.7']);
  assert.match(lines[2] ?? '', /^Git commit: ([0-9a-f]{12,}(-modified)?|unknown)$/);
});

test(
  'a build says if its sources differ from their commit, or have none',
  { skip: spawnSync('git', ['--version']).status !== 0 && 'git is not installed' },
  async (t) => {
    const root = await temporaryDirectory(t);
    const settings = ['user.name=test', 'user.email=test@localhost', 'commit.gpgsign=false'];
    const git = (...args: string[]) =>
      execFileSync('git', [...settings.flatMap((setting) => ['-c', setting]), ...args], {
        cwd: root,
        encoding: 'utf8',
        stdio: 'pipe',
      });
    git('init');
    assert.equal(commitOf(root), 'unknown');
    git('commit', '--allow-empty', '--message=first');
    const commit = git('rev-parse', 'HEAD').slice(0, 12);
    assert.equal(commitOf(root), commit);
    writeFileSync(join(root, 'new.ts'), '');
    assert.equal(commitOf(root), `${commit}-modified`);

    const copy = join(root, 'vendor');
    mkdirSync(copy);
    t.after(() => delete process.env['SOURCE_COMMIT']);
    process.env['SOURCE_COMMIT'] = '';
    assert.equal(commitOf(copy), 'unknown');
    process.env['SOURCE_COMMIT'] = 'given';
    assert.equal(commitOf(copy), 'given');
  },
);
