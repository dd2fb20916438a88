import crc32c from 'crc-32/crc32c.js';
import type { UnreadableEnd } from '../disk.js';

/*
 * A write-ahead log of LevelDB (a file `*.log`) consists of blocks. A batch is one record, or
 * several if it crosses the end of a block. A record begins with a checksum (4 bytes,
 * little-endian), its length (2) and its type (1). If the space left in a block is too small for
 * this header, it stays unused. A MANIFEST has the same format.
 */
const BLOCK_BYTES = 32 * 1024;
const LENGTH_AT = 4;
const TYPE_AT = 6;
const HEADER_BYTES = 7;
const WHOLE_BATCH = 1;
const END_OF_BATCH = 4;

/**
 * The value of the bytes that are preallocated and not written yet. LevelDB reads them as a record
 * length that exceeds a block, and skips them. The value is neither 0 nor 0xff, because damaged
 * disks often return those values, and damage must not be mistaken for filler.
 */
export const FILLER = 0xa5;

export function isWriteAheadLog(fileName: string): boolean {
  return /^\d+\.log$/.test(fileName);
}

/**
 * Returns null if the file consists of complete batches with correct checksums, followed only by
 * filler.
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
  /** The contents of the records of each batch, as views. */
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
    const record = content.subarray(at + TYPE_AT, end);
    if (isTooLong || content.readUInt32LE(at) !== masked(crc32c.buf(record))) {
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

function nextRecordAt(end: number): number {
  const restOfBlock = BLOCK_BYTES - (end % BLOCK_BYTES);
  return restOfBlock < HEADER_BYTES ? end + restOfBlock : end;
}

/** A checksum as LevelDB stores it. */
function masked(checksum: number): number {
  return (((checksum >>> 15) | (checksum << 17)) + 0xa282ead8) >>> 0;
}

/**
 * Returns a part of the file without the first header of each block, so that values that cross a
 * block boundary are contiguous.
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

/** The length of any value that `findValues` looks for fits in a varint of this many bytes. */
const MAX_LENGTH_BYTES = 2;
const PUT = 1;

/**
 * Searches the bytes of batches, which may be damaged, for everything that looks like a put of
 * `key`. The caller must verify each value, because the bytes can also be part of another value.
 *
 * @param key shorter than 128 bytes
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
