import type { KvStore, KvWrite, Table } from '../kv/ports.js';
import { StorageError } from '../raft/errors.js';
import type { Database, DatabaseView, Disk, BatchOperation } from './disk.js';
import { DamageError } from './errors.js';
import {
  KV_DATABASE,
  KV_INCOMING_DATABASE,
  PREFIX_BYTES,
  sealValue,
  tableKey,
  tableRange,
  unsealValue,
} from './keyspace.js';
import { type SnapshotHeader, type SnapshotStream, openSnapshotStream } from './snapshot-stream.js';

/** A consistent view of the store. The caller closes it, or the stream that it has opened. */
export interface KvView extends Pick<KvStore, 'get' | 'scan'> {
  /**
   * All data as a snapshot (snapshot-stream.ts). Closing the stream closes the view.
   *
   * @param records the expected number of records: LevelDB does not report missing ones
   */
  stream(header: SnapshotHeader, records?: number): SnapshotStream;
  close(): Promise<void>;
}

/** Used instead of a damaged database. */
const UNREADABLE: Database = {
  get: () => undefined,
  write: () => Promise.reject(new StorageError('the database is damaged, and is being replaced')),
  snapshot: () => ({ get: () => undefined, pages: () => noPages(), close: () => Promise.resolve() }),
  compact: () => Promise.resolve(),
  close: () => Promise.resolve(),
};

/** The state machine's data in a LevelDB database. Reads verify checksums. */
export class KvStoreOnDisk implements KvStore {
  readonly #disk: Disk;
  readonly #path: string;
  #database: Database;
  /** The database that a snapshot replaces or has replaced. */
  #replaced: Database | null = null;

  private constructor(disk: Disk, database: Database) {
    this.#disk = disk;
    this.#path = `${disk.path}/${KV_DATABASE}`;
    this.#database = database;
  }

  /** @throws DamageError when it is damaged, or missing without `create` */
  static async open(disk: Disk, options: { readonly create: boolean }): Promise<KvStoreOnDisk> {
    return new KvStoreOnDisk(disk, await disk.open(KV_DATABASE, options));
  }

  /** For a member whose database is damaged: as after giveUp(). */
  static unreadable(disk: Disk): KvStoreOnDisk {
    return new KvStoreOnDisk(disk, UNREADABLE);
  }

  /** Called when the database is damaged. The store is empty until a snapshot was installed. The damaged files stay until then. */
  async giveUp(): Promise<void> {
    const damaged = this.#database;
    this.#database = UNREADABLE;
    await damaged.close();
  }

  get(table: Table, key: Buffer): Buffer | undefined {
    return checkedGet(this.#path, this.#database, table, key);
  }

  /** Rejects with StorageError once a write has failed. */
  write(writes: Iterable<KvWrite>, options: { readonly sync: boolean }): Promise<void> {
    return this.#database.write(operationsOf(writes), options);
  }

  async *scan(table: Table): AsyncIterable<(readonly [Buffer, Buffer])[]> {
    const view = this.#database.snapshot();
    try {
      yield* this.#scan(table, view);
    } finally {
      await view.close();
    }
  }

  /** Shows all completed writes, including those that are not synced. */
  view(): KvView {
    const view = this.#database.snapshot();
    return {
      get: (table, key) => checkedGet(this.#path, view, table, key),
      scan: (table) => this.#scan(table, view),
      stream: (header, records) => openSnapshotStream(this.#path, view, header, records),
      close: () => view.close(),
    };
  }

  /** Replaces the database with the snapshot that a SnapshotWriter has written. No reads or writes may be under way. */
  async installIncoming(): Promise<void> {
    this.#replaced = this.#database;
    await this.#database.close();
    await this.#disk.replace(KV_DATABASE, KV_INCOMING_DATABASE);
    this.#database = await this.#disk.open(KV_DATABASE, { create: false });
  }

  /** Approximate size on disk. */
  sizeBytes(): Promise<number> {
    return this.#disk.sizeOf(KV_DATABASE);
  }

  /** Returns the space of deleted keys to the file system. Reads and writes continue meanwhile. */
  async compact(): Promise<void> {
    const database = this.#database;
    try {
      await database.compact();
    } catch (thrown) {
      if (this.#replaced !== database) throw thrown; // else nothing is left of what was to be compacted
    }
  }

  /** Waits for writes under way. */
  close(): Promise<void> {
    return this.#database.close();
  }

  async *#scan(table: Table, view: DatabaseView): AsyncIterable<(readonly [Buffer, Buffer])[]> {
    for await (const page of view.pages(tableRange(table))) {
      yield page.map(([key, sealed]) => [key.subarray(PREFIX_BYTES), checked(this.#path, key, sealed)]);
    }
  }
}

async function* noPages(): AsyncIterable<[Buffer, Buffer][]> {}

function checkedGet(path: string, from: Database | DatabaseView, table: Table, key: Buffer): Buffer | undefined {
  const prefixed = tableKey(table, key);
  const sealed = from.get(prefixed);
  return sealed && checked(path, prefixed, sealed);
}

function checked(path: string, key: Buffer, sealed: Buffer): Buffer {
  const value = unsealValue(key, sealed);
  if (value === null) throw new DamageError(path, `the value of key ${key.toString('hex')} is damaged`);
  return value;
}

function* operationsOf(writes: Iterable<KvWrite>): Iterable<BatchOperation> {
  for (const { table, key, value } of writes) {
    const prefixed = tableKey(table, key);
    yield { key: prefixed, value: value && sealValue(prefixed, value) };
  }
}
