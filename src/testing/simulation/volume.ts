import { BTree } from '../../lib/btree.js';
import { joined } from '../../lib/parts.js';
import type { BatchOperation } from '../../storage/disk.js';
import type { SeededRandom } from './random.js';

/** The key-value pairs of a database. Keys are latin1 strings, which sort in byte order. */
export type Pairs = BTree<string, Buffer>;

/** A write that is in progress or done. */
export interface Batch {
  readonly operations: readonly (readonly [string, Buffer | null])[];
}

/** The content of one database on a disk. */
export class StoredDatabase {
  /** Content that survives a power failure. */
  synced: Pairs = new BTree();
  /** The content that readers see: `synced` and all later writes. */
  visible: Pairs = new BTree();
  /**
   * The writes that are not synced yet, in the order in which they were requested. A prefix of this
   * list survives a crash.
   */
  unsynced: Batch[] = [];
  isOpen = false;
  /** Whether a crash has interrupted the removal of this database. If so, it cannot be opened. */
  isDamaged = false;

  /** Makes all writes up to `last` durable. */
  sync(last: Batch): void {
    this.keep(this.unsynced.splice(0, this.unsynced.indexOf(last) + 1));
  }

  protected keep(batches: readonly Batch[]): void {
    for (const batch of batches) applyBatch(this.synced, batch);
  }

  /** Decides which writes survive a crash. */
  crash(random: SeededRandom): void {
    this.keep(this.unsynced.slice(0, prefix(this.unsynced.length, random)));
    this.close(this.synced);
  }

  /** Closes the database. The next process that opens it finds `content` in it. */
  close(content: Pairs): void {
    this.synced = content;
    this.visible = content.clone();
    this.unsynced = [];
    this.isOpen = false;
  }
}

/** The disk of one machine. Its content remains when a process on the machine ends. */
export class Volume {
  readonly databases = new Map<string, StoredDatabase>();
  readonly files = new Map<string, Buffer>();
  /**
   * The file writes and database removals that are in progress. Each takes effect atomically, at
   * some moment between its start and its completion.
   */
  readonly pendingChanges = new Set<() => void>();

  constructor(readonly random: SeededRandom) {}

  createDatabase(name: string): StoredDatabase {
    const database = new StoredDatabase();
    this.databases.set(name, database);
    return database;
  }

  crash(): void {
    for (const apply of this.pendingChanges) if (this.random.chance(0.5)) apply();
    this.pendingChanges.clear();
    for (const database of this.databases.values()) database.crash(this.random);
  }
}

export function toBatch(operations: Iterable<BatchOperation>): Batch {
  return {
    // Copies the values, as LevelDB does, because later changes to a buffer must not reach the
    // disk.
    operations: Array.from(operations, ({ key, value }) => [
      key.toString('latin1'),
      value && Buffer.from(joined(value)),
    ]),
  };
}

export function applyBatch(pairs: Pairs, batch: Batch): void {
  for (const [key, value] of batch.operations) {
    if (value === null) pairs.delete(key);
    else pairs.set(key, value);
  }
}

/**
 * Chooses at random how many of `count` batches survive a crash. It often chooses none or all,
 * because these cases reveal the most bugs.
 */
function prefix(count: number, random: SeededRandom): number {
  const kind = random.below(3);
  const some = random.below(count + 1);
  return kind === 0 ? 0 : kind === 1 ? count : some;
}
