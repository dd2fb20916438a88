import { compare, kvsOf, opDelete, opGet, opPut } from '../client/messages.js';
import type { Txn } from '../client/types.js';
import { type Context, run } from './context.js';
import { badArgument } from './errors.js';
import { leaseIdOf } from './kv.js';
import type { Lease } from './lease.js';
import type { Call, Comparison, Encoding, Key, TxnResult } from './types.js';
import { encodeValue, rangeOf, toEntry } from './values.js';

export type TxnOperation =
  | { readonly put: Key; readonly value: unknown; readonly lease?: Lease }
  | { readonly delete: Key | { readonly prefix: Key } }
  | { readonly get: Key | { readonly prefix: Key } };

/**
 * A transaction. Repeated calls of `if`, `then` and `else` return a transaction with more parts.
 * commit() sends it.
 */
export class TxnBuilder {
  constructor(
    private readonly context: Context,
    private readonly comparisons: readonly Comparison[] = [],
    private readonly success: readonly TxnOperation[] = [],
    private readonly failure: readonly TxnOperation[] = [],
  ) {}

  if(...comparisons: readonly Comparison[]): TxnBuilder {
    return new TxnBuilder(
      this.context,
      [...this.comparisons, ...comparisons],
      this.success,
      this.failure,
    );
  }

  then(...operations: readonly TxnOperation[]): TxnBuilder {
    // `await` treats every object with `then` as a promise, and would wait for this one forever.
    const [, reject] = operations as readonly unknown[];
    if (typeof reject === 'function') {
      (reject as (error: Error) => void)(badArgument('a transaction is done by commit()'));
    }
    return new TxnBuilder(
      this.context,
      this.comparisons,
      [...this.success, ...operations],
      this.failure,
    );
  }

  else(...operations: readonly TxnOperation[]): TxnBuilder {
    return new TxnBuilder(this.context, this.comparisons, this.success, [
      ...this.failure,
      ...operations,
    ]);
  }

  async commit(call: Call = {}): Promise<TxnResult> {
    const { client, encoding } = this.context;
    const txn: Txn = {
      compare: this.comparisons.map((comparison) => toCompare(comparison, encoding)),
      success: this.success.map((one) => toOperation(one, encoding)),
      failure: this.failure.map((one) => toOperation(one, encoding)),
    };
    const { succeeded, header, responses } = await run(this.context, call, ({ request }) =>
      client.txn(txn, request),
    );
    const results = responses.map((result) => ({
      entries: kvsOf(result).map((kv) => toEntry(kv, encoding)),
      deleted: result.response?.case === 'responseDeleteRange' ? result.response.value.deleted : 0,
    }));
    return { succeeded, revision: header.revision, results };
  }
}

function toCompare(comparison: Comparison, encoding: Encoding) {
  const { key } = comparison;
  if ('exists' in comparison) {
    return compare(key, 'createRevision', comparison.exists ? '>' : '=', 0);
  }
  const { is = '=' } = comparison;
  if ('value' in comparison) {
    return compare(key, 'value', is, encodeValue(comparison.value, encoding));
  }
  if ('revision' in comparison) return compare(key, 'modRevision', is, comparison.revision);
  if ('version' in comparison) return compare(key, 'version', is, comparison.version);
  return compare(key, 'createRevision', is, comparison.createRevision);
}

/** @throws CoordinationError COORDINATION_BAD_VALUE or COORDINATION_LEASE_LOST */
function toOperation(operation: TxnOperation, encoding: Encoding) {
  if ('put' in operation) {
    return opPut(operation.put, encodeValue(operation.value, encoding), {
      lease: leaseIdOf(operation.lease),
    });
  }
  const { key, rangeEnd } = rangeOf('get' in operation ? operation.get : operation.delete);
  return 'get' in operation ? opGet(key, { rangeEnd }) : opDelete(key, { rangeEnd });
}
