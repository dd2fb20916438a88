import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { joined } from '../../../src/lib/parts.js';
import { gatherRecords, makeEntry } from '../../../src/raft/entry-codec.js';
import { PeerMessage } from '../../../src/rpc/generated/raftkv.raft.js';
import { MalformedMessageError } from '../../../src/rpc/wire.js';
import {
  decodeArgs,
  decodeReply,
  encodeArgs,
  encodeReply,
  type RpcName,
  type Rpcs,
} from '../../../src/transport/messages.js';
import { appendEntriesArgs, RPC_NAMES, sampleArgs, sampleReplies } from './messages.js';

// test/unit/rpc checks the generated codecs, and transport.test.ts sends a message of each kind.
test('AppendEntries, encoded by hand, is what the generated codec reads and writes', () => {
  fc.assert(
    fc.property(appendEntriesArgs, (args) => {
      const { entries, ...rest } = args;
      const request = {
        case: 'appendEntries',
        value: { ...rest, records: Buffer.concat(entries.map(({ record }) => record)) },
      } as const;
      const expected = { number: 7, request, response: undefined, introduction: undefined };
      assert.deepEqual(PeerMessage.decode(encodeArgs('appendEntries', args, 7)), expected);
      assert.deepEqual(
        decodeArgs('appendEntries', PeerMessage.encode({ number: 7, request })),
        args,
      );
    }),
  );
});

const malformed = (pattern: RegExp) => (error: unknown) =>
  error instanceof MalformedMessageError && pattern.test(error.message);

test('rejects a term from 2^53 on', () => {
  const bytes = encodeArgs('timeoutNow', { term: 1, leaderId: 9n });
  const position = bytes.length - 17; // the term comes first
  for (const term of [2n ** 53n, 2n ** 63n - 1n, 2n ** 64n - 1n]) {
    bytes.writeBigUInt64LE(term, position);
    assert.throws(() => decodeArgs('timeoutNow', bytes), malformed(/beyond 2\^53/));
  }
  bytes.writeBigUInt64LE(2n ** 53n - 1n, position);
  assert.equal(decodeArgs('timeoutNow', bytes).term, Number.MAX_SAFE_INTEGER);
});

test('rejects a request in term 0', () => {
  assert.throws(resent('timeoutNow', { term: 0 }), malformed(/term 0/));
});

/** Sends and receives the sample, with some fields changed. */
function resent<N extends RpcName>(name: N, change: object): () => Rpcs[N]['args'] {
  return () => decodeArgs(name, encodeArgs(name, { ...sampleArgs(5n)[name], ...change }));
}

test('rejects entries that do not continue the log they claim to continue', () => {
  assert.throws(
    resent('appendEntries', { prevLogIndex: 40 }),
    malformed(/begin at index 42, expected 41/),
  );
  assert.throws(
    resent('appendEntries', { prevLogTerm: 7 }),
    malformed(/entry 42 has term 6, expected at least 7/),
  );
  assert.throws(resent('appendEntries', { term: 6 }), malformed(/7, above the leader's term 6/));
  const gap = [makeEntry(42, 6, Buffer.alloc(1)), makeEntry(44, 6, Buffer.alloc(1))];
  assert.throws(resent('appendEntries', { entries: gap }), malformed(/index 44, expected 43/));
});

test('rejects an entry with a wrong checksum', () => {
  const message = sampleArgs(5n).appendEntries;
  const bytes = encodeArgs('appendEntries', message);
  const position = bytes.indexOf(joined(gatherRecords(message.entries))) + 24;
  bytes[position] = (bytes[position] as number) ^ 1;
  assert.throws(() => decodeArgs('appendEntries', bytes), malformed(/checksum/));
});

test('rejects a snapshot without voters, with voters out of order, or with an index that no log reaches', () => {
  const { snapshot } = sampleArgs(5n).installSnapshot;
  for (const voters of [[], [2n, 1n], [1n, 1n], [0n, 1n]]) {
    const change = { snapshot: { ...snapshot, configuration: { voters, learners: [] } } };
    assert.throws(resent('installSnapshot', change), malformed(/voters/));
  }
  const at = (index: number) => resent('installSnapshot', { snapshot: { ...snapshot, index } });
  assert.equal(at(2 ** 52)().snapshot.index, 2 ** 52);
  assert.throws(at(2 ** 52 + 1), malformed(/expected at most/));
});

test('decoding any bytes gives a message or a MalformedMessageError', () => {
  const samples = RPC_NAMES.flatMap((name) => [
    encodeArgs(name, sampleArgs(5n)[name]),
    encodeReply(name, sampleReplies[name]),
  ]);
  const damaged = fc
    .tuple(fc.constantFrom(...samples), fc.nat(), fc.integer({ min: 0, max: 255 }), fc.nat())
    .map(([sample, position, byte, length]) => {
      const bytes = Buffer.from(sample.subarray(0, length % (sample.length + 1)));
      if (bytes.length > 0) bytes[position % bytes.length] = byte;
      return bytes;
    });
  const anything = fc.uint8Array({ maxLength: 200 }).map((bytes) => Buffer.from(bytes));
  fc.assert(
    fc.property(fc.oneof(damaged, anything), (bytes) => {
      for (const decode of RPC_NAMES.flatMap((name) => [
        () => decodeArgs(name, bytes),
        () => decodeReply(name, bytes),
      ])) {
        try {
          decode();
        } catch (error) {
          assert.ok(error instanceof MalformedMessageError, String(error));
        }
      }
    }),
    { numRuns: 2000 },
  );
});

test('received entries do not keep the buffer of their message in memory', () => {
  const entries = [makeEntry(2, 1, Buffer.alloc(3_000))];
  const args = {
    ...sampleArgs(1n).appendEntries,
    term: 1,
    prevLogIndex: 1,
    prevLogTerm: 1,
    entries,
  };
  const message = encodeArgs('appendEntries', args);
  const received = Buffer.concat([message], 64 * 1024).subarray(0, message.length);
  const [entry] = decodeArgs('appendEntries', received).entries;
  assert.deepEqual(entry, entries[0]);
  assert.deepEqual(entry?.record, entries[0]?.record);
  assert.notEqual(entry?.record.buffer, received.buffer);
});
