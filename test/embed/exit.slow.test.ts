import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { cleanUp, folder } from './support.js';

after(cleanUp);

/**
 * Longer than a start and a close take on a slow machine, shorter than anything that would hold the
 * process by mistake.
 */
const PATIENCE_MS = 60_000;

test('a process exits after close()', async () => {
  // The compiled file, beside this one.
  const script = join(dirname(process.argv[1] ?? ''), 'exit-child.js');
  const child = spawn(process.execPath, [script, folder()], {
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: PATIENCE_MS,
  });
  let out = '';
  child.stdout.on('data', (data: Buffer) => (out += data.toString()));
  const [code, signal] = (await once(child, 'close')) as [number | null, string | null];
  assert.deepEqual([code, signal, out], [0, null, 'closed\n']);
});
