import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import type { LogEntry, LogIndex, SnapshotMarker, Term } from '../../../src/raft/messages.js';
import type { Loaded } from '../../../src/raft/ports.js';
import type { BatchOperation, Database, Disk } from '../../../src/storage/disk.js';
import { LevelDisk } from '../../../src/storage/leveldb/level-disk.js';
import { readBatches } from '../../../src/storage/leveldb/write-ahead-log.js';

/** A test, or something else that runs these functions at its end, in their order. */
export interface Cleanup {
  after(run: () => unknown): void;
}

/** A new directory that is removed after the test. */
export async function temporaryDirectory(t?: Cleanup): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'raftkv-storage-'));
  t?.after(() => rm(path, { recursive: true, force: true }));
  return path;
}

/** Keeps the batches that are written to its databases. After `refuseAfter` of them writes fail. */
export class RecordingDisk extends LevelDisk {
  readonly batches: (readonly BatchOperation[])[] = [];
  refuseAfter = Infinity;

  override async open(name: string, options: { readonly create: boolean }): Promise<Database> {
    const database = await super.open(name, options);
    const write = database.write.bind(database);
    database.write = async (operations) => {
      if (this.batches.length >= this.refuseAfter) throw new Error('EIO: i/o error');
      this.batches.push([...operations]);
      return write(this.batches.at(-1)!);
    };
    return database;
  }
}

export async function temporaryDisk(t: TestContext): Promise<RecordingDisk> {
  return new RecordingDisk(await temporaryDirectory(t));
}

/** Replaces a closed database with one that has received only these batches. */
export async function rewrite(
  disk: Disk,
  name: string,
  batches: RecordingDisk['batches'],
): Promise<void> {
  await disk.remove(name);
  const database = await disk.open(name, { create: true });
  await database.write(batches.flat());
  await database.close();
}

export function flipped(bytes: Buffer, position: number): Buffer {
  const copy = Buffer.from(bytes);
  copy[position]! ^= 1 << (position % 8);
  return copy;
}

/**
 * Changes the files with this ending in place, as a failing disk does. `change` returns whether it
 * has changed one.
 */
function changeFiles(database: string, ending: string, change: (content: Buffer) => boolean): void {
  let changed = 0;
  for (const name of readdirSync(database).filter((file) => file.endsWith(ending))) {
    const content = readFileSync(join(database, name));
    if (!change(content)) continue;
    writeFileSync(join(database, name), content, { flag: 'r+' });
    changed++;
  }
  assert.ok(changed > 0, `no file ${ending} of ${database} was changed`);
}

function flipIn(content: Buffer, value: Buffer | string): boolean {
  const at = content.indexOf(value);
  if (at >= 0) content[at]! ^= 1;
  return at >= 0;
}

/** Reads a file of a database. Of a write-ahead log, it leaves out the filler at the end. */
export function readWritten(path: string): Buffer {
  const content = readFileSync(path);
  return path.endsWith('.log') ? content.subarray(0, readBatches(content).intactBytes) : content;
}

export function changeInTable(database: string, value: Buffer | string): void {
  changeFiles(database, '.ldb', (table) => flipIn(table, value));
}

export function changeInWriteAheadLog(database: string, value: string): void {
  changeFiles(database, '.log', (content) => flipIn(content, value));
}

/**
 * Zeroes 8 bytes of the first Bloom filter of each table. Then a scan finds its first records, and
 * a lookup does not.
 */
export function zeroFirstFilter(database: string): void {
  const name = 'filter.leveldb.BuiltinBloomFilter2';
  changeFiles(database, '.ldb', (table) => {
    // The offset of the filters follows their name, as a varint.
    let offset = 0;
    for (let at = table.lastIndexOf(name) + name.length, shift = 0; ; at++, shift += 7) {
      offset |= (table[at]! & 0x7f) << shift;
      if (table[at]! < 0x80) break;
    }
    table.fill(0, offset, offset + 8);
    return true;
  });
}

export function put(key: string, value: string): BatchOperation {
  return { key: Buffer.from(key), value: Buffer.from(value) };
}

export const MARKER_0: SnapshotMarker = {
  index: 0,
  term: 0,
  configuration: { voters: [1n, 2n, 0xffff_ffff_ffff_ffffn], learners: [] },
};

export function log(first: LogIndex, term: Term, count: number, payloadBytes = 20): LogEntry[] {
  return Array.from({ length: count }, (_, position) =>
    makeEntry(first + position, term, Buffer.alloc(payloadBytes, first + position)),
  );
}

/** At every other index, a joint change is in progress. */
export function marker(index: LogIndex, term: Term): SnapshotMarker {
  const configuration = { voters: [7n, BigInt(index) + 100n], learners: [] };
  const joint = { ...configuration, outgoingVoters: [7n] };
  return { index, term, configuration: index % 2 === 0 ? joint : configuration };
}

/** index@term of every entry. */
export function terms(loaded: Loaded): string {
  return loaded.entries.map(({ index, term }) => `${index}@${term}`).join(' ');
}
