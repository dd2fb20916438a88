import { crc32 } from 'node:zlib';
import { BufferPool } from '../lib/buffer-pool.js';
import { type Gathered, Parts } from '../lib/parts.js';
import { CorruptRecordError } from './errors.js';
import type { Configuration, LogEntry, LogIndex, MemberId, Term } from './messages.js';

/*
 * An entry is encoded into a record once, when the leader appends it. The same record is written to
 * the log on disk and sent in AppendEntries. It has this format:
 *
 *   offset  size  field
 *        0     4  length of the content (n) in bytes, big-endian
 *        4     4  CRC-32 of everything after this field
 *        8     1  kind: 0 = command or no-op, 1 = configuration, 2 = joint configuration
 *        9     7  index, big-endian
 *       16     8  term, big-endian
 *       24     n  content: the configuration, if the entry has one, followed by the payload
 *
 * A configuration consists of lists of member ids: the voters, the learners and, in a joint
 * configuration, the outgoing voters. The lengths of all lists come first (2 bytes each), and are
 * followed by the ids (8 bytes each).
 */

/** The size of the header that precedes the content of a record. */
export const RECORD_HEADER_BYTES = 24;

/**
 * The offset of the kind byte. In all records except configuration changes the kind is 0, so this
 * byte can be read as the high byte of an 8-byte index.
 */
const KIND_OFFSET = 8;
const CHANGE = 1;
const JOINT_CHANGE = 2;

/**
 * An entry that is backed by its encoded record. It creates Buffer views on demand instead of
 * caching them, because each view takes 100 bytes and the garbage collector would have to move
 * thousands of views.
 */
class EncodedEntry implements LogEntry {
  readonly checksum: number;
  readonly sizeBytes: number;
  /** This field is private so that `assert.deepEqual` ignores where an entry is stored. */
  readonly #memory: ArrayBufferLike;
  readonly #offset: number;

  constructor(
    readonly index: LogIndex,
    readonly term: Term,
    readonly configuration: Configuration | null,
    record: Buffer,
  ) {
    this.checksum = record.readInt32BE(4);
    this.sizeBytes = record.length;
    this.#memory = record.buffer;
    this.#offset = record.byteOffset;
  }

  get memory(): ArrayBufferLike {
    return this.#memory;
  }

  get offset(): number {
    return this.#offset;
  }

  get record(): Buffer {
    return Buffer.from(this.memory, this.offset, this.sizeBytes);
  }

  get payload(): Buffer {
    const prefix = this.configuration ? encodeConfiguration(this.configuration) : NO_BYTES;
    const start = RECORD_HEADER_BYTES + prefix.length;
    return Buffer.from(this.memory, this.offset + start, this.sizeBytes - start);
  }
}

export function makeEntry(
  index: LogIndex,
  term: Term,
  payload: Uint8Array,
  configuration: Configuration | null = null,
): LogEntry {
  const prefix = configuration ? encodeConfiguration(configuration) : NO_BYTES;
  const record = pool.allocUnsafe(RECORD_HEADER_BYTES + prefix.length + payload.length);
  record.writeUInt32BE(prefix.length + payload.length, 0);
  writeUInt53BE(record, index, 8);
  if (configuration) record[KIND_OFFSET] = configuration.outgoingVoters ? JOINT_CHANGE : CHANGE;
  writeUInt53BE(record, term, 16);
  record.set(prefix, RECORD_HEADER_BYTES);
  record.set(payload, RECORD_HEADER_BYTES + prefix.length);
  record.writeUInt32BE(crc32(record.subarray(8)), 4);
  return new EncodedEntry(index, term, configuration, record);
}

const NO_BYTES = Buffer.alloc(0);
const pool = new BufferPool();

/**
 * A view keeps its underlying buffer alive. That buffer may be at most this many times as large as
 * the view.
 */
const MAX_VIEW_OVERHEAD = 1.25;

/**
 * Returns a copy of `records` if it is a view into a much larger buffer, and `records` itself
 * otherwise. Without the copy, the whole buffer would stay in memory for as long as the entries
 * stay in the log.
 */
export function detachedRecords(records: Buffer): Buffer {
  if (records.length === 0 || records.buffer.byteLength <= MAX_VIEW_OVERHEAD * records.length) {
    return records;
  }
  const copy = pool.allocUnsafe(records.length);
  copy.set(records);
  return copy;
}

function encodeConfiguration({ voters, learners, outgoingVoters }: Configuration): Buffer {
  const lists = outgoingVoters ? [voters, learners, outgoingVoters] : [voters, learners];
  const ids = lists.flat();
  const bytes = Buffer.alloc(2 * lists.length + 8 * ids.length);
  let at = 0;
  for (const { length } of lists) at = bytes.writeUInt16BE(length, at);
  for (const id of ids) at = bytes.writeBigUInt64BE(id, at);
  return bytes;
}

