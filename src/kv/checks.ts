import { BTree } from '../lib/btree.js';
import {
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  RangeRequest_SortOrder as SortOrder,
  RangeRequest_SortTarget as SortTarget,
  type RequestOp,
  type TxnRequest,
} from '../rpc/generated/etcdserverpb.js';
import { DELIMITED, fieldTag, WireReader } from '../rpc/wire.js';
import { emptyOperation, KvError } from './errors.js';
import { compareKeys, FROM_KEY, type KeyString } from './key.js';
import { bySize, KeySet } from './key-set.js';

/*
 * Validates requests without reading the key space. The gRPC services call these functions before
 * they propose a command. The checks run in the same order as in etcd, because the first failed
 * check determines the error.
 */

/** @throws KvError KV_EMPTY_KEY, KV_INVALID_SORT_OPTION */
export function checkRange({ key, sortOrder, sortTarget }: RangeRequest): void {
  checkKey(key);
  const isKnown =
    sortOrder >= 0 &&
    sortOrder <= SortOrder.DESCEND &&
    sortTarget >= 0 &&
    sortTarget <= SortTarget.VALUE;
  if (!isKnown) {
    throw new KvError(
      'KV_INVALID_SORT_OPTION',
      `sort order ${sortOrder} or sort target ${sortTarget} does not exist`,
    );
  }
}

/** @throws KvError KV_EMPTY_KEY, KV_VALUE_PROVIDED, KV_LEASE_PROVIDED */
export function checkPut(request: PutRequest): void {
  checkKey(request.key);
  if (request.ignoreValue && request.value.length > 0) {
    throw new KvError(
      'KV_VALUE_PROVIDED',
      'the request contains a value, but ignore_value is set, which keeps the existing value',
    );
  }
  if (request.ignoreLease && request.lease !== 0n) {
    throw new KvError(
      'KV_LEASE_PROVIDED',
      'the request contains a lease, but ignore_lease is set, which keeps the existing lease',
    );
  }
}

/** @throws KvError KV_EMPTY_KEY */
export function checkDeleteRange(request: DeleteRangeRequest): void {
  checkKey(request.key);
}

/**
 * @param maxOps the maximum length of each of the lists `compare`, `success` and `failure`. For a
 *   nested transaction, the limit is its parent's limit minus the length of its parent's longest
 *   list
 * @throws KvError KV_TOO_MANY_OPERATIONS, KV_KEY_NOT_FOUND (if an operation is empty),
 *   KV_DUPLICATE_KEY, and the errors of checkRange, checkPut and checkDeleteRange
 */
export function checkTxn(request: TxnRequest, maxOps: number): void {
  checkOperations(request, maxOps);
  if (mayRepeatKeys(request.success)) checkBranch(request.success);
  if (mayRepeatKeys(request.failure)) checkBranch(request.failure);
}

/**
 * The total number of conditions and operations in a transaction, including its nested
 * transactions, is limited to `maxOps` multiplied by this factor.
 */
const NESTED_OPS_FACTOR = 128;
/** The smallest encoded operation is an empty message, which has only a tag and a length. */
const MIN_OPERATION_BYTES = 2;
const COMPARE = fieldTag(1, DELIMITED);
const SUCCESS = fieldTag(2, DELIMITED);
const FAILURE = fieldTag(3, DELIMITED);
const REQUEST_TXN = fieldTag(4, DELIMITED);

/**
 * Counts the operations of an encoded transaction before it is decoded. Without this check,
 * decoding one request could fill the heap with 700,000 objects and block the event loop.
 *
 * @throws KvError KV_TOO_MANY_OPERATIONS
 * @throws MalformedMessageError
 */
export function checkEncodedTxn(encoded: Uint8Array, maxOps: number): void {
  const limit = NESTED_OPS_FACTOR * maxOps;
  if (encoded.length <= MIN_OPERATION_BYTES * limit) return;
  let count = 0;
  const txn = {
    read(reader: WireReader): void {
      while (!reader.atEnd()) {
        const tag = reader.tag('TxnRequest');
        const isOperation = tag === SUCCESS || tag === FAILURE;
        if ((isOperation || tag === COMPARE) && ++count > limit) {
          const text = `the transaction has more than ${limit} operations, including nested ones`;
          throw new KvError('KV_TOO_MANY_OPERATIONS', text);
        }
        if (isOperation) reader.message(operation);
        else reader.skip(tag);
      }
    },
  };
  const operation = {
    read(reader: WireReader): void {
      while (!reader.atEnd()) {
        const tag = reader.tag('RequestOp');
        if (tag === REQUEST_TXN) reader.message(txn);
        else reader.skip(tag);
      }
    },
  };
  txn.read(new WireReader(encoded));
}

