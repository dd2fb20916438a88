import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { PROJECT } from '../support/programs.js';

const FILE = 'test/unit/kv/lease.test.ts';

function runTests(...args: string[]) {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  return spawnSync(process.execPath, ['test/run.js', ...args], {
    cwd: PROJECT,
    env,
    encoding: 'utf8',
  });
}

test('the runner fails if one of its arguments is misspelt or selects no test', () => {
  for (const wrong of [
    'unit/kv/laese.test.ts',
    'zzzz',
    '--quik',
    '--nightly',
    '--test-name-pattern=zzzz',
  ]) {
    assert.equal(runTests(FILE, wrong).status, 2, wrong);
  }
});

test('the runner passes --test-name-pattern on, and prints only a summary to a pipe', () => {
  const { status, stdout } = runTests('--test-name-pattern', 'revok', FILE);
  assert.equal(status, 0);
  assert.match(stdout, /^(running for .*\n)*# tests \d+\n# suites \d+\n# pass 1\n/);
});

test('the runner fails if a quick test ends the process that it shares with others', (t) => {
  // The runner assigns to `argv[1]` before it loads a test file.
  const code = `const path = process.argv[1];
    const exits = { get: () => path, set: () => process.exit(0) };
    if (process.env.NODE_TEST_CONTEXT) Object.defineProperty(process.argv, 1, exits);`;
  const { NODE_OPTIONS = '' } = process.env;
  t.after(() => (process.env['NODE_OPTIONS'] = NODE_OPTIONS));
  process.env['NODE_OPTIONS'] = `--import=data:text/javascript,${encodeURIComponent(code)}`;
  const { status, stdout } = runTests(FILE);
  assert.equal(status, 1);
  assert.match(stdout, /process.exit\(\) was called/);
});
