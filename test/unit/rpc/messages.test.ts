import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadSync, type MessageTypeDefinition } from '@grpc/proto-loader';
import fc from 'fast-check';
import { PutRequest, RangeRequest, TxnRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { METHODS } from '../../../src/rpc/generated/methods.js';
import { MalformedMessageError } from '../../../src/rpc/wire.js';
import { TestRandom } from '../../support/random.js';
import { txnRequest } from '../kv/generators.js';
import { randomMessage } from './random-message.js';

const MESSAGES_PER_TYPE = 15;

const files = [
  'rpc.proto',
  'v3lock.proto',
  'v3election.proto',
  'raft.proto',
  'join.proto',
  'health.proto',
  'batch.proto',
];
const reference = loadSync(files, { includeDirs: ['proto'], keepCase: true, longs: String });

const random = new TestRandom(7n);

test('the generated codecs agree with protobufjs on every message type', () => {
  const types = new Set(
    [...METHODS.values()].flatMap(({ request, response }) => [request, response]),
  );
  assert.ok(types.size > 100, `${types.size} types`);
  for (const type of types) {
    const definition = reference[type.name] as MessageTypeDefinition<object, object>;
    for (let round = 0; round < MESSAGES_PER_TYPE; round++) {
      const message = randomMessage(random, type);
      const encoded = type.encode(message);
      const decoded = type.decode(encoded);
      const theirs = definition.serialize(definition.deserialize(encoded));
      assert.deepEqual(type.decode(theirs), decoded, type.name);
      assert.deepEqual(type.encode(decoded), encoded, type.name);
      for (const field of type.fields().filter(({ message: nested, oneof }) => !nested && !oneof)) {
        const given = message[field.property];
        if (given !== undefined) {
          assert.deepEqual((decoded as Record<string, unknown>)[field.property], given, field.name);
        }
      }
    }
  }
});

test('integers beyond 2^53 become the nearest safe number', () => {
  const encoded = Buffer.from([0x18, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f]);
  assert.equal(RangeRequest.decode(encoded).limit, Number.MAX_SAFE_INTEGER);
});

test('skips unknown fields, including groups, and known ones of another wire type', () => {
  const unknown = Buffer.from([
    0xfb, 0x01, 0x08, 0x01, 0xfc, 0x01, 0xf8, 0x01, 0x05, 0x08, 0x01, 0x1a, 0x01, 0x07,
  ]);
  const put = { key: 'k', value: Buffer.from('v') };
  assert.deepEqual(PutRequest.decode(Buffer.concat([unknown, PutRequest.encode(put)])), {
    ...PutRequest.decode(Buffer.alloc(0)),
    ...put,
  });
});

const malformed: readonly (readonly [string, readonly number[], RegExp])[] = [
  ['a length beyond the end', [0x0a, 0x05, 0x61], /unexpected EOF/],
  ['the end of another group', [0x3b, 0x0c], /mismatching end group/],
  ['field number 0', [0x00], /proto: PutRequest: illegal tag 0 \(wire type 0\)/],
  [
    'a varint of more than ten bytes',
    [0x18, ...Array.from({ length: 10 }, () => 0xff), 0x01],
    /proto: integer overflow/,
  ],
  [
    'a varint of more than 64 bits',
    [0x18, ...Array.from({ length: 9 }, () => 0xff), 0x02],
    /proto: integer overflow/,
  ],
  ['a field number beyond 2^29', [0x80, 0x80, 0x80, 0x80, 0x10, 0x01], /illegal tag/],
];
for (const [what, bytes, text] of malformed) {
  test(`rejects ${what} with etcd's error text`, () => {
    assert.throws(
      () => PutRequest.decode(Buffer.from(bytes)),
      (error) => {
        assert.ok(error instanceof MalformedMessageError);
        assert.match(error.message, text);
        return true;
      },
    );
  });
}

test('rejects messages that are nested too deeply', () => {
  let txn = Buffer.alloc(0);
  for (let level = 0; level < 300; level++) txn = delimited(2, delimited(4, txn));
  assert.throws(() => TxnRequest.decode(txn), /nested deeper than 512 levels/);
});

function delimited(field: number, content: Buffer): Buffer<ArrayBuffer> {
  assert.ok(content.length < 2 ** 14);
  return Buffer.concat([
    Buffer.from([field * 8 + 2, (content.length & 0x7f) | 0x80, content.length >> 7]),
    content,
  ]);
}

test('damaged requests either decode or throw a MalformedMessageError, which does not stop a member', () => {
  const manyGroups = Buffer.alloc(1_000_000, 0x7b); // field 15, group begins
  assert.throws(() => RangeRequest.decode(manyGroups), MalformedMessageError);
  const damaged = fc.property(
    txnRequest,
    fc.nat(),
    fc.uint8Array({ maxLength: 3 }),
    (txn, at, damage) => {
      const encoded = TxnRequest.encode(txn);
      Buffer.from(damage).copy(encoded, at % (encoded.length + 1));
      try {
        TxnRequest.decode(encoded);
      } catch (error) {
        assert.ok(error instanceof MalformedMessageError, String(error));
      }
    },
  );
  fc.assert(damaged, { numRuns: 500 });
});
