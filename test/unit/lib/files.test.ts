import assert from 'node:assert/strict';
import { mkdtemp, open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { replaceFile } from '../../../src/lib/files.js';

test('replaces a file only when its new content is complete', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'raftkv-files-'));
  t.after(() => rm(folder, { recursive: true }));
  const path = join(folder, 'a');
  await writeFile(path, 'old');
  const broken = replaceFile(path, async (file) => {
    await file.writeFile('ne');
    throw new Error('no more data');
  });
  await assert.rejects(broken, /no more data/);
  assert.deepEqual(await readdir(folder), ['a']);
  assert.equal(await readFile(path, 'utf8'), 'old');
  await replaceFile(path, async (file, partialPath) => {
    await file.writeFile('new');
    assert.equal(await readFile(partialPath, 'utf8'), 'new');
    assert.equal(await readFile(path, 'utf8'), 'old');
  });
  assert.deepEqual(await readdir(folder), ['a']);
  assert.equal(await readFile(path, 'utf8'), 'new');
});

test('replaces a file that another program has open for a moment', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'raftkv-files-'));
  t.after(() => rm(folder, { recursive: true }));
  const path = join(folder, 'a');
  const scanner = await open(path, 'w');
  const replaced = replaceFile(path, (file) => file.writeFile('new'));
  await Promise.race([replaced, sleep(100)]).finally(() => scanner.close());
  await replaced;
  assert.equal(await readFile(path, 'utf8'), 'new');
});
