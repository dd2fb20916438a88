import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { RaftkvError } from '../../../../src/lib/errors.js';
import { type Logger, silentLogger } from '../../../../src/lib/logger.js';
import { makeEntry } from '../../../../src/raft/entry-codec.js';
import type { Loaded } from '../../../../src/raft/ports.js';
import { LevelDisk } from '../../../../src/storage/leveldb/level-disk.js';
import { FILLER } from '../../../../src/storage/leveldb/write-ahead-log.js';
import { RaftStoreOnDisk } from '../../../../src/storage/raft-store.js';
import {
  flipped,
  log,
  MARKER_0,
  readWritten,
  temporaryDirectory,
  temporaryDisk,
} from '../fixtures.js';

/** The distance between the bytes of a file that are damaged, one at a time. */
const STRIDE = 5;
const SAVED = {
  hardState: { currentTerm: 4, votedFor: 3n },
  snapshot: MARKER_0,
  entries: log(1, 1, 4),
};

/**
 * A data directory whose log went through a restart, so that some of it is in a table and some in a
 * write-ahead log.
 */
async function writtenDirectory(t: TestContext): Promise<string> {
  const disk = await temporaryDisk(t);
  await RaftStoreOnDisk.create(disk, MARKER_0, []);
  for (const first of [1, 3]) {
    const store = await RaftStoreOnDisk.open(disk);
    await store.load();
    await store.save({
      hardState: { currentTerm: first + 1, votedFor: 3n },
      entries: log(first, 1, 1),
    });
    await store.save({ entries: log(first + 1, 1, 1) });
    await store.close();
  }
  return disk.path;
}

async function load(path: string, logger?: Logger): Promise<Loaded> {
  const store = await RaftStoreOnDisk.open(new LevelDisk(path), logger);
  return store.load().finally(() => store.close());
}

