import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';

test('the files of the console have at most 150 KB, compressed', () => {
  const folder = 'dist/console';
  const bytes = readdirSync(folder).map(
    (file) => gzipSync(readFileSync(`${folder}/${file}`)).length,
  );
  const total = bytes.reduce((sum, size) => sum + size, 0);
  assert.ok(total > 0 && total <= 150_000, `${total} bytes`);
});
