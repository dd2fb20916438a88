import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { shellExport, shellWord } from '../../../src/lib/shell.js';
import { needs } from '../../support/systems.js';

test('the shell reads a quoted word unchanged', needs('/bin/sh'), () => {
  const characters = Array.from({ length: 127 }, (_, code) => String.fromCharCode(code + 1));
  const words = ['', 'raftkv-main (1)', '請求書', ...characters.flatMap((c) => [c, `a${c}b`])];
  const script = `${shellExport('A', "it's $B")}; printf '%s\\0' "$A" `;
  const output = execFileSync('/bin/sh', ['-c', script + words.map(shellWord).join(' ')]);
  assert.deepEqual(output.toString().split('\0'), ["it's $B", ...words, '']);
});
