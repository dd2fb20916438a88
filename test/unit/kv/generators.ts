import fc from 'fast-check';
import type {
  Compare,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';

/* Random requests of the service KV, for the comparisons with the reference model and with etcd. */

/** One of several arbitraries, each with its weight. */
export function weighted<T>(
  ...choices: readonly (readonly [number, fc.Arbitrary<T>])[]
): fc.Arbitrary<T> {
  return fc.oneof(...choices.map(([weight, arbitrary]) => ({ weight, arbitrary })));
}

/** `usual` in nine of ten cases. */
export const mostly = <T>(usual: T, rare: fc.Arbitrary<T>) =>
  weighted([9, fc.constant(usual)], [1, rare]);
export const rarely = mostly<boolean>(false, fc.constant(true));

/**
 * A few keys, so that requests often use the same one. Includes the first and the last possible
 * key, and prefixes of others.
 */
export const key = fc.constantFrom<string>(
  'a',
  'b',
  'c',
  'aa',
  'ab',
  'a\0',
  '\0',
  '\xff',
  '\xff\xff',
  'b\xe9',
);
export const rangeEnd = fc.oneof(fc.constant(''), fc.constant('\0'), key);
const value = fc
  .constantFrom('', 'x', 'y', 'xx', 'long '.repeat(30))
  .map((text) => Buffer.from(text));
/** Most are within the history of a short test. */
export const revision = weighted<number>(
  [8, fc.nat(20)],
  [1, fc.constantFrom(-1, -5, Number.MAX_SAFE_INTEGER, -Number.MAX_SAFE_INTEGER)],
);
export const LEASE_IDS = [7n, -5n];
export const leaseId = fc.constantFrom(...LEASE_IDS);
const lease = weighted<bigint>([3, fc.constant(0n)], [1, leaseId]);

export const rangeRequest: fc.Arbitrary<RangeRequest> = fc.record({
  key,
  rangeEnd,
  limit: fc.integer({ min: -1, max: 3 }),
  revision: weighted([2, fc.constant(0)], [1, revision]),
  sortOrder: fc.nat(2),
  sortTarget: fc.nat(4),
  serializable: fc.boolean(),
  keysOnly: fc.constantFrom(false, false, true),
  countOnly: rarely,
  minModRevision: mostly(0, revision),
  maxModRevision: mostly(0, revision),
  minCreateRevision: mostly(0, revision),
  maxCreateRevision: mostly(0, revision),
});

export const putRequest = fc.record({
  key,
  value,
  lease,
  prevKv: fc.boolean(),
  ignoreValue: rarely,
  ignoreLease: rarely,
});
export const deleteRangeRequest = fc.record({ key, rangeEnd, prevKv: fc.boolean() });
export const compactionRequest = fc.record({ revision, physical: rarely });

/** One field of a `oneof`. */
const choice = <const Name extends string, T>(name: Name, content: fc.Arbitrary<T>) =>
  content.map((drawn) => ({ case: name, value: drawn }));

/** In the order of the targets. */
const operands = [
  choice('version', fc.nat(3)),
  choice('createRevision', revision),
  choice('modRevision', revision),
  choice('value', value),
  choice('lease', lease),
];

/** Result 4 and target 5 do not exist. Some targets do not match their operand. */
const compare = fc.oneof(
  ...operands.map((targetUnion, target) =>
    fc.record<Compare>({
      result: fc.nat(4),
      target: mostly(target, fc.nat(5)),
      key,
      rangeEnd,
      targetUnion,
    }),
  ),
);

function txnOf(request: fc.Arbitrary<RequestOp['request']>): fc.Arbitrary<TxnRequest> {
  const branch = fc.array(fc.record({ request }), { maxLength: 3 });
  return fc.record({
    compare: fc.array(compare, { maxLength: 2 }),
    success: branch,
    failure: branch,
  });
}

function operation(depth: number): fc.Arbitrary<RequestOp['request']> {
  return weighted<RequestOp['request']>(
    [10, choice('requestRange', rangeRequest)],
    [10, choice('requestPut', putRequest)],
    [4, choice('requestDeleteRange', deleteRangeRequest)],
    depth === 0
      ? [1, fc.constant(undefined)]
      : [4, choice('requestTxn', txnOf(operation(depth - 1)))],
  );
}

export const txnRequest = txnOf(operation(2));
export const readOnlyTxnRequest = txnOf(choice('requestRange', rangeRequest));
