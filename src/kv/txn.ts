import { MAX_SHARED_CALLS } from '../lib/limits.js';
import type { Gathered } from '../lib/parts.js';
import type {
  DeleteRangeRequest,
  PutRequest,
  RequestOp,
  TxnRequest,
} from '../rpc/generated/etcdserverpb.js';
import { KeyValue } from '../rpc/generated/mvccpb.js';
import { isConditionTrue } from './conditions.js';
import { compacted, emptyOperation, futureRevision, keyNotFound } from './errors.js';
import { exclusiveEnd, type KeyString } from './key.js';
import type { KeyHistory } from './key-history.js';
import { visitInSteps } from './key-index.js';
import { NO_LEASE } from './lease-table.js';
import type { Mvcc } from './mvcc.js';
import { PinnedRead, readRange, type SteppedRange } from './range.js';
import { DISCARDED_BODY, FIELD_BYTES, MAX_TXN_REPLY_BYTES, ReplyLimit } from './results.js';
import { StepBudget, type Steps } from './steps.js';
import { refusalOfTxn, withinByteLimit } from './txn-cost.js';
import { DeleteRangeBody, encodePutBody, TxnBody } from './wire/responses.js';

/** The selected branch of a transaction, with the selected branches of its nested transactions. */
interface Branch {
  readonly succeeded: boolean;
  readonly operations: readonly Operation[];
}

/** The revisions at the start of a transaction. */
type Revisions = Pick<Mvcc, 'revision' | 'compactRevision'>;

/** An operation that is not a nested transaction. */
type Simple = Exclude<NonNullable<RequestOp['request']>, { case: 'requestTxn' }>;
type Operation = Simple | { readonly case: 'requestTxn'; readonly value: Branch };

/**
 * Executes a transaction at the next revision. If it throws, the caller must roll back the changes.
 *
 * @returns TxnResponse without its header
 * @throws KvError KV_KEY_NOT_FOUND, KV_LEASE_NOT_FOUND, KV_FUTURE_REVISION, KV_COMPACTED,
 *   KV_REPLY_TOO_LARGE
 */
export function* runTxn(mvcc: Mvcc, request: TxnRequest, budget: StepBudget): Steps<Gathered> {
  mvcc.counts.txns++;
  const branch = yield* selectBranch(mvcc, request, mvcc.revision, budget);
  checkOperations(mvcc, branch, mvcc);
  const limit = new ReplyLimit(MAX_TXN_REPLY_BYTES, mvcc.maxReplyBytes, true);
  const body = yield* execute(mvcc, branch, limit, budget);
  return limit.isDiscarded ? DISCARDED_BODY : body;
}

/**
 * Whether every operation in both branches is a range request. A nested transaction makes the
 * result false. A read-only transaction needs no log entry.
 */
export function isReadOnlyTxn(request: TxnRequest): boolean {
  return request.success.every(isRange) && request.failure.every(isRange);
}

/** Whether a transaction only reads a few single keys, as the client's shared gets do. */
export function isMultiGet({ compare, success, failure }: TxnRequest): boolean {
  if (compare.length + failure.length > 0) return false;
  if (success.length === 0 || success.length > MAX_SHARED_CALLS) return false;
  return success.every(
    ({ request }) => request?.case === 'requestRange' && !request.value.rangeEnd,
  );
}

/**
 * Whether all operations of a read-only transaction are serializable. If so, any member can answer
 * from its own data. Unlike in etcd, a transaction that has only comparisons is linearizable,
 * because nothing in such a request says that stale data is acceptable.
 */
export function isSerializableTxn({ compare, success, failure }: TxnRequest): boolean {
  if (success.length + failure.length === 0) return compare.length === 0;
  return success.every(isSerializable) && failure.every(isSerializable);
}

/** Whether either branch or a nested transaction contains a put. */
export function hasPut(request: TxnRequest): boolean {
  return [...request.success, ...request.failure].some(
    ({ request: operation }) =>
      operation?.case === 'requestPut' ||
      (operation?.case === 'requestTxn' && hasPut(operation.value)),
  );
}

function isRange(operation: RequestOp): boolean {
  return operation.request?.case === 'requestRange';
}

