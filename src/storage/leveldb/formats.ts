import type { BatchOperation } from '../disk.js';
import { PUT, readBatches, recoverableBatches } from './write-ahead-log.js';

/*
 * This module parses LevelDB's MANIFEST, batches and table files. For their formats, see
 * db/version_edit.cc, db/write_batch.cc and doc/table_format.md in the LevelDB repository.
 */

const LOG_NUMBER = 2;
const LAST_SEQUENCE = 4;
const DELETED_TABLE = 6;
const NEW_TABLE = 7;
/**
 * Maps each tag that can occur in a MANIFEST record to the types of the fields that follow the tag.
 * `n` stands for a number, and `s` for a string.
 */
const FIELDS: Readonly<Record<number, string>> = {
  1: 's',
  2: 'n',
  3: 'n',
  4: 'n',
  5: 'ns',
  6: 'nn',
  7: 'nnnss',
  9: 'n',
};

/** A batch begins with the sequence number of its first operation, and the number of operations. */
const BATCH_COUNT_AT = 8;
const BATCH_HEADER_BYTES = 12;

const FOOTER_BYTES = 48;
/** The size of a block's trailer, which holds the compression type and the checksum. */
const TRAILER_BYTES = 5;
const UNCOMPRESSED = 0;
/** Each key in a table ends with a sequence number and a type. */
const VERSION_BYTES = 8;

/** Reads bytes and varints. Throws RangeError if a varint extends beyond the end of the data. */
class Cursor {
  at = 0;

  constructor(private readonly bytes: Buffer) {}

  get hasMore(): boolean {
    return this.at < this.bytes.length;
  }

  readBytes(length: number): Buffer {
    return this.bytes.subarray(this.at, (this.at += length));
  }

  readNumber(): number {
    let number = 0;
    for (let factor = 1; ; factor *= 128) {
      const byte = this.bytes.readUInt8(this.at++);
      number += (byte & 0x7f) * factor;
      if (byte < 0x80) return number;
    }
  }
}

/** The first and the last key of a table, as the MANIFEST records them. */
export interface TableBounds {
  readonly first: Buffer;
  readonly last: Buffer;
}

/** Removes the sequence number and the type from a key of a table. */
export function withoutVersion(key: Buffer): Buffer {
  return key.subarray(0, -VERSION_BYTES);
}

/**
 * Returns the files that are in use according to the MANIFEST: a map from each table's file number
 * to its key bounds, and the file number of the oldest write-ahead log. Returns null if the
 * MANIFEST is damaged.
 */
export function usedFiles(
  manifest: Buffer,
): { readonly tables: ReadonlyMap<number, TableBounds>; readonly logNumber: number } | null {
  // If the last record is incomplete, ignore it, as LevelDB does.
  const { batches, isDamaged } = readBatches(manifest);
  return isDamaged ? null : applyEdits(batches.map((parts) => Buffer.concat(parts)));
}

/**
 * Returns the number of the first write-ahead log that LevelDB recovers with this MANIFEST, or -1
 * if the MANIFEST is incomplete. No write in a table has a sequence number above `lastSequence`.
 */
export function recoveryPoint(manifest: Buffer): { logNumber: number; lastSequence: number } {
  return applyEdits(recoverableBatches(manifest)) ?? { logNumber: -1, lastSequence: 0 };
}

function applyEdits(edits: Iterable<Buffer>) {
  const tables = new Map<number, TableBounds>();
  let logNumber = -1;
  let lastSequence = 0;
  for (const edit of edits) {
    const record = new Cursor(edit);
    while (record.hasMore) {
      const tag = record.readNumber();
      const fields = FIELDS[tag];
      if (fields === undefined) return null;
      const numbers: number[] = [];
      const strings: Buffer[] = [];
      for (const field of fields) {
        if (field === 'n') numbers.push(record.readNumber());
        else strings.push(record.readBytes(record.readNumber()));
      }
      // When a table moves to another level, the record has DELETED_TABLE before NEW_TABLE. The
      // table is therefore removed from the map and then added again.
      if (tag === DELETED_TABLE) {
        tables.delete(numbers[1]!);
      } else if (tag === NEW_TABLE) {
        tables.set(numbers[1]!, { first: strings[0]!, last: strings[1]! });
      } else if (tag === LOG_NUMBER) {
        logNumber = numbers[0]!;
      } else if (tag === LAST_SEQUENCE) {
        lastSequence = numbers[0]!;
      }
    }
  }
  return { tables, logNumber, lastSequence };
}

