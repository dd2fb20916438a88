import assert from 'node:assert/strict';
import { bootstrap } from '../../system/cluster/harness.js';
import { isAlive, Running } from '../../unit/cli/processes.js';
import { executable } from '../../unit/cli/raftkv.js';
import { buildTests } from './build.js';

/** embed/embed.go appends the address to `--join`. */
const RAFTKV = `${executable} server${bootstrap === 'join' ? ' --voters 1 --join' : ''}`;

/**
 * Resolves to the output, and the names of the tests that passed, such as `TestList/limit`.
 *
 * @param server the command that starts a server, separated by spaces
 */
async function runTests(cwd: string, server: string, pattern: string) {
  const flags = ['-test.v', '-test.timeout=30m', `-test.run=${pattern}`];
  const options = { program: ['./storage.test'], cwd, detached: true };
  const tests = new Running(flags, { STORAGE_SERVER: server }, options);
  // The process group contains the servers, which would outlive tests that panic.
  process.once('exit', () => isAlive(-tests.pid) && process.kill(-tests.pid, 'SIGKILL'));
  await tests.ended;
  const passed: string[] = tests.output.match(/(?<=--- PASS: )\S+/g) ?? [];
  console.log(`  ${server} passes ${passed.length} tests and subtests`);
  return { passed, output: tests.output };
}

/** Asserts that raftkv passes all tests of a package that etcd passes. */
export async function compareStorageTests(name: string, pattern: string): Promise<void> {
  const folder = await buildTests(name);
  const etcd = await runTests(folder, 'etcd', pattern);
  assert.ok(etcd.passed.length > 0, etcd.output);
  const { passed } = await runTests(folder, RAFTKV, pattern);
  const failed = etcd.passed.filter((test) => !passed.includes(test));
  if (failed.length === 0) return;

  // Some tests have time limits that they miss on a busy machine.
  console.log(`  repeating what only etcd passed: ${failed.join(', ')}`);
  const parents = failed.map((test) => test.replace(/\/.*/, ''));
  const repeated = await runTests(folder, RAFTKV, `^(${parents.join('|')})$`);
  const failedAgain = failed.filter((test) => !repeated.passed.includes(test));
  assert.deepEqual(
    failedAgain,
    [],
    `${repeated.output}\nOnly etcd passes ${failedAgain.join(', ')}`,
  );
}
