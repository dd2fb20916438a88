import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { touchFiles } from '../../../src/embed/temporary-directory.js';

test('touched files look new to a cleaner of /tmp, also in folders', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'raftkv-touch-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const lock = join(directory, 'log', 'LOCK');
  mkdirSync(join(directory, 'log'));
  writeFileSync(lock, '');
  utimesSync(lock, 1, 1);
  await touchFiles(directory);
  assert.ok(statSync(lock).mtimeMs > 1_000);
  await touchFiles(join(directory, 'gone'));
});