for (const kind of ['.log', '.ldb', 'MANIFEST']) {
  test(`a file ${kind} that is missing, cut off or changed gives the saved log or an error, never another log`, async (t) => {
    const [path, copy] = [await writtenDirectory(t), await temporaryDirectory(t)];
    const name = readdirSync(join(path, 'raft')).findLast((file) => file.includes(kind))!;
    const bytes = readWritten(join(path, 'raft', name));
    const positions = [...bytes.keys()].filter((position) => position % STRIDE === 0);
    for (const damaged of [
      null,
      ...positions.flatMap((at) => [flipped(bytes, at), bytes.subarray(0, at)]),
    ]) {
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

/**
 * A data directory after a crash: each payload is one write, and `log.meta` knows of none of them.
 */
async function crashed(t: TestContext, payloads: readonly Buffer[]) {
  const [disk, image, copy] = [
    await temporaryDisk(t),
    await temporaryDirectory(t),
    await temporaryDirectory(t),
  ];
  await RaftStoreOnDisk.create(disk, MARKER_0, []);
  const store = await RaftStoreOnDisk.open(disk);
  await store.load();
  await store.save({ hardState: { currentTerm: 1, votedFor: null } });
  const file = join(
    'raft',
    readdirSync(join(disk.path, 'raft')).find((name) => name.endsWith('.log'))!,
  );
  /** Where the write of each payload begins in the file. */
  const offsets: number[] = [];
  for (const payload of payloads) {
    offsets.push(readWritten(join(disk.path, file)).length);
    await store.save({ entries: [makeEntry(offsets.length, 1, payload)] });
  }
  cpSync(disk.path, image, { recursive: true });
  await store.close();
  const startWith = async (content: Buffer) => {
    rmSync(copy, { recursive: true });
    cpSync(image, copy, { recursive: true });
    writeFileSync(join(copy, file), content);
    let warnings = 0;
    const { entries } = await load(copy, { ...silentLogger, warn: () => warnings++ });
    return { entries: entries.length, warnings };
  };
  return {
    bytes: readWritten(join(image, file)),
    offsets,
    startWith,
    damagedFile: join(copy, file),
  };
}

const zeroed = (bytes: Buffer, start: number, end: number) =>
  Buffer.from(bytes).fill(0, start, end);
const BLOCK_BYTES = 32 * 1024;

test('after a crash, damage before the last write is an error, and the file stays', async (t) => {
  const { bytes, offsets, startWith, damagedFile } = await crashed(
    t,
    [20, 20, 20].map((size) => Buffer.alloc(size)),
  );
  const [first, second, last] = offsets as [number, number, number];
  assert.deepEqual(await startWith(bytes), { entries: 3, warnings: 0 });
  const damaged: Buffer[] = [zeroed(bytes, first, last), zeroed(bytes, 0, second)];
  for (let at = second; at < last; at++) damaged.push(flipped(bytes, at));
  for (const content of damaged) {
    await assert.rejects(startWith(content), {
      code: 'STORAGE_DAMAGE',
      message: /acknowledged writes would be lost/,
    });
    assert.deepEqual(readFileSync(damagedFile), content);
  }
});

test('finds the write after a damaged one wherever a block ends', async (t) => {
  const { bytes: small } = await crashed(t, [Buffer.alloc(20_000), Buffer.alloc(1)]);
  for (let beyond = 0; beyond < 120; beyond += 15) {
    const size = 20_000 + BLOCK_BYTES - small.length + beyond;
    const { bytes, offsets, startWith } = await crashed(t, [Buffer.alloc(size), Buffer.alloc(1)]);
    assert.deepEqual(await startWith(bytes), { entries: 2, warnings: 0 });
    await assert.rejects(
      startWith(flipped(bytes, offsets[0]! + 100)),
      /acknowledged writes would be lost/,
    );
    assert.deepEqual(await startWith(flipped(bytes, offsets[1]! + 8)), { entries: 1, warnings: 1 });
  }
});

test('discards an incomplete last write with a warning, even if it contains another log', async (t) => {
  const other = await crashed(
    t,
    Array.from({ length: 10 }, () => Buffer.alloc(20)),
  );
  const large = Buffer.concat([Buffer.alloc(2 * BLOCK_BYTES, 1), other.bytes]);
  const { bytes, offsets, startWith } = await crashed(t, [Buffer.alloc(20), large]);
  const last = offsets[1]!;
  const cutOff = [last + 3, last + 100, BLOCK_BYTES, bytes.length - 1].map((end) =>
    bytes.subarray(0, end),
  );
  const torn = [
    zeroed(bytes, last, 512),
    zeroed(bytes, last, bytes.length),
    zeroed(bytes, BLOCK_BYTES, 2 * BLOCK_BYTES),
  ];
  for (const content of [...cutOff, ...torn]) {
    assert.deepEqual(await startWith(content), { entries: 1, warnings: 1 });
  }
});

test('filler is the end of the log, unless a part of a write follows it', async (t) => {
  const { bytes, offsets, startWith } = await crashed(t, [Buffer.alloc(20), Buffer.alloc(2000)]);
  const [first, last] = offsets as [number, number];
  const filled = Buffer.concat([bytes, Buffer.alloc(2 * BLOCK_BYTES, FILLER)]);
  const unwritten = (start: number, end: number) => Buffer.from(filled).fill(FILLER, start, end);
  assert.deepEqual(await startWith(filled), { entries: 2, warnings: 0 });
  assert.deepEqual(await startWith(unwritten(last, bytes.length)), { entries: 1, warnings: 0 });
  const lostEnds = [
    Buffer.from(filled).fill(0xff, last),
    zeroed(filled, last, bytes.length),
    unwritten(last, 512),
    unwritten(512, bytes.length),
  ];
  for (const content of lostEnds) {
    assert.deepEqual(await startWith(content), { entries: 1, warnings: 1 });
  }
  await assert.rejects(startWith(unwritten(first, last)), /acknowledged writes would be lost/);
});
