import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { PROJECT, shell, workFolder } from '../support/programs.js';

test('before `npm ci`, each command says to run it', async () => {
  const clone = workFolder('clone');
  for (const path of ['package.json', 'bench', 'bin', 'proto', 'scripts', 'src', 'test']) {
    cpSync(join(PROJECT, path), join(clone, path), { recursive: true });
  }
  for (const command of [
    ...['start', 'test', 'build', 'lint', 'format', 'sim'].map((name) => `npm run -s ${name}`),
    'node test/run.js unit/kv',
    'node bin/raftkv dev',
  ]) {
    const output = await shell(`! ${command} 2>&1`, { cwd: clone });
    assert.match(output, /^.*run `npm ci.*\n$/, `${command} printed ${output}`);
  }
});
