import type { KvStore, KvWrite, Table } from '../../../src/kv/ports.js';
import { decodeChunk } from '../../../src/kv/revision-chunks.js';
import { type Gathered, joined } from '../../../src/lib/parts.js';

const PAGE = 7;

/** A KvStore in memory. Tests can delay writes. A write takes effect when it resolves. */
export class MemoryKvStore implements KvStore {
  /** By table and key. */
  #records = new Map<string, KvWrite & { value: Buffer | null }>();
  #gate?: Promise<void>;
  #last = Promise.resolve();
  /** If set, writes reject with this error. */
  failure: Error | null = null;
  writes = 0;
  gets = 0;
  /** Ends `hold()`. */
  release = (): void => {};

  get(table: Table, key: Buffer): Buffer | undefined {
    this.gets++;
    const value = this.#records.get(`${table} ${key.toString('hex')}`)?.value;
    return value ? Buffer.from(value) : undefined;
  }

  write(writes: Iterable<KvWrite>) {
    this.#last = this.#last.then(async () => {
      await this.#gate;
      if (this.failure) throw this.failure;
      this.writes++;
      for (const { table, key, value } of writes) this.set(table, key, value);
    });
    return this.#last;
  }

  async *scan(table: Table) {
    const pairs = this.#pairs(table);
    while (pairs.length > 0) yield pairs.splice(0, PAGE);
  }

  /** A copy with the state after a crash: without the writes in progress. */
  copy(): MemoryKvStore {
    const copy = new MemoryKvStore();
    copy.#records = new Map(this.#records);
    return copy;
  }

  keys(table: Table) {
    return this.#pairs(table).map(([key]) => key);
  }

  /** The content of the table `revision`. */
  changes() {
    return this.#pairs('revision').flatMap(([, value]) => decodeChunk(value));
  }

  /** Replaces a stored value at once. Tests simulate damage with it. */
  set(table: Table, key: Buffer, value: Gathered | null): void {
    const record = { table, key: Buffer.from(key), value: value && Buffer.from(joined(value)) };
    this.#records.set(`${table} ${key.toString('hex')}`, record);
  }

  /** Delays all writes until `release()`. */
  hold(): void {
    this.#gate = new Promise((resolve) => (this.release = resolve));
  }

  #pairs(table: Table) {
    return [...this.#records.values()]
      .filter((record) => record.table === table && record.value)
      .sort((a, b) => a.key.compare(b.key))
      .map(({ key, value }) => [Buffer.from(key), Buffer.from(value!)] as const);
  }
}
