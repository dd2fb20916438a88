import crc32c from 'crc-32/crc32c.js';
import type { UnreadableEnd } from '../disk.js';

/*
 * A write-ahead log of LevelDB (a `*.log` file) consists of blocks. A batch is stored as one
 * record, or as several records if it crosses the end of a block. Each record begins with a header
 * that holds a checksum (4 bytes, little-endian), the length (2 bytes) and the type (1 byte). If
 * the space left in a block is too small for a header, that space stays unused. A MANIFEST has the
 * same format.
 */
const BLOCK_BYTES = 32 * 1024;
const LENGTH_AT = 4;
const TYPE_AT = 6;
const HEADER_BYTES = 7;
const WHOLE_BATCH = 1;
const START_OF_BATCH = 2;
const END_OF_BATCH = 4;

/**
 * The byte that fills preallocated space until a write overwrites it. LevelDB interprets filler as
 * the header of a record that is longer than a block, and skips it. The byte is neither 0 nor 0xff,
 * because damaged disks often return those values, and damage must not be mistaken for filler.
 */
export const FILLER = 0xa5;

export function isWriteAheadLog(fileName: string): boolean {
  return /^\d+\.log$/.test(fileName);
}

/**
 * Finds the unreadable end of a write-ahead log. Returns null if the file consists of complete
 * batches with correct checksums, followed only by filler.
 */
export function findUnreadableEnd(path: string, content: Buffer): UnreadableEnd | null {
  const offset = readBatches(content).intactBytes;
  const rest = content.subarray(offset);
  if (rest.equals(Buffer.alloc(rest.length, FILLER))) return null;
  return {
    path,
    offset,
    sizeBytes: rest.findLastIndex((byte) => byte !== FILLER) + 1,
    before: joinBlocks(content, 0, offset),
    after: joinBlocks(content, offset, content.length),
  };
}

/** The beginning of a file, up to its first incomplete or damaged batch. */
interface IntactBatches {
  /**
   * For each batch, the contents of its records. The buffers are not copies: they share memory with
   * the buffer that holds the file.
   */
  readonly batches: readonly Buffer[][];
  readonly intactBytes: number;
  /**
   * True if reading stopped at a wrong checksum or length, and false if it stopped at the end of
   * the file.
   */
  readonly isDamaged: boolean;
}

export function readBatches(content: Buffer): IntactBatches {
  const batches: Buffer[][] = [];
  const records: Buffer[] = [];
  let intactBytes = 0;
  for (let at = 0, end; at + HEADER_BYTES <= content.length; at = nextRecordAt(end)) {
    end = at + HEADER_BYTES + content.readUInt16LE(at + LENGTH_AT);
    if (end > content.length) break;
    const isTooLong = end - at > BLOCK_BYTES;
    if (isTooLong || !hasChecksum(content, at, end)) {
      return { batches, intactBytes, isDamaged: true };
    }
    records.push(content.subarray(at + HEADER_BYTES, end));
    const type = content[at + TYPE_AT];
    if (type !== WHOLE_BATCH && type !== END_OF_BATCH) continue;
    batches.push(records.splice(0));
    intactBytes = end;
  }
  return { batches, intactBytes, isDamaged: false };
}

/**
 * Yields the batches that LevelDB recovers from a file. Unlike `readBatches`, LevelDB continues
 * with the next block after a damaged record.
 */
export function* recoverableBatches(content: Buffer): Iterable<Buffer> {
  let records: Buffer[] | null = null;
  for (let at = 0, end; at + HEADER_BYTES <= content.length; at = nextRecordAt(end)) {
    const blockEnd = Math.min(at - (at % BLOCK_BYTES) + BLOCK_BYTES, content.length);
    end = at + HEADER_BYTES + content.readUInt16LE(at + LENGTH_AT);
    if (end > blockEnd || !hasChecksum(content, at, end)) {
      records = null;
      end = blockEnd;
      continue;
    }
    const type = content[at + TYPE_AT];
    const record = content.subarray(at + HEADER_BYTES, end);
    if (type === START_OF_BATCH) records = [];
    records?.push(record);
    if (type === WHOLE_BATCH) yield record;
    if (type === END_OF_BATCH && records) yield Buffer.concat(records);
    if (type === WHOLE_BATCH || type === END_OF_BATCH) records = null;
  }
}

function hasChecksum(content: Buffer, at: number, end: number): boolean {
  return content.readUInt32LE(at) === masked(crc32c.buf(content.subarray(at + TYPE_AT, end)));
}

function nextRecordAt(end: number): number {
  const restOfBlock = BLOCK_BYTES - (end % BLOCK_BYTES);
  return restOfBlock < HEADER_BYTES ? end + restOfBlock : end;
}

/** Converts a checksum to the masked form in which LevelDB stores it. */
function masked(checksum: number): number {
  return (((checksum >>> 15) | (checksum << 17)) + 0xa282ead8) >>> 0;
}

/**
 * Returns the bytes from `start` to `end`, but leaves out the record header at the beginning of
 * each block. A value that crosses a block boundary is therefore contiguous in the result.
 */
function joinBlocks(content: Buffer, start: number, end: number): Buffer {
  const parts: Buffer[] = [];
  for (let block = start - (start % BLOCK_BYTES); block < end; block += BLOCK_BYTES) {
    parts.push(
      content.subarray(Math.max(start, block + HEADER_BYTES), Math.min(end, block + BLOCK_BYTES)),
    );
  }
  return Buffer.concat(parts);
}

/** The maximum size of the varint length prefix that `findValues` expects before a value. */
const MAX_LENGTH_BYTES = 2;
export const PUT = 1;

/**
 * Searches `batches`, which may be damaged, for byte sequences that look like a put of `key`, and
 * yields the value of each. The caller must verify each result, because such a sequence can also
 * occur inside the value of another put.
 *
 * @param key must be shorter than 128 bytes
 */
export function* findValues(batches: Buffer, key: Buffer, maxBytes: number): Iterable<Buffer> {
  const put = Buffer.concat([Buffer.of(PUT, key.length), key]);
  for (let at = batches.indexOf(put); at >= 0; at = batches.indexOf(put, at + 1)) {
    const [low = 0, high = 0] = batches.subarray(
      at + put.length,
      at + put.length + MAX_LENGTH_BYTES,
    );
    const length = low < 0x80 ? low : (low & 0x7f) + high * 0x80;
    const start = at + put.length + (low < 0x80 ? 1 : MAX_LENGTH_BYTES);
    if (length <= maxBytes) yield batches.subarray(start, start + length);
  }
}
