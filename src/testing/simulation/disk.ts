import {
  type BatchOperation,
  damageFile,
  type Database,
  type DatabaseView,
  type Disk,
  type ScanRange,
} from '../../storage/disk.js';
import { DamageError } from '../../storage/errors.js';
import type { Machine, Scheduler } from './scheduler.js';
import {
  applyBatch,
  type Batch,
  type Pairs,
  type StoredDatabase,
  toBatch,
  type Volume,
} from './volume.js';

export interface DiskSpeed {
  /** Mean latency of a write without sync, in milliseconds. */
  readonly writeMs: number;
  /** Mean additional latency of a sync. */
  readonly syncMs: number;
}

/**
 * One process's view of the simulated disk. When the process crashes, Volume.crash decides which of
 * the unfinished disk operations take effect.
 */
export class SimDisk implements Disk {
  readonly path: string;
  readonly logBufferBytes = 1024 * 1024;
  readonly #boot: number;

  constructor(
    protected readonly scheduler: Scheduler,
    private readonly machine: Machine,
    protected readonly volume: Volume,
    private readonly speed: DiskSpeed,
  ) {
    this.path = `/sim/${machine.name}`;
    this.#boot = machine.boot;
  }

  async open(name: string, options: { readonly create: boolean }): Promise<Database> {
    await this.delay(this.speed.writeMs, 'disk open');
    const location = this.describeLocation(name);
    let stored = this.volume.databases.get(name);
    if (stored === undefined) {
      if (!options.create) throw new DamageError(location, 'the database is missing');
      stored = this.volume.createDatabase(name);
    }
    requireClosed(stored, name);
    if (stored.isDamaged) throw new DamageError(location, 'half of its files are gone');
    // Treat all visible data as synced, because LevelDB converts its write-ahead log to a synced
    // table when it opens a database.
    stored.close(stored.visible);
    stored.isOpen = true;
    return new SimDatabase(this, name, stored);
  }

  /** Always empty, because a simulated database has no write-ahead log. */
  async unreadableEnds(): Promise<never[]> {
    return [];
  }

  async exists(name: string): Promise<boolean> {
    return this.volume.databases.has(name) || this.volume.files.has(name);
  }

  describeLocation(name: string): string {
    return `${this.path}/${name}`;
  }

  async remove(name: string): Promise<void> {
    const stored = this.volume.databases.get(name);
    if (stored === undefined) return;
    requireClosed(stored, name);
    stored.isDamaged = true;
    await this.#change('disk remove', () => {
      this.volume.databases.delete(name);
      this.volume.files.delete(damageFile(name));
    });
  }

  async readFile(name: string): Promise<Buffer | null> {
    await this.delay(this.speed.writeMs, 'disk read');
    const content = this.volume.files.get(name);
    return content === undefined ? null : Buffer.from(content);
  }

  writeFile(name: string, content: Buffer): Promise<void> {
    const copy = Buffer.from(content);
    return this.#change('disk file', () => this.volume.files.set(name, copy));
  }

  async sizeOf(name: string): Promise<number> {
    let bytes = 0;
    for (const [key, value] of this.volume.databases.get(name)?.visible.entries() ?? []) {
      bytes += key.length + value.length;
    }
    return bytes;
  }

  async freeBytes(): Promise<number> {
    return Infinity;
  }

  /** Lets a subclass fail a write to a database, at the moment when it would complete. */
  writeFailure?(name: string, stored: StoredDatabase, batch: Batch): Error | null;

  /**
   * Simulates the latency of an operation that takes `meanMs` on average. Never resolves if the
   * process crashes first.
   */
  delay(meanMs: number, label: string): Promise<void> {
    return new Promise((resolve) => this.later(this.latencyMs(meanMs), label, resolve));
  }

  later(delayMs: number, label: string, run: () => void): void {
    this.scheduler.afterOn(this.machine, this.#boot, delayMs, label, run);
  }

  latencyMs(meanMs: number): number {
    return this.volume.random.exponential(meanMs);
  }

  writeLatencyMs(): number {
    return this.latencyMs(this.speed.writeMs + this.speed.syncMs);
  }

  get nowMs(): number {
    return this.scheduler.nowMs;
  }

  /**
   * Removes a database or writes a file. If the process crashes meanwhile, the change may or may
   * not take effect.
   */
  async #change(label: string, apply: () => void): Promise<void> {
    this.volume.pendingChanges.add(apply);
    await this.delay(this.speed.writeMs + this.speed.syncMs, label);
    this.volume.pendingChanges.delete(apply);
    apply();
  }
}

