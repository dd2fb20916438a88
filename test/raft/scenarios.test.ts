import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { runScenario } from './support/scenario.js';

const folder = join(dirname(fileURLToPath(import.meta.url)), 'scenarios');
const files = readdirSync(folder)
  .filter((file) => file.endsWith('.txt'))
  .sort();
/**
 * Set by `npm run scenarios:rewrite`: what is seen becomes what is expected, for a human to read in
 * the diff.
 */
const isRewriting = process.env['npm_lifecycle_event'] === 'scenarios:rewrite';

for (const file of files) {
  test(`scenario ${file.replace('.txt', '')}`, async () => {
    const path = join(folder, file);
    const text = readFileSync(path, 'utf8');
    const outcome = await runScenario(text);
    if (isRewriting) {
      writeFileSync(path, outcome.text);
      return;
    }
    for (const { step, expected, seen } of outcome.differences) {
      assert.deepEqual(seen, expected, `step ${step} of ${file}`);
    }
    assert.equal(outcome.text, text, `${file} is not laid out as a rewrite would write it`);
  });
}
