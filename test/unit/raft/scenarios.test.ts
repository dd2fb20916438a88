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
    const actual = await runScenario(text);
    if (isRewriting) writeFileSync(path, actual);
    else assert.deepEqual(actual.split('\n'), text.split('\n'));
  });
}
