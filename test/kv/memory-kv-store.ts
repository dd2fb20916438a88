import type { KvStore, KvWrite, Table } from '../../src/kv/ports.js';
import { decodeChunk, type StoredChange } from '../../src/kv/revision-chunks.js';

const PAGE = 7;

/** A KvStore in memory. Tests can delay writes. A write takes effect when it resolves. */
export class MemoryKvStore implements KvStore {
  readonly #tables: Record<Table, Map<string, Buffer>>;
  #gate: Promise<void> | null = null;
  #openGate: () => void = () => {};
  #last: Promise<void> = Promise.resolve();
  /** If set, writes reject with this error. */
  failure: Error | null = null;
  writes = 0;
  gets = 0;

  constructor(tables?: Record<Table, Map<string, Buffer>>) {
    this.#tables = tables ?? {
      revision: new Map(),
      member: new Map(),
      lease: new Map(),
      auth: new Map(),
      alarm: new Map(),
      meta: new Map(),
      upload: new Map(),
    };
  }

  get(table: Table, key: Buffer): Buffer | undefined {
    this.gets++;
    const value = this.#tables[table].get(key.toString('latin1'));
    return value === undefined ? undefined : Buffer.from(value);
  }

  write(writes: Iterable<KvWrite>): Promise<void> {
    this.#last = this.#last.then(() => this.#write(writes));
    return this.#last;
  }

  async *scan(table: Table): AsyncIterable<readonly (readonly [Buffer, Buffer])[]> {
    const sorted = [...this.#tables[table]].sort(([a], [b]) => (a < b ? -1 : 1));
    for (let at = 0; at < sorted.length; at += PAGE) {
      await Promise.resolve();
      yield sorted
        .slice(at, at + PAGE)
        .map(([key, value]) => [Buffer.from(key, 'latin1'), Buffer.from(value)] as const);
    }
  }

  /** A copy with the state after a crash: without the writes in progress. */
  copy(): MemoryKvStore {
    const { revision, member, lease, auth, alarm, meta, upload } = this.#tables;
    return new MemoryKvStore({
      revision: new Map(revision),
      member: new Map(member),
      lease: new Map(lease),
      auth: new Map(auth),
      alarm: new Map(alarm),
      meta: new Map(meta),
      upload: new Map(upload),
    });
  }

  keys(table: Table): Buffer[] {
    return [...this.#tables[table].keys()].sort().map((key) => Buffer.from(key, 'latin1'));
  }

  /** The content of the table `revision`. */
  changes(): StoredChange[] {
    return this.keys('revision').flatMap((key) => decodeChunk(this.get('revision', key)!));
  }

  /** Replaces a stored value, to simulate damage. */
  damage(table: Table, key: Buffer, value: Buffer | null): void {
    if (value === null) this.#tables[table].delete(key.toString('latin1'));
    else this.#tables[table].set(key.toString('latin1'), value);
  }

  /** Delays all writes until release(). */
  hold(): void {
    this.#gate = new Promise((resolve) => {
      this.#openGate = resolve;
    });
  }

  release(): void {
    this.#gate = null;
    this.#openGate();
  }

  async #write(writes: Iterable<KvWrite>): Promise<void> {
    await this.#gate;
    if (this.failure !== null) throw this.failure;
    this.writes++;
    for (const { table, key, value } of writes) {
      if (value === null) this.#tables[table].delete(key.toString('latin1'));
      else this.#tables[table].set(key.toString('latin1'), Buffer.from(value));
    }
  }
}
