import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { joined } from '../../../src/lib/parts.js';
import {
  decodeRecords,
  gatherRecords,
  makeEntry,
  RECORD_HEADER_BYTES,
} from '../../../src/raft/entry-codec.js';
import { CorruptRecordError } from '../../../src/raft/errors.js';
import type { LogEntry } from '../../../src/raft/messages.js';

const encodeRecords = (entries: readonly LogEntry[]) => joined(gatherRecords(entries));

const anyEntries = fc
  .record({
    first: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER - 10 }),
    term: fc.maxSafeNat(),
    payloads: fc.array(fc.uint8Array({ maxLength: 64 }), { minLength: 1, maxLength: 6 }),
  })
  .map(({ first, term, payloads }) =>
    payloads.map((payload, position) => makeEntry(first + position, term, payload)),
  );

test('decodes what was encoded', () => {
  fc.assert(
    fc.property(anyEntries, (entries) => {
      const decoded = decodeRecords(Buffer.from(encodeRecords(entries)));
      assert.deepEqual(
        decoded.map(({ index, term, payload }) => ({ index, term, payload: [...payload] })),
        entries.map(({ index, term, payload }) => ({ index, term, payload: [...payload] })),
      );
      for (const [position, { record }] of decoded.entries()) {
        assert.ok(entries[position]?.record.equals(record));
      }
    }),
  );
});

test('joins the records that follow each other in memory, and no others', () => {
  const inOwnMemory = (term: number) => {
    const made = [1, 2, 3, 4].map((index) => makeEntry(index, term, Buffer.from('entry')));
    return decodeRecords(Buffer.from(new Uint8Array(encodeRecords(made)).buffer));
  };
  const [first, second] = [inOwnMemory(1), inOwnMemory(2)];
  assert.ok(encodeRecords(first).buffer === first[0]!.record.buffer);
  fc.assert(
    fc.property(fc.shuffledSubarray([...first, ...second]), (entries) => {
      assert.deepEqual(encodeRecords(entries), Buffer.concat(entries.map(({ record }) => record)));
    }),
  );
});

test('decodes a configuration change with members and payload', () => {
  const configuration = { voters: [1n, 2n ** 64n - 1n], learners: [7n] };
  const entries = [
    makeEntry(2 ** 53 - 2, 5, Buffer.from('add'), configuration),
    makeEntry(2 ** 53 - 1, 5, Buffer.alloc(0), { voters: [3n], learners: [] }),
  ];
  const [first, second] = decodeRecords(encodeRecords(entries));
  assert.deepEqual(first?.configuration, configuration);
  assert.equal(first?.index, 2 ** 53 - 2);
  assert.equal(first?.payload.toString(), 'add');
  assert.deepEqual(second?.configuration, { voters: [3n], learners: [] });
  assert.equal(second?.payload.length, 0);
});

test('decodes a joint configuration', () => {
  const configuration = { voters: [3n], learners: [1n, 2n], outgoingVoters: [1n, 2n, 3n] };
  const [entry] = decodeRecords(makeEntry(7, 5, Buffer.from('move'), configuration).record);
  assert.deepEqual(
    [entry?.index, entry?.configuration, entry?.payload.toString()],
    [7, configuration, 'move'],
  );
});

test('rejects a truncated configuration', () => {
  const { record } = makeEntry(1, 1, Buffer.alloc(0), { voters: [1n], learners: [] });
  const cut = Buffer.concat([record.subarray(0, -4)]);
  cut.writeUInt32BE(cut.length - RECORD_HEADER_BYTES, 0);
  cut.writeUInt32BE(crc32(cut.subarray(8)), 4);
  assert.throws(() => decodeRecords(cut), /has a truncated configuration/);
});

test('detects any single flipped bit', () => {
  fc.assert(
    fc.property(anyEntries, fc.nat(), (entries, position) => {
      const bytes = Buffer.from(encodeRecords(entries));
      const bit = position % (8 * bytes.length);
      bytes.writeUInt8(bytes.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
      assert.throws(() => decodeRecords(bytes), CorruptRecordError);
    }),
  );
});

test('detects truncation within a record', () => {
  fc.assert(
    fc.property(anyEntries, fc.nat(), (entries, position) => {
      const bytes = encodeRecords(entries);
      const length = position % bytes.length;
      const ends = new Set([0]);
      let end = 0;
      for (const { record } of entries) ends.add((end += record.length));
      if (ends.has(length)) {
        assert.ok(decodeRecords(bytes.subarray(0, length)).length < entries.length);
      } else {
        assert.throws(() => decodeRecords(bytes.subarray(0, length)), CorruptRecordError);
      }
    }),
  );
});

test('detects a gap between indexes', () => {
  const bytes = encodeRecords([
    makeEntry(7, 1, Buffer.from('a')),
    makeEntry(9, 1, Buffer.from('b')),
  ]);
  assert.throws(
    () => decodeRecords(bytes),
    new CorruptRecordError('record at byte 25 has index 9, expected 8'),
  );
});

test('the layout is length, checksum, index, term, payload', () => {
  const { record, payload } = makeEntry(2 ** 40 + 1, 2 ** 33 + 5, Buffer.from('hello'));
  assert.equal(record.length, RECORD_HEADER_BYTES + 5);
  assert.equal(record.readUInt32BE(0), 5);
  assert.equal(record.readBigUInt64BE(8), 2n ** 40n + 1n);
  assert.equal(record.readBigUInt64BE(16), 2n ** 33n + 5n);
  assert.equal(payload.buffer, record.buffer, 'the payload is a view into the record');
});

test('an entry does not change with the bytes it was made from', () => {
  const source = Buffer.from('before');
  const entry = makeEntry(1, 1, source);
  source.fill(0);
  assert.equal(entry.payload.toString(), 'before');
});
