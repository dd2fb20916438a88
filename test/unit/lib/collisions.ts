import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';

/* Numbers that fall into one bucket of a Map of V8, found by inverting its hash functions. */

/** A Map of up to 32,768 entries has 2^14 buckets. */
const BUCKET_BITS = 14n;

/** The inverses of the steps of a hash function on integers of `bits` bits. */
function inverses(bits: number) {
  return {
    /** The inverse of `x * factor`, by Newton's method. */
    product: (y: bigint, factor: bigint): bigint => {
      let inverse = factor;
      for (let round = 0; round < 5; round++) {
        inverse = BigInt.asUintN(bits, inverse * (2n - factor * inverse));
      }
      return BigInt.asUintN(bits, y * inverse);
    },
    /** The inverse of `x ^ (x >> shift)`. */
    shift: (y: bigint, shift: bigint): bigint => {
      let x = 0n;
      for (let part = y; part > 0n; part >>= shift) x ^= part;
      return x;
    },
  };
}

/** Stream ids of a client, in ascending order. At most 60,000. */
export function collidingStreamIds(count: number): number[] {
  const { product, shift } = inverses(32);
  const ids: number[] = [];
  for (let counter = 0n; ids.length < count; counter++) {
    const mixed = product(shift(product(shift(counter << BUCKET_BITS, 16n), 2057n), 4n), 5n);
    const id = Number(product(shift(mixed, 12n) + 1n, 2n ** 15n - 1n));
    if (id % 2 === 1 && id < 2 ** 31) ids.push(id);
  }
  return ids.sort((a, b) => a - b);
}

/** Positive ids of leases or watches. */
export function collidingIds(count: number): bigint[] {
  const { product, shift } = inverses(64);
  const ids: bigint[] = [];
  for (let counter = 1n; ids.length < count; counter++) {
    const mixed = product(shift(product(shift(counter << BUCKET_BITS, 22n), 65n), 11n), 21n);
    const id = product(shift(mixed, 31n) + 1n, 2n ** 18n - 1n);
    if (id < 2n ** 63n) ids.push(id);
  }
  return ids;
}

/**
 * Asserts that `run` gives none of its long keys to a Map or a Set. They have equal lengths, and V8
 * hashes such strings by their length alone, so each would be compared with all others.
 */
export async function assertLongKeysDoNotCollide(
  t: TestContext,
  run: (keys: readonly string[]) => Promise<void> | void,
): Promise<void> {
  const keys = Array.from({ length: 10 }, (_, index) => String(index).padStart(16_400, 'k'));
  const insertions = [t.mock.method(Map.prototype, 'set'), t.mock.method(Set.prototype, 'add')];
  await run(keys);
  const calls = insertions.flatMap(({ mock }): { arguments: unknown[] }[] => mock.calls);
  assert.ok(calls.length >= keys.length);
  assert.equal(calls.filter((call) => keys.includes(call.arguments[0] as string)).length, 0);
}

/** Asserts that `run` needs about as much CPU time for colliding numbers as for others. */
export async function assertNoSlower<T>(
  colliding: readonly T[],
  ordinaryAt: (index: number) => T,
  run: (numbers: readonly T[]) => Promise<void> | void,
): Promise<void> {
  const cpuMsFor = async (numbers: readonly T[]): Promise<number> => {
    const before = process.cpuUsage();
    await run(numbers);
    return Math.round(process.cpuUsage(before).user / 1000);
  };
  const ordinaryMs = await cpuMsFor(colliding.map((_, index) => ordinaryAt(index)));
  const collidingMs = await cpuMsFor(colliding);
  assert.ok(collidingMs < 3 * ordinaryMs + 100, `${collidingMs} ms instead of ${ordinaryMs} ms`);
}