/** Returns views of the records, in order. Records that are adjacent in memory share one view. */
function recordViews(entries: readonly LogEntry[]): Buffer[] {
  const views: Buffer[] = [];
  for (let next = 0; next < entries.length;) {
    const { memory, offset } = entries[next]!;
    let end = offset;
    for (let entry = entries[next]; entry?.memory === memory && entry.offset === end;) {
      end += entry.sizeBytes;
      entry = entries.at(++next);
    }
    views.push(Buffer.from(memory, offset, end - offset));
  }
  return views;
}

/** Concatenates the records of consecutive entries. The result may share memory with them. */
export function gatherRecords(entries: readonly LogEntry[]): Gathered {
  const views = recordViews(entries);
  if (views.length === 1) return views[0]!;
  return views.reduce((parts, view) => parts.add(view), new Parts()).finish();
}

/**
 * Decodes records. The entries are views into `bytes`, which must not be modified afterwards.
 * @throws CorruptRecordError when a checksum, a length or the order of the indexes is wrong. The
 *   message includes the position.
 */
export function decodeRecords(bytes: Buffer): LogEntry[] {
  const entries: LogEntry[] = [];
  for (let offset = 0; offset < bytes.length;) {
    const record = recordAt(bytes, offset);
    const entry = decodeEntry(record, offset);
    const { index } = entry;
    const previous = entries.at(-1);
    if (previous && index !== previous.index + 1) {
      throw new CorruptRecordError(
        `record at byte ${offset} has index ${index}, expected ${previous.index + 1}`,
      );
    }
    entries.push(entry);
    offset += record.length;
  }
  return entries;
}

function decodeEntry(record: Buffer, offset: number): LogEntry {
  const kind = record[KIND_OFFSET];
  const term = readUInt53BE(record, 16);
  if (kind !== CHANGE && kind !== JOINT_CHANGE) {
    return new EncodedEntry(readUInt53BE(record, 8), term, null, record);
  }
  const index = readUInt53BE(record, 8, kind * 2 ** 24);
  const lists = decodeLists(record.subarray(RECORD_HEADER_BYTES), kind === CHANGE ? 2 : 3, offset);
  const [voters = [], learners = [], outgoingVoters] = lists;
  if (outgoingVoters?.length === 0) {
    throw new CorruptRecordError(
      `record at byte ${offset} has a joint configuration, but no outgoing voters`,
    );
  }
  const configuration = { voters, learners, ...(outgoingVoters && { outgoingVoters }) };
  return new EncodedEntry(index, term, configuration, record);
}

/** Reads `count` lists of member ids from an encoded configuration. */
function decodeLists(content: Buffer, count: number, offset: number): MemberId[][] {
  let at = 2 * count;
  return Array.from({ length: count }, (_, list) => {
    const end = at > content.length ? Infinity : at + 8 * content.readUInt16BE(2 * list);
    if (end > content.length) {
      throw new CorruptRecordError(`record at byte ${offset} has a truncated configuration`);
    }
    const ids: MemberId[] = [];
    for (; at < end; at += 8) ids.push(content.readBigUInt64BE(at));
    return ids;
  });
}

function recordAt(bytes: Buffer, offset: number): Buffer {
  const available = bytes.length - offset;
  const needed =
    available < RECORD_HEADER_BYTES
      ? RECORD_HEADER_BYTES
      : RECORD_HEADER_BYTES + bytes.readUInt32BE(offset);
  if (available < needed) {
    throw new CorruptRecordError(
      `record at byte ${offset} needs ${needed} bytes, but only ${available} are left`,
    );
  }
  const record = bytes.subarray(offset, offset + needed);
  const expected = record.readUInt32BE(4);
  const found = crc32(record.subarray(8));
  if (expected !== found) {
    throw new CorruptRecordError(
      `record at byte ${offset} has checksum ${hex(found)}, expected ${hex(expected)}`,
    );
  }
  return record;
}

const TWO_TO_32 = 0x1_0000_0000;

function writeUInt53BE(target: Buffer, value: number, offset: number): void {
  target.writeUInt32BE(Math.floor(value / TWO_TO_32), offset);
  target.writeUInt32BE(value % TWO_TO_32, offset + 4);
}

/**
 * Reads an 8-byte big-endian integer.
 *
 * @param mark a value to subtract from the upper 32 bits. It removes the kind byte, which is read
 *   together with the 7 bytes of an index.
 */
function readUInt53BE(source: Buffer, offset: number, mark = 0): number {
  const value = (source.readUInt32BE(offset) - mark) * TWO_TO_32 + source.readUInt32BE(offset + 4);
  if (!Number.isSafeInteger(value)) {
    throw new CorruptRecordError(`value ${value} is beyond 2^53 - 1`);
  }
  return value;
}

function hex(value: number): string {
  return value.toString(16).padStart(8, '0');
}
