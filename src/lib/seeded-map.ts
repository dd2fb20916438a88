import { createHash, randomBytes } from 'node:crypto';

const SEED = randomBytes(16);
const MASK = SEED.readBigUInt64LE(0);
const FACTOR = SEED.readBigUInt64LE(8) | 1n;
const SMALL_MASK = SEED.readInt32LE(0);
const SMALL_FACTOR = SEED.readInt32LE(8) | 1;

/** A secret one-to-one mapping. */
function scrambled(key: number | bigint): number | bigint {
  if (typeof key === 'number' && (key | 0) === key) {
    return Math.imul(key ^ SMALL_MASK, SMALL_FACTOR);
  }
  return (BigInt(key) ^ MASK) * FACTOR;
}

/**
 * A Map for integer keys that others choose, and for requests in progress. It iterates in the order
 * of insertion, so nothing depends on its seed.
 *
 * V8 does not seed the hash of numbers, so a client could put all keys of a Map into one bucket.
 *
 * A Map also replaces its table after some deletions, and the old table refers to its entries and
 * to the next table. Once one table is in the old generation, this chain keeps finished requests
 * alive until a full collection. So the entries here are cells that delete() empties.
 */
export class SeededMap<K extends number | bigint, V> {
  readonly #cells = new Map<number | bigint, { readonly key: K; value: V | undefined }>();

  get size(): number {
    return this.#cells.size;
  }

  has(key: K): boolean {
    return this.#cells.has(scrambled(key));
  }

  get(key: K): V | undefined {
    return this.#cells.get(scrambled(key))?.value;
  }

  set(key: K, value: V): void {
    this.#cells.set(scrambled(key), { key, value });
  }

  /** @returns whether the key existed */
  delete(key: K): boolean {
    const place = scrambled(key);
    const cell = this.#cells.get(place);
    if (cell) cell.value = undefined;
    return this.#cells.delete(place);
  }

  clear(): void {
    this.#cells.clear();
  }

  /** As with a Map, entries may be added and deleted meanwhile. */
  *[Symbol.iterator](): Iterator<[K, V]> {
    for (const { key, value } of this.#cells.values()) yield [key, value as V];
  }

  *values(): IterableIterator<V> {
    for (const { value } of this.#cells.values()) yield value as V;
  }
}

/** A Set for integers that others choose. */
export class SeededSet<K extends number | bigint> extends SeededMap<K, K> {
  add(key: K): void {
    this.set(key, key);
  }
}

/** V8 hashes a longer string by its length alone, in a Map and as the name of a property. */
export const MAX_HASHED_LENGTH = 16_383;

/** A long string is replaced by its digest, which as a number cannot equal a short one. */
function placeOf(key: string): string | bigint {
  if (key.length <= MAX_HASHED_LENGTH) return key;
  return BigInt(`0x${createHash('sha256').update(SEED).update(key).digest('hex')}`);
}

/** A Map for strings of any length that others choose. It iterates in the order of insertion. */
export class StringMap<V> {
  readonly #values = new Map<string | bigint, V>();
  readonly #longKeys = new Map<bigint, string>();

  get size(): number {
    return this.#values.size;
  }

  get(key: string): V | undefined {
    if (key.length > MAX_HASHED_LENGTH && this.#longKeys.size === 0) return undefined;
    return this.#values.get(placeOf(key));
  }

  set(key: string, value: V): void {
    const place = placeOf(key);
    if (typeof place === 'bigint') this.#longKeys.set(place, key);
    this.#values.set(place, value);
  }

  delete(key: string): void {
    const place = placeOf(key);
    if (typeof place === 'bigint') this.#longKeys.delete(place);
    this.#values.delete(place);
  }

  clear(): void {
    this.#values.clear();
    this.#longKeys.clear();
  }

  keys(): string[] {
    return [...this.#values.keys()].map((place) => this.#keyAt(place));
  }

  values(): IterableIterator<V> {
    return this.#values.values();
  }

  *[Symbol.iterator](): Iterator<[string, V]> {
    for (const [place, value] of this.#values) yield [this.#keyAt(place), value];
  }

  #keyAt(place: string | bigint): string {
    return typeof place === 'string' ? place : (this.#longKeys.get(place) as string);
  }
}

/** A Set for such strings. Each lease has one, so it is no StringMap, which has two tables. */
export class StringSet {
  readonly #keys = new Map<string | bigint, string>();

  get size(): number {
    return this.#keys.size;
  }

  has(key: string): boolean {
    return this.#keys.has(placeOf(key));
  }

  add(key: string): void {
    this.#keys.set(placeOf(key), key);
  }

  delete(key: string): void {
    this.#keys.delete(placeOf(key));
  }

  [Symbol.iterator](): IterableIterator<string> {
    return this.#keys.values();
  }
}

/** What those who must not change a StringSet see of it. */
export type ReadonlyStringSet = Omit<StringSet, 'add' | 'delete'>;
