import assert from 'node:assert/strict';
import { mkdtemp, open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { replaceFile } from '../../../src/lib/files.js';
import { temporaryDirectory } from '../storage/fixtures.js';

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

test('writers of one file that overlap do not mix their contents', async (t) => {
  const folder = await temporaryDirectory(t);
  const path = join(folder, 'a');
  await replaceFile(path, async (first) => {
    await first.writeFile('first, ');
    await replaceFile(path, (second) => second.writeFile('second'));
    await first.writeFile('and longer');
    assert.equal(await readFile(path, 'utf8'), 'second');
  });
  assert.equal(await readFile(path, 'utf8'), 'first, and longer');
  assert.deepEqual(await readdir(folder), ['a']);
});
