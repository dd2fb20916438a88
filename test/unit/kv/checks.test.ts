import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  checkDeleteRange,
  checkEncodedTxn,
  checkPut,
  checkRange,
  checkTxn,
} from '../../../src/kv/checks.js';
import { KvError } from '../../../src/kv/errors.js';
import { isReadOnlyTxn, isSerializableTxn } from '../../../src/kv/txn.js';
import {
  Compare,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  type RequestOp,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { del, get, nested, put, txnOf } from './support.js';

const MAX_OPS = 128;

function branch(...success: readonly RequestOp[]): TxnRequest {
  return { compare: [], success, failure: [] };
}

function verdict(check: () => void): string {
  try {
    check();
    return 'ok';
  } catch (error) {
    if (error instanceof KvError) return error.code;
    throw error;
  }
}

function txnVerdict(request: TxnRequest): string {
  return verdict(() => checkTxn(request, MAX_OPS));
}

test('rejects requests without a key', () => {
  assert.equal(
    verdict(() => checkRange(RangeRequest.decode(Buffer.alloc(0)))),
    'KV_EMPTY_KEY',
  );
  assert.equal(
    verdict(() => checkPut(PutRequest.decode(Buffer.alloc(0)))),
    'KV_EMPTY_KEY',
  );
  assert.equal(
    verdict(() => checkDeleteRange(DeleteRangeRequest.decode(Buffer.alloc(0)))),
    'KV_EMPTY_KEY',
  );
  const compare = { result: 0, target: 0, key: '', rangeEnd: '', targetUnion: undefined };
  assert.equal(txnVerdict({ compare: [compare], success: [], failure: [] }), 'KV_EMPTY_KEY');
  assert.equal(
    txnVerdict({ compare: [], success: [], failure: [nested([get('')])] }),
    'KV_EMPTY_KEY',
  );
});

test('rejects unknown sort orders and targets, also in a transaction', () => {
  for (const unknown of [
    { sortOrder: 3 },
    { sortOrder: -1 },
    { sortTarget: 5 },
    { sortTarget: -1 },
  ]) {
    const request = { ...RangeRequest.decode(RangeRequest.encode({ key: 'a' })), ...unknown };
    const inTxn = branch({ request: { case: 'requestRange', value: request } });
    assert.equal(
      verdict(() => checkRange(request)),
      'KV_INVALID_SORT_OPTION',
    );
    assert.equal(txnVerdict(inTxn), 'KV_INVALID_SORT_OPTION');
  }
});

test('rejects a value with ignore_value, and a lease with ignore_lease', () => {
  const check = (more: Partial<PutRequest>): string => {
    const request = PutRequest.decode(PutRequest.encode({ key: 'a', ...more }));
    return verdict(() => checkPut(request));
  };
  assert.equal(check({ ignoreValue: true, value: Buffer.from('x') }), 'KV_VALUE_PROVIDED');
  assert.equal(check({ ignoreLease: true, lease: 5n }), 'KV_LEASE_PROVIDED');
  assert.equal(check({ ignoreValue: true, lease: 5n }), 'ok');
  assert.equal(check({ ignoreLease: true, value: Buffer.from('x') }), 'ok');
});

test('rejects duplicate keys in a transaction in the same cases as etcd', () => {
  const duplicate = 'KV_DUPLICATE_KEY';
  const cases: [string, TxnRequest, string][] = [
    ['put k + put k', branch(put('k'), put('k')), duplicate],
    ['put k + nested txn putting k', branch(put('k'), nested([put('k')])), duplicate],
    [
      'put k + nested txn putting k when it fails',
      branch(nested([], [put('k')]), put('k')),
      duplicate,
    ],
    [
      'two sibling nested txns both putting k',
      branch(nested([put('k')]), nested([], [put('k')])),
      duplicate,
    ],
    [
      'put k in success and in failure',
      { compare: [], success: [put('k')], failure: [put('k')] },
      'ok',
    ],
    ['the same, nested', branch(nested([put('k')], [put('k')])), 'ok'],
    ['put k + delete k', branch(put('k'), del('k')), duplicate],
    ['delete k + put k', branch(del('k'), put('k')), duplicate],
    ['delete range covering k + put k', branch(del('j', 'l'), put('k')), duplicate],
    ['nested delete of k + put k', branch(nested([del('j', 'l')]), put('k')), duplicate],
    ['delete k + nested put k', branch(nested([put('k')]), del('k')), duplicate],
    [
      'delete of k in one nested branch, put in the other',
      branch(nested([del('k')], [put('k')])),
      'ok',
    ],
    [
      'earlier nested delete k, later nested put k',
      branch(nested([del('k')]), nested([put('k')])),
      duplicate,
    ],
    [
      'earlier nested put k, later nested delete k',
      branch(nested([put('k')]), nested([del('k')])),
      'ok',
    ],
    ['two overlapping deletes', branch(del('a', 'm'), del('k')), 'ok'],
    ['delete range ending at k + put k', branch(del('j', 'k'), put('k')), 'ok'],
    ['delete of an empty interval + put in it', branch(del('m', 'j'), put('k')), 'ok'],
    ['delete of everything from a on + put k', branch(del('a', '\0'), put('k')), 'ok'],
    ['put of two keys', branch(put('k'), put('k\0')), 'ok'],
    [
      'in the failure branch',
      { compare: [], success: [], failure: [put('k'), put('k')] },
      duplicate,
    ],
  ];
  for (const [name, request, expected] of cases) assert.equal(txnVerdict(request), expected, name);
});

test('the operations of a parent reduce the limit for its nested transactions', () => {
  const gets = (count: number): RequestOp[] => Array.from({ length: count }, () => get('k'));
  assert.equal(txnVerdict(branch(...gets(128))), 'ok');
  assert.equal(txnVerdict(branch(...gets(129))), 'KV_TOO_MANY_OPERATIONS');
  assert.equal(
    txnVerdict({ compare: [], success: [], failure: gets(129) }),
    'KV_TOO_MANY_OPERATIONS',
  );
  assert.equal(txnVerdict(branch(nested(gets(127)))), 'ok');
  assert.equal(txnVerdict(branch(nested(gets(128)))), 'KV_TOO_MANY_OPERATIONS');
  assert.equal(txnVerdict(branch(nested([nested(gets(126))]))), 'ok');
  assert.equal(txnVerdict(branch(nested([nested(gets(127))]))), 'KV_TOO_MANY_OPERATIONS');
});

test('checks the number of operations first, then their keys, then duplicates', () => {
  const many = Array.from({ length: 129 }, () => put(''));
  assert.equal(txnVerdict(branch(...many)), 'KV_TOO_MANY_OPERATIONS');
  assert.equal(txnVerdict(branch(put('k'), put('k'), put(''))), 'KV_EMPTY_KEY');
  assert.equal(txnVerdict(branch({ request: undefined }, put(''))), 'KV_KEY_NOT_FOUND');
});

test('a transaction is read-only if it contains only ranges, and serializable if all of them are', () => {
  const judged = (txn: Partial<TxnRequest>) => [
    isReadOnlyTxn(txnOf(txn)),
    isSerializableTxn(txnOf(txn)),
  ];
  const success = [get('a', { serializable: true })];
  assert.deepEqual(judged({}), [true, true]);
  assert.deepEqual(judged({ compare: [Compare.decode(Buffer.alloc(0))] }), [true, false]);
  assert.deepEqual(judged({ success: [get('a')] }), [true, false]);
  assert.deepEqual(judged({ success, failure: success }), [true, true]);
  assert.deepEqual(judged({ success, failure: [get('a')] }), [true, false]);
  assert.deepEqual(judged({ success, failure: [put('a')] }), [false, false]);
  assert.deepEqual(judged({ success: [nested(success)] }), [false, false]);
});

test('limits the operations of all nested transactions together, before they are decoded', () => {
  const tree = (depth: number): RequestOp =>
    depth === 0 ? get('a') : nested(Array.from({ length: 21 }, () => tree(depth - 1)));
  checkEncodedTxn(TxnRequest.encode({ success: [tree(3)] }), MAX_OPS);
  for (const txn of [
    { success: [tree(3)], failure: [tree(3)] },
    { compare: Array.from({ length: 20_000 }, () => ({})) },
  ]) {
    assert.throws(() => checkEncodedTxn(TxnRequest.encode(txn), MAX_OPS), {
      code: 'KV_TOO_MANY_OPERATIONS',
    });
  }
});
