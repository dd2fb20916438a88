import { createHash, randomBytes } from 'node:crypto';

const SEED = randomBytes(16);
const MASK = SEED.readInt32LE(0);
const FIRST_FACTOR = SEED.readInt32LE(4) | 1;
const SECOND_FACTOR = SEED.readInt32LE(8) | 1;

/**
 * Scrambles a 32-bit integer with a secret one-to-one mapping, in which each input bit affects all
 * output bits.
 */
function mix(bits: number): number {
  let mixed = bits ^ MASK;
  mixed = Math.imul(mixed ^ (mixed >>> 16), FIRST_FACTOR);
  mixed = Math.imul(mixed ^ (mixed >>> 15), SECOND_FACTOR);
  return mixed ^ (mixed >>> 16);
}

function hashKey(key: number | bigint): number {
  const low = typeof key === 'number' ? key | 0 : Number(BigInt.asIntN(32, key));
  const high = typeof key === 'number' ? (key / 2 ** 32) | 0 : Number(key >> 32n);
  return mix(mix(low) ^ high);
}

interface Entry<K, V> {
  readonly key: K;
  readonly hash: number;
  /**
   * Undefined if the entry was deleted. A deleted entry loses all its links except `older`. If an
   * iterator still points to the entry, the iterator needs that link in order to continue.
   */
  value: V | undefined;
  nextInBucket: Entry<K, V> | undefined;
  older: Entry<K, V> | undefined;
  newer: Entry<K, V> | undefined;
}

/** The number of buckets is always a power of two. */
const MIN_BUCKETS = 4;
/**
 * A table with at most this many buckets does not shrink, because the next burst of requests would
 * need the buckets again.
 */
const KEPT_BUCKETS = 128;

/**
 * A hash table with integer keys of up to 64 bits. Its hash function has a random seed, but
 * iteration is in insertion order and therefore deterministic. Use it instead of the built-in Map
 * in two cases:
 *
 * - For untrusted keys. V8 does not seed the hash of numbers, so a client could put all keys of a
 *   Map into one bucket.
 * - For requests in flight, which are constantly added and deleted. A Map wastes memory in this
 *   case. It often replaces its internal table, and each discarded table keeps references to its
 *   entries and to its successor. Once one table is in the garbage collector's old generation, it
 *   keeps all its successors alive until a full collection. V8 reacts to the many surviving objects
 *   by enlarging the young generation.
 */
export class SeededMap<K extends number | bigint, V extends NonNullable<unknown> | null> {
  #buckets = new Array<Entry<K, V> | undefined>(MIN_BUCKETS);
  #oldest: Entry<K, V> | undefined;
  #newest: Entry<K, V> | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(key: K): boolean {
    return this.get(key) !== undefined;
  }

  get(key: K): V | undefined {
    return this.#find(key, hashKey(key))?.value;
  }

  set(key: K, value: V): void {
    const hash = hashKey(key);
    const known = this.#find(key, hash);
    if (known) {
      known.value = value;
      return;
    }
    const older = this.#newest;
    const entry = { key, hash, value, nextInBucket: undefined, older, newer: undefined };
    if (older) older.newer = entry;
    else this.#oldest = entry;
    this.#newest = entry;
    this.#addToBucket(entry);
    if (++this.#size > this.#buckets.length) this.#resize(2 * this.#buckets.length);
  }

  /** @returns whether the key existed */
  delete(key: K): boolean {
    const entry = this.#takeFromBucket(key);
    if (!entry) return false;
    const { older, newer } = entry;
    if (older) older.newer = newer;
    else this.#oldest = newer;
    if (newer) newer.older = older;
    else this.#newest = older;
    entry.value = entry.nextInBucket = entry.newer = undefined;
    const { length } = this.#buckets;
    if (--this.#size < length / 8 && length > KEPT_BUCKETS) this.#resize(length / 2);
    return true;
  }

  clear(): void {
    while (this.#oldest) this.delete(this.#oldest.key);
  }

  /** As with a Map, entries may be added and deleted during the iteration. */
  *[Symbol.iterator](): Iterator<[K, V]> {
    for (let at = this.#oldest; at; at = this.#after(at)) yield [at.key, at.value as V];
  }

  *values(): IterableIterator<V> {
    for (let at = this.#oldest; at; at = this.#after(at)) yield at.value as V;
  }

  #after(entry: Entry<K, V> | undefined): Entry<K, V> | undefined {
    while (entry && entry.value === undefined) entry = entry.older;
    return entry ? entry.newer : this.#oldest;
  }

  #bucketIndex(hash: number): number {
    return hash & (this.#buckets.length - 1);
  }

  #find(key: K, hash: number): Entry<K, V> | undefined {
    let entry = this.#buckets[this.#bucketIndex(hash)];
    while (entry && entry.key !== key) entry = entry.nextInBucket;
    return entry;
  }

  #addToBucket(entry: Entry<K, V>): void {
    const bucket = this.#bucketIndex(entry.hash);
    entry.nextInBucket = this.#buckets[bucket];
    this.#buckets[bucket] = entry;
  }

  #takeFromBucket(key: K): Entry<K, V> | undefined {
    const bucket = this.#bucketIndex(hashKey(key));
    let before: Entry<K, V> | undefined;
    let entry = this.#buckets[bucket];
    for (; entry && entry.key !== key; entry = entry.nextInBucket) before = entry;
    if (before) before.nextInBucket = entry?.nextInBucket;
    else this.#buckets[bucket] = entry?.nextInBucket;
    return entry;
  }

  #resize(length: number): void {
    this.#buckets = new Array<Entry<K, V> | undefined>(length);
    for (let entry = this.#oldest; entry; entry = entry.newer) this.#addToBucket(entry);
  }
}