/**
 * Whether a branch could change the same key twice. In the common case, the branch is a single
 * operation that is not a nested transaction. The result is then false, and the caller can skip the
 * check for duplicate keys.
 */
function mayRepeatKeys(operations: readonly RequestOp[]): boolean {
  return operations.length > 1 || operations[0]?.request?.case === 'requestTxn';
}

function checkKey(key: KeyString): void {
  if (key.length === 0) throw new KvError('KV_EMPTY_KEY', 'the key is empty');
}

function checkOperations(request: TxnRequest, maxOps: number): void {
  const count = Math.max(request.compare.length, request.success.length, request.failure.length);
  if (count > maxOps) {
    throw new KvError(
      'KV_TOO_MANY_OPERATIONS',
      `the transaction has ${count} operations, expected at most ${maxOps}`,
    );
  }
  for (const compare of request.compare) checkKey(compare.key);
  for (const operation of request.success) checkOperation(operation, maxOps - count);
  for (const operation of request.failure) checkOperation(operation, maxOps - count);
}

function checkOperation({ request }: RequestOp, maxOps: number): void {
  switch (request?.case) {
    case 'requestRange':
      return checkRange(request.value);
    case 'requestPut':
      return checkPut(request.value);
    case 'requestDeleteRange':
      return checkDeleteRange(request.value);
    case 'requestTxn':
      return checkOperations(request.value, maxOps);
    case undefined:
      throw emptyOperation();
  }
}

/** @throws KvError KV_DUPLICATE_KEY */
function checkBranch(operations: readonly RequestOp[]): BranchChanges {
  const changes = new BranchChanges();
  for (const { request } of operations) {
    if (request?.case === 'requestDeleteRange') changes.delete(request.value);
  }
  for (const { request } of operations) {
    if (request?.case !== 'requestTxn') continue;
    const nested = checkBranch(request.value.success);
    nested.addUnchecked(checkBranch(request.value.failure));
    changes.addNested(nested);
  }
  for (const { request } of operations) {
    if (request?.case === 'requestPut') changes.put(request.value.key);
  }
  return changes;
}

const STOP = { break: 1 };

/**
 * The keys that one branch of a transaction puts or deletes, including the keys of its nested
 * transactions. As in etcd, a branch must not put a key twice, and must not both put and delete the
 * same key.
 *
 * A request can contain many thousands of nested transactions. To merge their keys quickly, this
 * class always copies the smaller set of keys into the larger one.
 */
class BranchChanges {
  #puts = new BTree<KeyString, true>(undefined, compareKeys);
  readonly #deletes = new KeySet();

  /** Records a deletion. As in etcd, a deletion of all keys from `key` onwards is not recorded. */
  delete(request: DeleteRangeRequest): void {
    if (request.rangeEnd !== FROM_KEY) this.#deletes.add(request);
  }

  /** @throws KvError KV_DUPLICATE_KEY */
  put(key: KeyString): void {
    const isNew = this.#puts.set(key, true);
    if (!isNew || this.#deletes.covers({ key, rangeEnd: '' })) throw duplicateKey();
  }

  /**
   * Adds the changes of a nested transaction. As in etcd, a nested transaction is allowed to delete
   * a key that an earlier nested transaction puts.
   *
   * @param nested must not be used afterwards
   * @throws KvError KV_DUPLICATE_KEY
   */
  addNested(nested: BranchChanges): void {
    if (this.#hasSamePut(nested) || this.#deletesNestedPut(nested)) throw duplicateKey();
    this.addUnchecked(nested);
  }

  /**
   * Adds changes without checking for duplicates. This is used to merge the two branches of a
   * transaction. The branches may change the same keys, because only one of them is executed.
   *
   * @param other must not be used afterwards
   */
  addUnchecked(other: BranchChanges): void {
    const [smaller, larger] = bySize(this.#puts, other.#puts);
    this.#puts = larger;
    for (const key of smaller.keysArray()) larger.set(key, true);
    this.#deletes.addAll(other.#deletes);
  }

  #hasSamePut(nested: BranchChanges): boolean {
    const [smaller, larger] = bySize(this.#puts, nested.#puts);
    return smaller.keysArray().some((key) => larger.has(key));
  }

  #deletesNestedPut(nested: BranchChanges): boolean {
    const puts = nested.#puts;
    if (puts.size <= this.#deletes.size) {
      return puts.keysArray().some((key) => this.#deletes.covers({ key, rangeEnd: '' }));
    }
    return this.#deletes.some((from, end) => puts.forRange(from, end, false, () => STOP) > 0);
  }
}

function duplicateKey(): KvError {
  return new KvError(
    'KV_DUPLICATE_KEY',
    'one branch of the transaction puts the same key twice, or both puts and deletes the same key',
  );
}
