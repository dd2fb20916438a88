import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { RaftkvError } from '../../src/lib/errors.js';
import type { Loaded } from '../../src/raft/ports.js';
import { LevelDisk } from '../../src/storage/level-disk.js';
import { RaftStoreOnDisk } from '../../src/storage/raft-store.js';
import { flipped, log, MARKER_0, temporaryDirectory, temporaryDisk } from './fixtures.js';

/** Every so many bytes of a file are damaged, one at a time. */
const STRIDE = 5;
const SAVED = { hardState: { currentTerm: 4, votedFor: 3n }, snapshot: MARKER_0, entries: log(1, 1, 4) };

/** A data directory whose log went through a restart, so that some of it is in a table and some in a write-ahead log. */
async function writtenDirectory(t: TestContext): Promise<string> {
  const disk = await temporaryDisk(t);
  await RaftStoreOnDisk.create(disk, MARKER_0, []);
  for (const first of [1, 3]) {
    const store = await RaftStoreOnDisk.open(disk);
    await store.load();
    await store.save({ hardState: { currentTerm: first + 1, votedFor: 3n }, entries: log(first, 1, 1) });
    await store.save({ entries: log(first + 1, 1, 1) });
    await store.close();
  }
  return disk.path;
}

async function load(path: string): Promise<Loaded> {
  const store = await RaftStoreOnDisk.open(new LevelDisk(path));
  return store.load().finally(() => store.close());
}

for (const kind of ['.log', '.ldb', 'MANIFEST']) {
  test(`a file ${kind} that is missing, cut off or changed gives the saved log or an error, never another log`, async (t) => {
    const [path, copy] = [await writtenDirectory(t), await temporaryDirectory(t)];
    const name = readdirSync(join(path, 'raft')).findLast((file) => file.includes(kind))!;
    const bytes = readFileSync(join(path, 'raft', name));
    const positions = [...bytes.keys()].filter((position) => position % STRIDE === 0);
    for (const damaged of [null, ...positions.flatMap((at) => [flipped(bytes, at), bytes.subarray(0, at)])]) {
      rmSync(copy, { recursive: true });
      cpSync(path, copy, { recursive: true });
      if (damaged === null) rmSync(join(copy, 'raft', name));
      else writeFileSync(join(copy, 'raft', name), damaged);
      const found = await load(copy).catch((thrown: unknown) => thrown);
      if (found instanceof RaftkvError) assert.equal(found.code, 'STORAGE_DAMAGE', found.message);
      else assert.deepEqual(found, SAVED);
    }
  });
}

test('uses the newest complete MANIFEST, whatever CURRENT says, but no older one while it is unreadable', async (t) => {
  const path = await writtenDirectory(t);
  const newest = join(path, 'raft', 'MANIFEST-000099');
  mkdirSync(newest);
  await assert.rejects(load(path), /cannot be opened/);
  rmSync(newest, { recursive: true });
  writeFileSync(newest, 'half');
  assert.deepEqual(await load(path), SAVED);
});
