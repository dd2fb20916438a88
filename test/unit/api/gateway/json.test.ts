import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { encodeJson, JsonError, parseJson, toJson } from '../../../../src/api/gateway/json.js';
import { METHODS } from '../../../../src/rpc/generated/methods.js';
import type { Method } from '../../../../src/rpc/service.js';
import { protoMethods } from '../server.js';

const methodAt = (name: string): Method => METHODS.get(`/etcdserverpb.${name}`) as Method;
const encode = (method: string, json: string) =>
  encodeJson(methodAt(method).request, parseJson(Buffer.from(json)));

/** The JSON of the request that `json` represents, with its default names. */
const converted = (method: string, json: string): string =>
  [...toJson(methodAt(method).request, encode(method, json))].join('');

test('every method has a path in the JSON gateway, except Batch, Repair, RangeStream and the standard gRPC methods', () => {
  const withoutPath = [...METHODS.values()].filter(
    ({ http, service }) => http.length === 0 && !/^(grpc|raftkv\.(raft|join))\./.test(service),
  );
  assert.deepEqual(
    withoutPath.map(({ path }) => path),
    ['/raftkv.batch.Batch/Execute', '/raftkv.status.Repair/Repair', '/etcdserverpb.KV/RangeStream'],
  );
});

test('accepts the same values as etcd', () => {
  for (const [method, json, expected] of [
    ['KV/Range', '{"key":"YQ"}', '{"key":"YQ=="}'],
    ['KV/Range', '{"key":"_-8","rangeEnd":"YQ==\\n"}', '{"key":"/+8=","range_end":"YQ=="}'],
    ['KV/Range', '{"sort_order":"NOPE","nope":[{}],"limit":null}', '{}'],
    [
      'KV/Range',
      '{"sort_order":"ASCEND","sort_target":2}',
      '{"sort_order":"ASCEND","sort_target":"CREATE"}',
    ],
    ['KV/Range', '{"limit":1.50e2,"revision":"7"}', '{"limit":"150","revision":"7"}'],
    ['Lease/LeaseGrant', '{"ID":9223372036854775807}', '{"ID":"9223372036854775807"}'],
    ['Lease/LeaseGrant', '{"ID":"-9223372036854775808"}', '{"ID":"-9223372036854775808"}'],
    [
      'Maintenance/MoveLeader',
      '{"targetID":18446744073709551615}',
      '{"targetID":"18446744073709551615"}',
    ],
    ['Auth/UserAdd', '{"name":"\\"1234567890123456789"}', '{"name":"\\"1234567890123456789"}'],
    [
      'Watch/Watch',
      '{"create_request":{"filters":["x",0]}}',
      '{"create_request":{"filters":["NOPUT"]}}',
    ],
  ] as const) {
    assert.equal(converted(method, json), expected, json);
  }
});

test('rejects values of a wrong type', () => {
  for (const json of [
    '{"key":"YQ=a"}',
    '{"key":"Z"}',
    '{"key":"Zm9v!"}',
    '{"key":[97]}',
    '{"key":5}',
    '[]',
    'null',
    '{',
    '{} {}',
    '{"limit":"7 "}',
    '{"limit":1.5}',
    '{"limit":"0x10"}',
    '{"limit":9223372036854775808}',
    '{"limit":{}}',
    '{"serializable":"true"}',
    '{"sort_order":true}',
    '{"sort_order":2147483648}',
  ]) {
    assert.throws(() => converted('KV/Range', json), JsonError, json);
  }
  const twice = '{"success":[{"request_put":{},"requestRange":{}}]}';
  for (const json of [twice, '{"compare":"x"}', '{"success":[null]}']) {
    assert.throws(() => converted('KV/Txn', json), JsonError, json);
  }
});

