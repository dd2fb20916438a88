/**
 * A Map for values that come and go quickly, such as requests in progress.
 *
 * A Map of V8 replaces its table after some deletions, and the old table refers to its entries and
 * to the next table. Once one table is in the old generation, this chain keeps finished requests
 * alive until a full collection. So the entries here are cells that delete() empties.
 */
export class RequestMap<K, V extends object> {
  readonly #cells = new Map<K, { value: V | undefined }>();

  get size(): number {
    return this.#cells.size;
  }

  get(key: K): V | undefined {
    return this.#cells.get(key)?.value;
  }

  /** The key must be a new one. */
  add(key: K, value: V): void {
    this.#cells.set(key, { value });
  }

  /** @returns whether the key existed */
  delete(key: K): boolean {
    const cell = this.#cells.get(key);
    if (cell) cell.value = undefined;
    return this.#cells.delete(key);
  }

  /** In the order of insertion. As with a Map, entries may be added and deleted meanwhile. */
  *[Symbol.iterator](): Iterator<[K, V]> {
    for (const [key, { value }] of this.#cells) yield [key, value!];
  }

  *values(): Iterable<V> {
    for (const { value } of this.#cells.values()) yield value!;
  }
}
