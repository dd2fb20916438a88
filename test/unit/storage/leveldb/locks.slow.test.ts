import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { test } from 'node:test';
import { Level } from 'level';
import { temporaryDirectory } from '../fixtures.js';

/* The numbers refer to the assumptions in src/storage/leveldb/README.md. */

const onPosix = { skip: process.platform === 'win32' };

const OPEN = `
const [module, location] = process.argv.slice(1);
new (require(module).Level)(location).open().then(() => 'opened', ({ cause }) => cause.code).then(console.log);`;

function openInAnotherProcess(location: string): string {
  const args = ['--eval', OPEN, createRequire(import.meta.url).resolve('level'), location];
  return execFileSync(process.execPath, args, { encoding: 'utf8' }).trim();
}

test('17. the file LOCK alone keeps other processes out', onPosix, async (t) => {
  const location = await temporaryDirectory(t);
  const level = new Level(location);
  await level.open();
  for (const name of readdirSync(location)) if (name !== 'LOCK') rmSync(join(location, name));
  assert.equal(openInAnotherProcess(location), 'LEVEL_LOCKED');
  await level.close();
  assert.equal(openInAnotherProcess(location), 'opened');
});

test('18. a second attempt of a process releases its lock', onPosix, async (t) => {
  const location = await temporaryDirectory(t);
  const level = new Level(location);
  await level.open();
  await assert.rejects(new Level(location).open());
  assert.equal(openInAnotherProcess(location), 'opened');
  await level.close();
});

test('18. with multithreading, the lock stays until its last user closes it', async (t) => {
  const location = await temporaryDirectory(t);
  const [first, second] = [1, 2].map(() => new Level(location, { multithreading: true }));
  await Promise.all([first!.open(), second!.open()]);
  await second!.close();
  assert.equal(openInAnotherProcess(location), 'LEVEL_LOCKED');
  await first!.close();
});
