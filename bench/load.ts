import assert from 'node:assert/strict';
import { randomBytes, randomInt } from 'node:crypto';
import { KVService } from '../src/rpc/generated/etcdserverpb.js';
import { framed, type GrpcConnection, type Reply } from '../test/support/wire/grpc-connection.js';

const { Put, Range } = KVService;

/** A kind of request that can be sent many times. */
export interface Workload {
  readonly path: string;
  /** The next request, with its gRPC prefix. */
  readonly next: () => Buffer;
  /** Bytes that a correct reply contains. */
  readonly expected?: Buffer;
}

/** Puts are uniformly distributed over this many keys. */
const KEYS = 1_000_000;
/** Gets are uniformly distributed over this many keys, which `storeReadKeys` writes. */
const READ_KEYS = 1000;
const value = randomBytes(256);

export function always(path: string, request: Uint8Array, expected?: Buffer): Workload {
  const frame = framed(request);
  return { path, next: () => frame, ...(expected && { expected }) };
}

const keyOf = (number: number) => `key-${String(number).padStart(8, '0')}`;
const putOf = (number: number) => Put.request.encode({ key: keyOf(number), value });

export const WORKLOADS = {
  range: {
    path: Range.path,
    next: () => framed(Range.request.encode({ key: keyOf(randomInt(READ_KEYS)) })),
    expected: value,
  },
  put: { path: Put.path, next: () => framed(putOf(randomInt(KEYS))) },
} satisfies Record<string, Workload>;

export async function storeReadKeys(connection: GrpcConnection): Promise<void> {
  let next = 0;
  await repeat({ concurrency: 10, calls: READ_KEYS }, () =>
    send(connection, always(Put.path, putOf(next++))),
  );
}

/** Sends one request. Rejects if the reply is wrong, because the speed of errors is meaningless. */
export async function send(
  connection: GrpcConnection,
  { path, next, expected }: Workload,
): Promise<Buffer> {
  const reply = await new Promise<Reply>((resolve) => connection.start(path, next(), resolve));
  if (reply.status === 0 && (!expected || reply.body.includes(expected))) return reply.body;
  assert.fail(`${path}: wrong reply with the status ${reply.status} ${reply.message}`);
}

export interface Load {
  /** The duration of each call, in ms. */
  readonly latencies: number[];
}

/**
 * Keeps `concurrency` calls in flight until `calls` have started, and waits for
 * the last ones. Each of the concurrent loops passes its index to `call`.
 */
export async function repeat(
  { concurrency, calls }: { concurrency: number; calls: number },
  call: (index: number) => Promise<unknown>,
): Promise<Load> {
  const latencies: number[] = [];
  const loop = async (_: unknown, index: number): Promise<void> => {
    while (calls-- > 0) {
      const startedAt = performance.now();
      await call(index);
      latencies.push(performance.now() - startedAt);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, loop));
  return { latencies };
}

/** The value below which `part` of the values lie. */
export function percentile(values: readonly number[], part: number): number {
  const sorted = Float64Array.from(values).sort();
  const position = (sorted.length - 1) * part;
  return (sorted[Math.floor(position)]! + sorted[Math.ceil(position)]!) / 2;
}

export const median = (values: readonly number[]) => percentile(values, 0.5);
