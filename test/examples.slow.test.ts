import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const run = promisify(execFile);
const root = resolve(dirname(fileURLToPath(import.meta.url)), '..');

const TIMEOUT_MS = 120_000;

/** Lines that each example prints. */
const EXPECTED: Readonly<Record<string, readonly RegExp[]>> = {
  'lock.ts': [/^anna holds jobs\/invoices with token \d+$/m, /^3 rows, one after the other/m],
  'leader-election.ts': [/^the leader is anna, token \d+$/m, /^ {2}ben does round 2$/m],
  'service-registry.ts': [/^put +-> .*8025, .*9025$/m, /^delete -> none$/m],
  'configuration-mirror.ts': [
    /^new-checkout: false, max-items: 20$/m,
    /^new-checkout: true, max-items: 25$/m,
  ],
  'embedded-cluster.ts': [
    /^api-3 reads: hello from api-1$/m,
    /reads: hello from the remaining members$/m,
  ],
  'partition-test.ts': [/^20 partitions: never two jobs at the same time, increasing tokens$/m],
};
/** Needs a running cluster: test/cluster/clients.slow.test.ts runs it. */
const RUN_ELSEWHERE = ['counter.ts'];

test('every example has a test', () => {
  const examples = readdirSync(join(root, 'examples')).filter((file) => file.endsWith('.ts'));
  assert.deepEqual(examples.sort(), [...Object.keys(EXPECTED), ...RUN_ELSEWHERE].sort());
});

for (const [example, lines] of Object.entries(EXPECTED)) {
  test(`examples/${example} runs and ends`, async () => {
    const args = ['--import', 'tsx', join('examples', example)];
    const { stdout } = await run(process.execPath, args, { cwd: root, timeout: TIMEOUT_MS });
    for (const line of lines) assert.match(stdout, line);
  });
}
