import type { IncomingSnapshot } from '../raft/ports.js';
import { SnapshotChunk } from '../rpc/generated/raftkv.store.js';
import { seal, unseal } from './checksums.js';
import type { Disk } from './disk.js';
import { SnapshotStreamError } from './errors.js';
import { KvStoreOnDisk, type KvView, TABLES } from './kv-store.js';

/**
 * Encodes a key space as the SnapshotChunk messages that a leader sends. Each message has a
 * checksum.
 *
 * @throws DamageError if the data is damaged. The error is always thrown before the last chunk is
 *   yielded.
 */
export async function* snapshotChunks(view: KvView): AsyncGenerator<Buffer, undefined> {
  for (const table of TABLES) {
    for await (const page of view.scan(table)) {
      const chunk = {
        table,
        keys: page.map(([key]) => key),
        values: page.map(([, value]) => value),
      };
      yield seal(SnapshotChunk.encode(chunk));
    }
  }
  yield seal(SnapshotChunk.encode({ sums: await view.sums() }));
}

/**
 * Writes the chunks of a snapshot to a new database. Its methods reject with SnapshotStreamError if
 * a chunk is damaged or the snapshot is incomplete.
 */
export class SnapshotWriter implements IncomingSnapshot {
  #isComplete = false;
  #closing: Promise<void> | null = null;

  private constructor(
    private readonly store: KvStoreOnDisk,
    private readonly remove: () => Promise<void>,
    private readonly check: (store: KvStoreOnDisk) => Promise<void>,
  ) {}

  /**
   * Opens a new database, after removing the leftovers of an earlier transfer.
   *
   * @param check a function that is called once the whole snapshot has been written. It rejects if
   *   the snapshot must not be installed.
   */
  static async open(
    disk: Disk,
    name: string,
    check: SnapshotWriter['check'] = async () => {},
  ): Promise<SnapshotWriter> {
    await disk.remove(name);
    return new SnapshotWriter(
      await KvStoreOnDisk.open(disk, name, { create: true }),
      () => disk.remove(name),
      check,
    );
  }

  async write(data: Buffer): Promise<void> {
    const content = unseal(data);
    if (content === null) {
      throw new SnapshotStreamError('the checksum of a chunk of the snapshot is wrong');
    }
    const { table: name, keys, values, sums } = SnapshotChunk.decode(content);
    if (keys.length !== values.length) {
      throw new SnapshotStreamError(
        `a chunk of the snapshot has ${keys.length} keys and ${values.length} values`,
      );
    }
    const table = TABLES.find((known) => known === name);
    if (table) {
      await this.store.write(
        keys.map((key, position) => ({ table, key, value: values[position]! })),
      );
    }
    this.#isComplete = sums.equals(this.store.sums());
  }

  async finish(): Promise<void> {
    if (!this.#isComplete) throw new SnapshotStreamError('the snapshot is incomplete');
    await this.check(this.store);
    await (this.#closing ??= this.store.close());
  }

  async abandon(): Promise<void> {
    await (this.#closing ??= this.store.close());
    await this.remove();
  }
}