function requireClosed({ isOpen }: StoredDatabase, name: string): void {
  if (isOpen) throw new SimDiskError(`database ${name} is locked because it is already open`);
}

class SimDatabase implements Database {
  #isClosed = false;
  /** The unfinished writes. */
  readonly #pending: { batch: Batch; resolve: () => void; reject: (failure: Error) => void }[] = [];
  readonly #idle: (() => void)[] = [];
  /**
   * The simulated time at which the last pending write ends. Writes finish in the order of the
   * calls.
   */
  #lastEndMs = 0;

  constructor(
    private readonly disk: SimDisk,
    private readonly name: string,
    private readonly stored: StoredDatabase,
  ) {}

  get(key: Buffer): Buffer | undefined {
    this.#checkOpen();
    return valueIn(this.stored.visible, key);
  }

  write(operations: Iterable<BatchOperation>): Promise<void> {
    this.#checkOpen();
    const batch = toBatch(operations);
    this.stored.unsynced.push(batch);
    const nowMs = this.disk.nowMs;
    this.#lastEndMs = Math.max(this.#lastEndMs, nowMs + this.disk.writeLatencyMs());
    return new Promise((resolve, reject) => {
      this.#pending.push({ batch, resolve, reject });
      this.disk.later(this.#lastEndMs - nowMs, 'disk sync', () => this.#finishNext());
    });
  }

  view(): DatabaseView {
    this.#checkOpen();
    return new SimView(this.disk, this.stored.visible.clone());
  }

  writeTables(): Promise<void> {
    return this.compact();
  }

  /** Always 0, because a simulated database has no tables. */
  sizeOf(): Promise<number> {
    return Promise.resolve(0);
  }

  /** Only lets time pass, because a simulated database has no obsolete data. */
  async compact(): Promise<void> {
    this.#checkOpen();
    await this.disk.delay(1, 'disk compaction');
  }

  bytesToCompact(): number {
    return 0;
  }

  async obsoleteBytes(): Promise<number> {
    return 0;
  }

  async manifestBytes(): Promise<number> {
    return 0;
  }

  async reopen(): Promise<'reopened'> {
    return 'reopened';
  }

  async close(): Promise<void> {
    this.#checkOpen();
    this.#isClosed = true;
    while (this.#pending.length > 0) await new Promise<void>((resolve) => this.#idle.push(resolve));
    this.stored.isOpen = false;
  }

  /** Completes the oldest write. */
  #finishNext(): void {
    const { batch, resolve, reject } = this.#pending.shift()!;
    const failure = this.disk.writeFailure?.(this.name, this.stored, batch);
    if (failure) {
      reject(failure);
    } else {
      applyBatch(this.stored.visible, batch);
      this.stored.sync(batch);
      resolve();
    }
    if (this.#pending.length === 0) for (const wake of this.#idle.splice(0)) wake();
  }

  #checkOpen(): void {
    if (this.#isClosed) {
      throw new SimDiskError(`database ${this.disk.path}/${this.name} is closed`);
    }
  }
}

class SimView implements DatabaseView {
  constructor(
    private readonly disk: SimDisk,
    private readonly pairs: Pairs,
  ) {}

  async *pages(range: ScanRange, pageSize = 1_000) {
    const pairs = this.pairs.getRange(
      range.gte.toString('latin1'),
      range.lt.toString('latin1'),
      false,
    );
    for (let start = 0; start < pairs.length; start += pageSize) {
      await this.disk.delay(0.1, 'disk scan');
      const page = pairs.slice(start, start + pageSize);
      yield page.map(([key, value]) => [Buffer.from(key, 'latin1'), Buffer.from(value)] as const);
    }
  }

  replacedBytes(): number {
    return 0;
  }

  async close(): Promise<void> {}
}

function valueIn(pairs: Pairs, key: Buffer): Buffer | undefined {
  const value = pairs.get(key.toString('latin1'));
  return value && Buffer.from(value);
}

/** The caller has misused the simulated disk. */
class SimDiskError extends Error {
  readonly code = 'SIM_DISK';
}
