import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { Running } from '../cli/processes.js';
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

test('a failed member ends a process that has no listener for it', async () => {
  const script = join(dirname(process.argv[1] ?? ''), 'failure-child.js');
  const application = new Running([script, folder()], {}, { program: [process.execPath] });
  assert.equal(await application.ended, 1);
  assert.match(application.stderr, /member n1 has stopped[^]*NODE_FAILED/);
});
