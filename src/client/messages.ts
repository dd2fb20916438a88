import { is, rule, type Rules } from '../lib/options.js';
import {
  type Compare,
  Compare_CompareResult,
  Compare_CompareTarget,
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  RangeRequest_SortOrder,
  RangeRequest_SortTarget,
  type RequestOp,
  type ResponseOp,
} from '../rpc/generated/etcdserverpb.js';
import type { Input } from '../rpc/message.js';
import { checkOptions } from './errors.js';
import { toBuffer } from './ranges.js';
import type {
  Bytes,
  CompareTarget,
  DeleteRequestOptions,
  GetRequestOptions,
  KeyValue,
  PutRequestOptions,
  Txn,
} from './types.js';

const GET: Rules<GetRequestOptions> = {
  rangeEnd: is.bytes,
  limit: is.number,
  revision: is.number,
  sortOrder: is.oneOf('NONE', 'ASCEND', 'DESCEND'),
  sortTarget: is.oneOf('KEY', 'VERSION', 'CREATE', 'MOD', 'VALUE'),
  serializable: is.boolean,
  keysOnly: is.boolean,
  countOnly: is.boolean,
  minModRevision: is.number,
  maxModRevision: is.number,
  minCreateRevision: is.number,
  maxCreateRevision: is.number,
};

const PUT: Rules<PutRequestOptions> = {
  lease: rule('a bigint', (value) => typeof value === 'bigint'),
  prevKv: is.boolean,
  ignoreValue: is.boolean,
  ignoreLease: is.boolean,
};

const DELETE: Rules<DeleteRequestOptions> = { rangeEnd: is.bytes, prevKv: is.boolean };

export const TXN: Rules<Txn> = { compare: is.array, success: is.array, failure: is.array };

/** Converts a key to the form that requests use, a string with one character per byte. */
export function keyOf(key: Bytes): string {
  return toBuffer(key).toString('latin1');
}

export function rangeRequest(key: Bytes, options: GetRequestOptions = {}): Input<RangeRequest> {
  checkOptions('get', options, GET);
  const { rangeEnd = '', sortOrder = 'NONE', sortTarget = 'KEY', ...rest } = options;
  return {
    ...rest,
    key: keyOf(key),
    rangeEnd: keyOf(rangeEnd),
    sortOrder: RangeRequest_SortOrder[sortOrder],
    sortTarget: RangeRequest_SortTarget[sortTarget],
  };
}

export function putRequest(
  key: Bytes,
  value: Bytes,
  options?: PutRequestOptions,
): Input<PutRequest> {
  checkOptions('put', options, PUT);
  return { ...options, key: keyOf(key), value: toBuffer(value) };
}

export function deleteRequest(
  key: Bytes,
  options: DeleteRequestOptions = {},
): Input<DeleteRangeRequest> {
  checkOptions('del', options, DELETE);
  const { rangeEnd = '', ...rest } = options;
  return { ...rest, key: keyOf(key), rangeEnd: keyOf(rangeEnd) };
}

/* Functions that build the parts of a transaction, modeled on Go's clientv3. */

/** Returns an operation that reads a key or a range within a transaction. */
export function opGet(key: Bytes, options?: GetRequestOptions): Input<RequestOp> {
  return { request: { case: 'requestRange', value: rangeRequest(key, options) } };
}

/** Returns an operation that writes a key within a transaction. */
export function opPut(key: Bytes, value: Bytes, options?: PutRequestOptions): Input<RequestOp> {
  return { request: { case: 'requestPut', value: putRequest(key, value, options) } };
}

/** Returns an operation that deletes a key or a range within a transaction. */
export function opDelete(key: Bytes, options?: DeleteRequestOptions): Input<RequestOp> {
  return { request: { case: 'requestDeleteRange', value: deleteRequest(key, options) } };
}

/** Returns an operation that runs a nested transaction within a transaction. */
export function opTxn(txn: Txn): Input<RequestOp> {
  checkOptions('txn', txn, TXN);
  return { request: { case: 'requestTxn', value: txn } };
}

const TARGETS = {
  version: Compare_CompareTarget.VERSION,
  createRevision: Compare_CompareTarget.CREATE,
  modRevision: Compare_CompareTarget.MOD,
  value: Compare_CompareTarget.VALUE,
  lease: Compare_CompareTarget.LEASE,
};
const RELATIONS = {
  '=': Compare_CompareResult.EQUAL,
  '!=': Compare_CompareResult.NOT_EQUAL,
  '<': Compare_CompareResult.LESS,
  '>': Compare_CompareResult.GREATER,
};

/** The operator that compares a field of a stored key with the expected value. */
export type Relation = '=' | '!=' | '<' | '>';

/**
 * Returns a transaction condition that compares the key's field `target` with `expected`, using the
 * operator `relation`. If the key does not exist, its revisions count as 0.
 */
export function compare(
  key: Bytes,
  target: CompareTarget,
  relation: Relation,
  expected: number | bigint | Bytes,
): Input<Compare> {
  const value = target === 'value' ? toBuffer(expected as Bytes) : expected;
  const targetUnion = { case: target, value } as NonNullable<Compare['targetUnion']>;
  return { key: keyOf(key), target: TARGETS[target], result: RELATIONS[relation], targetUnion };
}

/**
 * Returns the name of an enum value. For example, the value 1 of `AlarmType` has the name
 * `NOSPACE`.
 */
export function nameIn(values: Readonly<Record<string, number>>, value: number): string {
  return Object.keys(values).find((name) => values[name] === value) ?? String(value);
}

/**
 * Extracts the key-value pairs from the result of an `opGet` operation. `result` is an element of
 * the transaction's `responses`.
 */
export function rangeResult(result: ResponseOp | undefined): readonly KeyValue[] {
  return result?.response?.case === 'responseRange' ? result.response.value.kvs : [];
}