function isSerializable({ request }: RequestOp): boolean {
  return request?.case === 'requestRange' && request.value.serializable;
}

/**
 * Evaluates all conditions, including nested ones, against the state at revision `at`. That is the
 * last revision before the transaction.
 */
function* selectBranch(
  mvcc: Mvcc,
  request: TxnRequest,
  at: number,
  budget: StepBudget,
): Steps<Branch> {
  let succeeded = true;
  for (const compare of request.compare) {
    succeeded = yield* isConditionTrue(mvcc, compare, at, budget);
    if (!succeeded) break;
  }
  const operations: Operation[] = [];
  for (const { request: operation } of succeeded ? request.success : request.failure) {
    if (operation === undefined) throw emptyOperation();
    if (operation.case === 'requestTxn') {
      const value = yield* selectBranch(mvcc, operation.value, at, budget);
      operations.push({ case: 'requestTxn', value });
    } else {
      operations.push(operation);
    }
  }
  return { succeeded, operations };
}

/**
 * Checks the operations before any of them is executed. The checks run in the same order as in
 * etcd, because the first failed check determines the error. As in etcd, a negative revision is not
 * treated as the current revision here. It is compared with the compact revision like any other
 * requested revision.
 */
function checkOperations(mvcc: Mvcc, branch: Branch, start: Revisions): void {
  for (const operation of branch.operations) {
    if (operation.case === 'requestTxn') {
      checkOperations(mvcc, operation.value, start);
    } else if (operation.case === 'requestPut') {
      const { key, ignoreValue, ignoreLease, lease } = operation.value;
      if (lease !== NO_LEASE) mvcc.leases.require(lease);
      if ((ignoreValue || ignoreLease) && mvcc.findLive(key) === undefined) throw keyNotFound();
    } else if (operation.case === 'requestRange' && operation.value.revision !== 0) {
      const { revision } = operation.value;
      if (revision > start.revision) throw futureRevision(revision, start.revision);
      if (revision < start.compactRevision) throw compacted(revision, start.compactRevision);
    }
  }
}

function* execute(
  mvcc: Mvcc,
  branch: Branch,
  limit: ReplyLimit,
  budget: StepBudget,
): Steps<Gathered> {
  const body = new TxnBody(branch.succeeded);
  for (const operation of branch.operations) {
    if (operation.case === 'requestTxn') {
      body.addResponse('requestTxn', 0, yield* execute(mvcc, operation.value, limit, budget));
    } else {
      if (budget.isOver) yield;
      const response = yield* executeOperation(mvcc, operation, limit, budget);
      // The header contains the revision after the operation, so the operation must run first.
      if (!limit.isDiscarded) body.addResponse(operation.case, mvcc.visibleRevision, response);
    }
  }
  return body.finish();
}

function* executeOperation(
  mvcc: Mvcc,
  operation: Simple,
  limit: ReplyLimit,
  budget: StepBudget,
): Steps<Gathered> {
  if (operation.case === 'requestRange') {
    return yield* readRange(mvcc, operation.value, mvcc.visibleRevision, limit, budget);
  }
  if (operation.case === 'requestDeleteRange') {
    return yield* deleteRange(mvcc, operation.value, budget, limit);
  }
  const body = put(mvcc, operation.value, budget);
  limit.spend(body.length);
  return body;
}

/**
 * Starts a read-only transaction that runs in steps, as a large range request does. All conditions
 * and ranges read the same revision. A step can throw a KvError with the code KV_COMPACTED,
 * KV_FUTURE_REVISION, KV_REPLY_TOO_LARGE or KV_TXN_TOO_COSTLY.
 *
 * @throws KvError KV_TXN_TOO_COSTLY
 */
export function openReadOnlyTxn(mvcc: Mvcc, request: TxnRequest): SteppedRange {
  if (!isReadOnlyTxn(request)) {
    throw new Error('a transaction that can write must be proposed as a command');
  }
  const { revision, compactRevision } = mvcc;
  const refusal = refusalOfTxn(mvcc.index, request, true, revision === mvcc.visibleRevision);
  if (refusal !== null) throw refusal;
  mvcc.counts.txns++;
  const budget = new StepBudget(0);
  return new PinnedRead(
    mvcc,
    budget,
    withinByteLimit(readOnlyTxn(mvcc, request, { revision, compactRevision }, budget), budget),
  );
}

