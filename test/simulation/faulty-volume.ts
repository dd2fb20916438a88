import {
  applyBatch,
  type Batch,
  type Pairs,
  StoredDatabase,
  Volume,
} from '../../src/testing/simulation/volume.js';
import type { TestRandom } from '../support/random.js';

/**
 * Each database records this many of its latest synced writes, so that the simulation can undo
 * them. A simulated disk fault cannot lose an older write.
 */
const MAX_LOST_WRITES = 40;

/** A database that can fail, and lose or change what it has synced. */
export class FaultyDatabase extends StoredDatabase {
  /**
   * Whether a write has failed. Like LevelDB, the database then rejects all writes until it is
   * opened again.
   */
  hasFailed = false;
  /**
   * The latest synced writes, oldest first. Each entry also holds the content that the database had
   * before that write. Null if the simulation never loses synced writes.
   */
  recent: { readonly before: Pairs; readonly batch: Batch }[] | null = null;

  constructor(private readonly onSynced: (batches: readonly Batch[]) => void) {
    super();
  }

  protected override keep(batches: readonly Batch[]): void {
    for (const batch of batches) {
      this.recent?.push({ before: this.synced.clone(), batch });
      super.keep([batch]);
    }
    this.recent?.splice(0, this.recent.length - MAX_LOST_WRITES);
    if (batches.length > 0) this.onSynced(batches);
  }

  override close(content: Pairs): void {
    super.close(content);
    this.hasFailed = false;
  }

  /**
   * Drops one recently synced write, and keeps the writes that followed it. Returns false if there
   * are too few writes.
   */
  loseWrite(random: TestRandom): boolean {
    const recent = this.recent ?? [];
    if (recent.length < 2) return false;
    const [lost, ...later] = recent.splice(random.below(recent.length - 1));
    if (lost === undefined) return false;
    for (const { batch } of later) applyBatch(lost.before, batch);
    this.close(lost.before);
    return true;
  }

  /** Flips one bit of a stored value. Returns false if there is no value. */
  flipBit(random: TestRandom): boolean {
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

/** A volume with faults. Those of its operations take effect through a `FaultyDisk`. */
export class FaultyVolume extends Volume {
  override readonly databases = new Map<string, FaultyDatabase>();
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

  override createDatabase(name: string): FaultyDatabase {
    const database = new FaultyDatabase((batches) => this.observer?.onSynced(name, batches));
    if (this.remembersWrites) database.recent = [];
    this.databases.set(name, database);
    return database;
  }

  override crash(): void {
    super.crash();
    this.failNextWrite = false;
  }

  /**
   * Damages a database of a stopped machine. The callback `damage` must return whether it has
   * changed anything.
   */
  damage(name: string, damage: (database: FaultyDatabase) => boolean): boolean {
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
