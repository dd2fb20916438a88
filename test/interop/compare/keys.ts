import fc from 'fast-check';
import {
  KVService as KV,
  LeaseService as Lease,
  type TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import * as any from '../../unit/kv/generators.js';
import { get } from '../../unit/kv/support.js';
import type { Json } from './calls.js';
import { call, send, step, type Subject } from './engine.js';
import type { Side } from './side.js';

/** Moves the small revisions of a generated request close to the current one. */
export function nearNow<T>(side: Side, value: T, name = ''): T {
  if (typeof value === 'number' && /revision$/i.test(name) && value > 0 && value <= 20) {
    return Math.max(1, side.revision - 17 + value) as T;
  }
  if (typeof value !== 'object' || Buffer.isBuffer(value)) return value;
  if (Array.isArray(value)) return value.map((element: unknown) => nearNow(side, element)) as T;
  const message = value as Json & { case?: string };
  const fields = Object.entries(message).map(([field, fieldValue]) => [
    field,
    nearNow(side, fieldValue, message.case ?? field),
  ]);
  return Object.fromEntries(fields) as T;
}

/**
 * etcd crashes if a put keeps the value or the lease of a key that the transaction has deleted
 * (docs/reference/differences-from-etcd.md).
 */
function canCrashEtcd(txn: TxnRequest): boolean {
  const text = fc.stringify(txn);
  return text.includes('requestDeleteRange') && /"ignore\w+":true/.test(text);
}

export const txnRequest = any.txnRequest.filter((txn) => !canCrashEtcd(txn));
export const put = send(KV.Put, any.putRequest);
export const deleteRange = send(KV.DeleteRange, any.deleteRangeRequest);
export const txn = send(KV.Txn, txnRequest, nearNow);
export const range = send(KV.Range, any.rangeRequest, nearNow);
export const compact = send(KV.Compact, any.compactionRequest, nearNow);

/**
 * The server chooses the size of the parts. A sort target without an order is a known difference.
 */
const rangeStream = step('RangeStream', any.rangeRequest, async (side, request) => {
  const sortTarget = request.sortOrder === 0 ? 0 : request.sortTarget;
  const stream = await side.start(KV.RangeStream, nearNow(side, { ...request, sortTarget })).wait();
  const parts = stream.received.map((part) => part['range_response'] as Json);
  side.recordCall(stream, { ...parts.at(-1), kvs: parts.flatMap((part) => part['kvs'] ?? []) });
});

const ID = any.leaseId;
export const lease = any.weighted(
  [
    4,
    call(Lease.LeaseGrant, {
      ID,
      TTL: fc.constantFrom(10_000, 20_000, 9_000_000_000, 9_000_000_001),
    }),
  ],
  [1, call(Lease.LeaseRevoke, { ID })],
  [1, call(Lease.LeaseKeepAlive, { ID })],
  [2, call(Lease.LeaseTimeToLive, { ID, keys: fc.boolean() })],
  [1, call(Lease.LeaseLeases)],
);

const atLimits = fc.oneof(
  call(KV.Range),
  call(KV.Put),
  call(KV.DeleteRange),
  call(KV.Range, { key: any.key, sortOrder: fc.nat(3), sortTarget: fc.constantFrom(-1, 0, 5) }),
  step('Put of bytes', fc.constantFrom(1_600_000, 2_200_000), (side, bytes) =>
    side.call(KV.Put, { key: 'a', value: Buffer.alloc(bytes) }),
  ),
  step('Txn of ranges', fc.constantFrom(128, 129), (side, length) =>
    side.call(KV.Txn, { failure: Array.from({ length }, () => get('a')) }),
  ),
);

export const kv: Subject = {
  steps: any.weighted(
    [30, put],
    [4, deleteRange],
    [30, txn],
    [20, range],
    [5, rangeStream],
    [2, compact],
    [10, lease],
    [1, atLimits],
  ),
  sequences: 20,
  length: 2000,
};

const expiring = fc.record({
  TTL: fc.constantFrom(-1, 0, 1, 3, 3, 3),
  keys: fc.array(any.key, { maxLength: 4 }),
});
const expire = step('expire', expiring, async (side, { TTL, keys }) => {
  await side.call(Lease.LeaseGrant, { ID: 1n, TTL });
  // A shorter lease could expire between the puts.
  if (TTL === 3) for (const key of keys) await side.call(KV.Put, { key, lease: 1n });
  await until(
    'the lease expires',
    async () => (await side.probe(Lease.LeaseLeases, {}))?.leases.length === 0,
  );
  await side.call(KV.Range, { key: '\0', rangeEnd: '\0' });
  await side.call(Lease.LeaseTimeToLive, { ID: 1n, keys: true });
  await side.call(Lease.LeaseKeepAlive, { ID: 1n });
});

export const expiry: Subject = { steps: fc.oneof(put, expire), sequences: 2, length: 20 };