function* readOnlyTxn(
  mvcc: Mvcc,
  request: TxnRequest,
  start: Revisions,
  budget: StepBudget,
): Steps<Gathered> {
  const limit = new ReplyLimit(Math.min(MAX_TXN_REPLY_BYTES, mvcc.maxReplyBytes));
  const begin = (operations: readonly RequestOp[]): Steps<Gathered>[] =>
    operations.flatMap(({ request: operation }) =>
      operation?.case === 'requestRange'
        ? [readRange(mvcc, operation.value, start.revision, limit, budget)]
        : [],
    );
  // When a range is opened, it gets its key count from the index, which can count keys only at the
  // newest revision. Writes may advance that revision while the conditions are evaluated, so
  // open the ranges of both branches first.
  const [success, failure] = [begin(request.success), begin(request.failure)];
  const branch = yield* selectBranch(mvcc, request, start.revision, budget);
  checkOperations(mvcc, branch, start);
  const body = new TxnBody(branch.succeeded);
  for (const read of branch.succeeded ? success : failure) {
    if (budget.isOver) yield;
    body.addResponse('requestRange', start.revision, yield* read);
  }
  return body.finish();
}

/**
 * Puts one key at the next revision.
 *
 * @returns PutResponse without its header
 * @throws KvError KV_KEY_NOT_FOUND if ignore_value or ignore_lease is set and the key does not
 *   exist. In that case nothing has changed
 */
export function put(mvcc: Mvcc, request: PutRequest, budget: StepBudget): Buffer {
  const keepsAny = request.ignoreValue || request.ignoreLease;
  budget.spend(request.value.length);
  if (!keepsAny && !request.prevKv) {
    mvcc.put(request.key, request.value, request.lease);
    return encodePutBody(null);
  }
  const history = mvcc.findLive(request.key);
  const previous = history === undefined ? null : mvcc.readNewest(history);
  budget.spend(previous?.length ?? 0, 0);
  let { value, lease } = request;
  if (keepsAny) {
    if (previous === null) throw keyNotFound();
    const kept = KeyValue.decode(previous);
    if (request.ignoreValue) value = kept.value;
    if (request.ignoreLease) lease = kept.lease;
  }
  mvcc.put(request.key, value, lease);
  return encodePutBody(request.prevKv ? previous : null);
}

/**
 * Deletes all keys of a range, in key order, at the next revision.
 *
 * @param limit tracks how many more bytes the response may contain. Each previous key-value pair
 *   that is returned counts against this limit
 * @returns DeleteRangeResponse without its header
 * @throws KvError KV_REPLY_TOO_LARGE. Some keys may already have been deleted, so the caller must
 *   roll back
 */
export function* deleteRange(
  mvcc: Mvcc,
  request: DeleteRangeRequest,
  budget: StepBudget,
  limit = new ReplyLimit(MAX_TXN_REPLY_BYTES, mvcc.maxReplyBytes, true),
): Steps<Gathered> {
  mvcc.counts.deletes++;
  const body = new DeleteRangeBody();
  let deleted = 0;
  const remove = (key: KeyString, history: KeyHistory): boolean => {
    budget.spend(0);
    if (!history.isLive) return false;
    if (request.prevKv) {
      const kv = mvcc.readNewest(history);
      limit.spend(kv.length + FIELD_BYTES);
      budget.spend(kv.length, 0);
      if (!limit.isDiscarded) body.addPrevKv(kv);
    }
    mvcc.delete(key, history);
    deleted++;
    return false;
  };
  if (request.rangeEnd === '') {
    const history = mvcc.findLive(request.key);
    if (history !== undefined) remove(request.key, history);
  } else {
    yield* visitInSteps(
      mvcc.index,
      request.key,
      exclusiveEnd(request.key, request.rangeEnd),
      remove,
      budget,
    );
  }
  return limit.isDiscarded ? DISCARDED_BODY : body.finish(deleted);
}
