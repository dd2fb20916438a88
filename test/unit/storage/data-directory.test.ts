import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { hasData } from '../../../src/storage/data-directory.js';
import { MEMBER_FILE } from '../../../src/storage/member-store.js';
import { temporaryDirectory } from './fixtures.js';

test('a data directory that cannot be read does not count as empty', async (t) => {
  const path = await temporaryDirectory(t);
  assert.equal(await hasData(path), false);
  // Reading it fails, even for root.
  mkdirSync(join(path, MEMBER_FILE));
  await assert.rejects(hasData(path), { code: 'RAFT_STORAGE', message: /cannot read .*EISDIR/ });
});