/** The sequence number of the last operation in a batch of a write-ahead log. */
export function lastSequenceOf(batch: Buffer): number {
  return Number(batch.readBigUInt64LE(0)) + batch.readUInt32LE(BATCH_COUNT_AT) - 1;
}

/** The operations in a batch of a write-ahead log. They share memory with `batch`. */
export function* operationsOf(batch: Buffer): Iterable<BatchOperation> {
  const cursor = new Cursor(batch.subarray(BATCH_HEADER_BYTES));
  while (cursor.hasMore) {
    const isPut = cursor.readNumber() === PUT;
    const key = cursor.readBytes(cursor.readNumber());
    yield { key, value: isPut ? cursor.readBytes(cursor.readNumber()) : null };
  }
}

/**
 * Checks that the blocks of a table can be parsed, and that the table's keys are in ascending order
 * and lie within `bounds`. LevelDB parses blocks without verifying their checksums, and can abort
 * the process when it reads a malformed one.
 *
 * This function does not verify the block checksums either. They would also reject a table in which
 * only the value of a deleted record is damaged, which does no harm. Damage to any other value is
 * detected by that record's own checksum.
 */
export function isWellFormedTable(table: Buffer, bounds: TableBounds): boolean {
  try {
    const footer = new Cursor(table.subarray(-FOOTER_BYTES));
    readHandle(footer); // skips the handle of the filters
    let expectedOffset = 0;
    let last: Buffer | null = null;
    for (const { value } of readBlock(table, readHandle(footer))) {
      const handle = readHandle(new Cursor(value));
      if (handle.offset !== expectedOffset) return false;
      expectedOffset += handle.size + TRAILER_BYTES;
      for (const { key } of readBlock(table, handle)) {
        if (last ? !isBefore(last, key) : isBefore(key, bounds.first)) return false;
        last = key;
      }
    }
    return last === null || !isBefore(bounds.last, last);
  } catch (thrown) {
    if (thrown instanceof RangeError) return false;
    throw thrown;
  }
}

/**
 * Whether the key `a` sorts before the key `b`. Among the versions of one key, the version with the
 * higher sequence number comes first.
 */
function isBefore(a: Buffer, b: Buffer): boolean {
  const [aEnd, bEnd] = [a.length - VERSION_BYTES, b.length - VERSION_BYTES];
  const order = a.compare(b, 0, bEnd, 0, aEnd);
  return order === 0 ? a.readBigUInt64LE(aEnd) > b.readBigUInt64LE(bEnd) : order < 0;
}

interface BlockHandle {
  readonly offset: number;
  readonly size: number;
}

function readHandle(cursor: Cursor): BlockHandle {
  return { offset: cursor.readNumber(), size: cursor.readNumber() };
}

/**
 * A block consists of its entries, the offsets of the restart points (entries at which a search can
 * start), and the number of restart points. An entry that is not a restart point shares a key
 * prefix with the previous entry.
 *
 * @throws RangeError if the block is malformed
 */
function* readBlock(
  table: Buffer,
  { offset, size }: BlockHandle,
): Iterable<{ readonly key: Buffer; readonly value: Buffer }> {
  // Compressed blocks are skipped. Members never compress, but other LevelDB tools do.
  if (table.readUInt8(offset + size) !== UNCOMPRESSED) return;
  const block = table.subarray(offset, offset + size);
  const countAt = size - 4;
  const entriesEnd = countAt - 4 * block.readUInt32LE(countAt);
  const entries = new Cursor(block);
  let restartAt = entriesEnd;
  let key: Buffer = Buffer.alloc(0);
  while (entries.at < entriesEnd) {
    const isRestart = restartAt < countAt && block.readUInt32LE(restartAt) === entries.at;
    if (isRestart) restartAt += 4;
    const sharedBytes = entries.readNumber();
    const ownBytes = entries.readNumber();
    const valueBytes = entries.readNumber();
    if (sharedBytes > (isRestart ? 0 : key.length)) {
      throw new RangeError('a key in a table block has an invalid shared prefix length');
    }
    key = Buffer.concat([key.subarray(0, sharedBytes), entries.readBytes(ownBytes)]);
    if (key.length < VERSION_BYTES) throw new RangeError('a key has a truncated version suffix');
    yield { key, value: entries.readBytes(valueBytes) };
  }
  if (entries.at !== entriesEnd || restartAt !== countAt) {
    throw new RangeError('the entries of a table block do not match its size or restart points');
  }
}