/** A Set for untrusted integers. */
export class SeededSet<K extends number | bigint> extends SeededMap<K, K> {
  add(key: K): void {
    this.set(key, key);
  }
}

/**
 * If a string is longer than this, V8 computes its hash from its length alone. This applies both to
 * Map keys and to property names.
 */
export const MAX_HASHED_LENGTH = 16_383;

/**
 * Replaces a long string with its digest. The digest is a bigint, so it cannot equal a short key.
 */
function toMapKey(key: string): string | bigint {
  if (key.length <= MAX_HASHED_LENGTH) return key;
  return BigInt(`0x${createHash('sha256').update(SEED).update(key).digest('hex')}`);
}

/** A Map for untrusted strings of any length. It iterates in insertion order. */
export class StringMap<V> {
  readonly #values = new Map<string | bigint, V>();
  readonly #longKeys = new Map<bigint, string>();

  get size(): number {
    return this.#values.size;
  }

  get(key: string): V | undefined {
    if (key.length > MAX_HASHED_LENGTH && this.#longKeys.size === 0) return undefined;
    return this.#values.get(toMapKey(key));
  }

  set(key: string, value: V): void {
    const mapKey = toMapKey(key);
    if (typeof mapKey === 'bigint') this.#longKeys.set(mapKey, key);
    this.#values.set(mapKey, value);
  }

  delete(key: string): void {
    const mapKey = toMapKey(key);
    if (typeof mapKey === 'bigint') this.#longKeys.delete(mapKey);
    this.#values.delete(mapKey);
  }

  clear(): void {
    this.#values.clear();
    this.#longKeys.clear();
  }

  keys(): string[] {
    return [...this.#values.keys()].map((mapKey) => this.#keyAt(mapKey));
  }

  values(): IterableIterator<V> {
    return this.#values.values();
  }

  *[Symbol.iterator](): Iterator<[string, V]> {
    for (const [mapKey, value] of this.#values) yield [this.#keyAt(mapKey), value];
  }

  #keyAt(mapKey: string | bigint): string {
    return typeof mapKey === 'string' ? mapKey : (this.#longKeys.get(mapKey) as string);
  }
}

/**
 * A Set for untrusted strings of any length. Each lease has such a set, usually with a single key,
 * and a hash table would account for more than a third of the lease's memory. The table is
 * therefore created only when a second key is added.
 */
export class StringSet {
  #keys: Map<string | bigint, string> | string | null = null;

  get size(): number {
    if (this.#keys instanceof Map) return this.#keys.size;
    return this.#keys === null ? 0 : 1;
  }

  has(key: string): boolean {
    return this.#keys instanceof Map ? this.#keys.has(toMapKey(key)) : this.#keys === key;
  }

  add(key: string): void {
    this.#keys ??= key;
    if (this.#keys === key) return;
    if (typeof this.#keys === 'string') this.#keys = new Map([[toMapKey(this.#keys), this.#keys]]);
    this.#keys.set(toMapKey(key), key);
  }

  delete(key: string): void {
    if (this.#keys instanceof Map) this.#keys.delete(toMapKey(key));
    else if (this.#keys === key) this.#keys = null;
  }

  /** Iterates in insertion order. The set must not change during the iteration. */
  [Symbol.iterator](): IterableIterator<string> {
    if (this.#keys instanceof Map) return this.#keys.values();
    return (this.#keys === null ? [] : [this.#keys]).values();
  }
}

export type ReadonlyStringSet = Omit<StringSet, 'add' | 'delete'>;
