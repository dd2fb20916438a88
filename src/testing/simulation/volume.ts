import { BTree } from '../../lib/btree.js';
import { joined } from '../../lib/parts.js';
import type { BatchOperation } from '../../storage/disk.js';
import type { SeededRandom } from './random.js';

/** The key-value pairs of a database. Keys are latin1 strings, which sort in byte order. */
export type Pairs = BTree<string, Buffer>;

/** A write that is in progress or done. */
export interface Batch {
  readonly operations: readonly (readonly [string, Buffer | null])[];
  /** Whether the write has completed. Until it is synced, a power failure can still lose it. */
  written: boolean;
}

/** A killed process loses no completed writes. A power failure can lose unsynced writes. */
export type CrashMode = 'kill' | 'power';

/**
 * Each database records this many of its latest synced writes, so that the simulation can undo
 * them. A simulated disk fault cannot lose an older write.
 */
const MAX_LOST_WRITES = 40;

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
  /**
   * Whether a write has failed. Like LevelDB, the database then rejects all writes until it is
   * opened again.
   */
  hasFailed = false;
  /** Whether a crash has interrupted the removal of this database. If so, it cannot be opened. */
  isDamaged = false;
  /**
   * The latest synced writes, oldest first. Each entry also holds the content that the database had
   * before that write. Null if the simulation never loses synced writes.
   */
  recent: { readonly before: Pairs; readonly batch: Batch }[] | null = null;

  /** Makes all writes up to `last` durable, and returns them. */
  sync(last: Batch): readonly Batch[] {
    const count = this.unsynced.indexOf(last) + 1;
    const batches = this.unsynced.splice(0, count);
    this.#keep(batches);
    return batches;
  }

  #keep(batches: readonly Batch[]): void {
    for (const batch of batches) {
      this.recent?.push({ before: this.synced.clone(), batch });
      applyBatch(this.synced, batch);
    }
    this.recent?.splice(0, this.recent.length - MAX_LOST_WRITES);
  }

  /** Decides which writes survive a crash, and returns them. */
  crash(mode: CrashMode, random: SeededRandom): readonly Batch[] {
    const certain = mode === 'kill' ? this.unsynced.findLastIndex(({ written }) => written) + 1 : 0;
    const kept = this.unsynced.slice(0, certain + prefix(this.unsynced.length - certain, random));
    this.#keep(kept);
    this.close(this.synced);
    return kept;
  }

  /** Closes the database. The next process that opens it finds `content` in it. */
  close(content: Pairs): void {
    this.synced = content;
    this.visible = content.clone();
    this.unsynced = [];
    this.isOpen = false;
    this.hasFailed = false;
  }

  /**
   * Drops one recently synced write, and keeps the writes that followed it. Returns false if there
   * are too few writes.
   */
  loseWrite(random: SeededRandom): boolean {
    const recent = this.recent ?? [];
    if (recent.length < 2) return false;
    const [lost, ...later] = recent.splice(random.below(recent.length - 1));
    if (lost === undefined) return false;
    for (const { batch } of later) applyBatch(lost.before, batch);
    this.close(lost.before);
    return true;
  }

  /** Flips one bit of a stored value. Returns false if there is no value. */
  flipBit(random: SeededRandom): boolean {
    const keys = [...this.synced.keys()];
    if (keys.length === 0) return false;
    const key = random.pick(keys);
    const written = this.synced.get(key);
    if (written === undefined || written.length === 0) return false;
    const value = Buffer.from(written);
    const at = random.below(value.length);
    value[at] = (value[at] as number) ^ (1 << random.below(8));
    if (this.visible.get(key) === written) this.visible.set(key, value);
    this.synced.set(key, value);
    return true;
  }
}

/** Is notified when data becomes durable on the disk of one machine. */
export interface VolumeObserver {
  onSynced(database: string, batches: readonly Batch[]): void;
  /** Called after the disk has lost or changed durable data. */
  onDamaged(database: string, content: Pairs): void;
}

/** A copy of a whole disk, like the backup of a virtual machine. */
export interface VolumeImage {
  readonly databases: ReadonlyMap<string, Pairs>;
  readonly files: ReadonlyMap<string, Buffer>;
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
  observer: VolumeObserver | null = null;
  /** No operation completes before this simulated time. */
  stalledUntilMs = 0;
  /** The simulated time, in milliseconds, at which the last running operation ends. */
  busyUntilMs = 0;
  /**
   * The maximum latency of an operation, not counting the time during which the disk is stalled.
   */
  longestMs = Infinity;
  /** If true, the next write fails, whichever database it goes to. */
  failNextWrite = false;
  /**
   * Whether databases keep a record of their last synced writes, which the simulation needs in
   * order to make the disk lose one of them.
   */
  remembersWrites = false;
  /** Free space. */
  freeBytes = Infinity;

  constructor(readonly random: SeededRandom) {}

  createDatabase(name: string): StoredDatabase {
    const database = new StoredDatabase();
    if (this.remembersWrites) database.recent = [];
    this.databases.set(name, database);
    return database;
  }

  crash(mode: CrashMode): void {
    for (const apply of this.pendingChanges) if (this.random.chance(0.5)) apply();
    this.pendingChanges.clear();
    this.failNextWrite = false;
    for (const [name, database] of this.databases) {
      const kept = database.crash(mode, this.random);
      if (kept.length > 0) this.observer?.onSynced(name, kept);
    }
  }

  /**
   * Damages a database of a stopped machine. The callback `damage` must return whether it has
   * changed anything.
   */
  damage(name: string, damage: (database: StoredDatabase) => boolean): boolean {
    const database = this.databases.get(name);
    if (database === undefined || !damage(database)) return false;
    this.observer?.onDamaged(name, database.synced);
    return true;
  }

  image(): VolumeImage {
    const databases = [...this.databases].filter(([, { isDamaged }]) => !isDamaged);
    return {
      databases: new Map(databases.map(([name, { synced }]) => [name, synced.clone()])),
      files: new Map(this.files),
    };
  }

  /** Replaces the whole content of a stopped machine's disk. */
  restore({ databases, files }: VolumeImage): void {
    this.files.clear();
    for (const [name, content] of files) this.files.set(name, content);
    for (const name of this.databases.keys()) if (!databases.has(name)) this.databases.delete(name);
    for (const [name, content] of databases) {
      this.createDatabase(name).close(content.clone());
      this.observer?.onDamaged(name, content);
    }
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
    written: false,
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