test('rejects JSON that would take too long, and values that are too deep or too long', () => {
  for (const json of [`[${'[],'.repeat(50_000)}[]]`, '['.repeat(1_000_000)]) {
    assert.throws(() => parseJson(Buffer.from(json)), {
      message: 'the JSON text has more than 50000 values',
    });
  }
  assert.throws(
    () => converted('Lease/LeaseGrant', `{"ID":${'9'.repeat(1_000_000)}}`),
    /^Error: invalid value for ID/,
  );
  const nested = '{"success":[{"request_txn":'.repeat(10_000) + '{}' + '}]}'.repeat(10_000);
  assert.throws(() => converted('KV/Txn', nested));
});

test('a request is parsed in the same way as by another protobuf implementation', () => {
  const method = protoMethods.get('/etcdserverpb.KV/Txn');
  assert.ok(method);
  const bytes = fc.uint8Array({ maxLength: 4 }).map((array) => Buffer.from(array));
  const put = fc.record({
    key: bytes,
    value: bytes,
    lease: fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n).map(String),
  });
  const range = fc.record({
    key: bytes,
    limit: fc.integer().map(String),
    sort_order: fc.constantFrom('NONE', 'DESCEND'),
  });
  const compare = fc.record({ target: fc.constant('LEASE'), key: bytes, lease: fc.constant('0') });
  const operation = fc.oneof(
    put.map((request) => ({ request_put: request })),
    range.map((request) => ({ request_range: request })),
  );
  const inBase64 = (_key: string, value: unknown) =>
    (value as { type?: string } | null)?.type === 'Buffer'
      ? Buffer.from(value as Buffer).toString('base64')
      : value;
  fc.assert(
    fc.property(
      fc.record({ compare: fc.array(compare), success: fc.array(operation) }),
      (request) => {
        const { decode } = methodAt('KV/Txn').request;
        const encoded = encode('KV/Txn', JSON.stringify(request, inBase64));
        assert.deepEqual(decode(encoded), decode(method.requestSerialize(request)));
      },
    ),
  );
});

test('converts a large message in pieces, and answers others between them', async () => {
  const method = protoMethods.get('/etcdserverpb.KV/Txn');
  assert.ok(method);
  const kvs = Array.from({ length: 20_000 }, (_, index) => ({
    key: Buffer.from(`key-${index}`),
    version: index + 1,
  }));
  const range = { header: { revision: 7 }, kvs, more: true, count: 10_000 };
  const responses = [{ response_range: range }, { response_put: {} }, { response_range: { kvs } }];
  const reply = method.responseSerialize({ header: { revision: 7 }, succeeded: true, responses });
  const pieces = [...toJson(methodAt('KV/Txn').response, reply)];
  assert.ok(pieces.every((piece = '') => piece.length < 100_000));
  const text = pieces.join('');
  const shown = kvs.map(({ key, version }) => ({
    key: key.toString('base64'),
    version: String(version),
  }));
  const header = { revision: '7' };
  assert.deepEqual(JSON.parse(text), {
    header,
    succeeded: true,
    responses: [
      { response_range: { header, kvs: shown, more: true, count: '10000' } },
      { response_put: {} },
      { response_range: { kvs: shown } },
    ],
  });
});

test('rejects deep nesting with an error for the client', () => {
  const nested = (levels: number) =>
    `${'{"success":[{"request_txn":'.repeat(levels)}{}${'}]}'.repeat(levels)}`;
  assert.ok(encode('KV/Txn', nested(20)).length > 0);
  assert.throws(() => encode('KV/Txn', nested(10_000)), JsonError);
  const arrays = `${'['.repeat(40_000)}${']'.repeat(40_000)}`;
  for (const name of ['key', 'limit']) {
    assert.throws(() => encode('KV/Range', `{"${name}":${arrays}}`), JsonError);
  }
});

test('rejects names that are too long to be hashed, but not such values', () => {
  const long = 'x'.repeat(20_000);
  const value = { key: `\\"${long}":`, more: [long] };
  assert.deepEqual(parseJson(Buffer.from(JSON.stringify(value))), value);
  const text = Buffer.from(`{"key":"\\\\", "${long}\\"" : 1}`);
  assert.throws(() => parseJson(text), /has a field name of more than 16383 characters/);
});
