import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { daemons, options } from '../../system/flags/daemon.js';
import { Running } from '../cli/processes.js';
import { executable } from '../cli/raftkv.js';

const { folder, place } = daemons();

const WITHOUT_PROC = `
const fs = require('node:fs');
const { readFileSync } = fs;
fs.readFileSync = (path, ...rest) =>
  readFileSync(String(path).startsWith('/proc/') ? '/missing' : path, ...rest);`;

test('a member knows its limit of open files without /proc, as on macOS', options, async (t) => {
  const preload = join(folder, 'without-proc.cjs');
  writeFileSync(preload, WITHOUT_PROC);
  const node = [process.execPath, '--require', preload, executable];
  const program = ['sh', '-c', 'ulimit -n 100; exec "$@"', 'sh', ...node] as const;
  const member = new Running((await place('n1')).args, {}, { program });
  t.after(() => member.kill());
  await member.said(/can open only 100 files|ready to serve/);
  assert.match(member.stderr, /can open only 100 files, but a member needs at least 256/);
});
