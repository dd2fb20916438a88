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
/** The actual output replaces the expected one in the files. Review the diff afterwards. */
const isRewriting = process.env['REWRITE'] === '1';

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
