import { noSpace } from '../../kv/alarms.js';
import type { KvStateMachine } from '../../kv/state-machine.js';
import type { ReopenOutcome } from '../../storage/disk.js';
import type { KvStoreOnDisk } from '../../storage/kv-store.js';
import type { MemberContext } from '../context.js';
import type { KeySpace } from '../key-space.js';

const MIB = 1024 * 1024;
/** If the whole key space has less garbage than this, searching for garbage is not worthwhile. */
const MIN_GARBAGE_BYTES = MIB;
/**
 * A part of the key space is rewritten when this fraction of it is garbage, so at most three bytes
 * are rewritten for each byte that is freed.
 */
const MIN_GARBAGE_PART = 0.25;
/**
 * The reclaimer tolerates garbage up to this fraction of the free disk space, or up to
 * MIN_GARBAGE_PART of the size of the key space's files, whichever is less.
 */
const TOLERATED_PART_OF_FREE_SPACE = 0.01;
/**
 * A margin for the latest writes. The reclaimer assumes that one rewrite step never needs more free
 * space than the size of the live data plus this margin.
 */
const SPARE_STEP_BYTES = 16 * MIB;
/**
 * The database is reopened whenever its MANIFEST has grown by this much (docs/decisions/0059). The
 * size is small, because the file is parsed in one turn of the event loop.
 */
export const MANIFEST_GROWTH_BYTES = 256 * 1024;
/** A postponed reopening causes a warning once the MANIFEST has grown this many times as much. */
const OVERDUE_FACTOR = 8;
/** How often the size of the MANIFEST is measured. */
const MANIFEST_CHECK_MS = 5000;

/**
 * Frees the disk space that is occupied by compacted history (docs/decisions/0017).
 *
 * The reclaimer divides the key space into parts by revision. The garbage in a part is the size of
 * its files minus the size of its data that is still in use. The reclaimer rewrites the parts that
 * contain a lot of garbage, one part per step. It does not save its progress, because after a
 * restart the same calculation finds the remaining garbage.
 *
 * Invariant: at most one step runs at a time, and a step begins only if a fresh measurement shows
 * that the disk has enough free space for it.
 */
export class SpaceReclaimer {
  /** The last compaction and the closed views whose disk space has been reclaimed. */
  #done: {
    readonly kv: KvStateMachine;
    readonly compaction: number;
    readonly closedCount: number;
  } | null = null;
  /** The free space before the current step, and how much of it the step may use. */
  #step: { readonly freeBytes: number; readonly neededBytes: number } | null = null;
  #lastPass: Promise<unknown> = Promise.resolve();
  /** The size of each store's MANIFEST after the last attempt to shrink it. */
  readonly #manifestBytes = new WeakMap<KvStoreOnDisk, number>();
  #manifestCheckedAt = -Infinity;

  constructor(
    private readonly context: MemberContext,
    private readonly keySpace: Pick<KeySpace, 'kv' | 'views' | 'sizeBytes' | 'withStore'>,
    /** Asks the file system for the free space of the disk. */
    private readonly measureFreeBytes: () => Promise<number>,
  ) {}

  /**
   * The free disk space. While a step rewrites files, it temporarily uses extra space. That space
   * is counted as free, because otherwise the step could trigger the alarm NOSPACE or stop the
   * member.
   */
  async freeBytes(): Promise<number> {
    const earlierStep = this.#step;
    const measured = await this.measureFreeBytes();
    const step = earlierStep ?? this.#step;
    return step
      ? Math.max(measured, Math.min(step.freeBytes, measured + step.neededBytes))
      : measured;
  }

  /**
   * Reclaims the disk space of the history that was compacted since the last successful call. If
   * the disk has too little free space, or an open view still retains that history, the next
   * periodic call tries again. Resolves to true if the files may have changed.
   */
  async reclaim(): Promise<boolean> {
    const { kv, views } = this.keySpace;
    const compaction = Math.min(kv.compaction.flushed, views.compaction);
    const { closedCount } = views;
    const done = this.#done?.kv === kv ? this.#done : null;
    if (done && compaction <= done.compaction && closedCount === done.closedCount) return false;
    const hasGarbage = await this.#hasGarbage();
    // After a restore, also rewrite the tables other than `revision`, because the deleted blocks of
    // the uploaded backup still take up space in them.
    const isRestored = !done && kv.timeline.restores.length > 0;
    if (hasGarbage && !(await this.#rewrite(MIN_GARBAGE_PART, isRestored))) return false;
    this.#done = { kv, compaction, closedCount };
    return hasGarbage;
  }

  /**
   * Whether there is enough garbage to justify a pass over the key space. Even a pass that finds
   * little garbage is expensive. It begins by writing the recent changes, including deletions, to a
   * LevelDB table file, and LevelDB then merges that file with every file that holds one of the
   * deleted records.
   */
  async #hasGarbage(): Promise<boolean> {
    const fileBytes = await this.keySpace.sizeBytes();
    const toleratedBytes = Math.min(
      MIN_GARBAGE_PART * fileBytes,
      TOLERATED_PART_OF_FREE_SPACE * (await this.measureFreeBytes()),
    );
    return fileBytes - this.keySpace.kv.bytes >= Math.max(MIN_GARBAGE_BYTES, toleratedBytes);
  }

  /**
   * Rewrites everything, including the MANIFEST. Rejects with KV_NO_SPACE if the disk has too
   * little free space for it.
   */
  async defragment(): Promise<void> {
    if (!(await this.#rewrite(-Infinity, true))) throw noSpace();
    await this.#inOrder((store) => this.#shrinkManifest(store, 0));
  }

  /** Keeps LevelDB's files MANIFEST and LOG from growing without a limit. Called periodically. */
  async limitManifest(): Promise<void> {
    const now = this.context.clock.now();
    if (now - this.#manifestCheckedAt < MANIFEST_CHECK_MS) return;
    this.#manifestCheckedAt = now;
    await this.#inOrder((store) => this.#shrinkManifest(store, this.#manifestGrowthBytes));
  }

  get #manifestGrowthBytes(): number {
    return this.context.tuning.manifestGrowthBytes ?? MANIFEST_GROWTH_BYTES;
  }

  /** Reopens the database if its MANIFEST has grown by more than `toleratedBytes`. */
  async #shrinkManifest(store: KvStoreOnDisk, toleratedBytes: number): Promise<void> {
    const { clock, logger } = this.context;
    const manifestBytes = await store.manifestBytes();
    const grownBytes = manifestBytes - (this.#manifestBytes.get(store) ?? 0);
    if (grownBytes <= toleratedBytes) return;
    const begunAt = clock.now();
    let outcome = 'postponed' as ReopenOutcome;
    const hasSpace = await this.#runStep(store, async () => {
      outcome = await store.reopen();
    });
    if (outcome === 'postponed') {
      if (grownBytes < OVERDUE_FACTOR * this.#manifestGrowthBytes) return;
      outcome = new Error(
        hasSpace ? 'a backup or snapshot is being read' : 'the disk is almost full',
      );
    }
    if (outcome === 'reopened') {
      const durationMs = Math.round(clock.now() - begunAt);
      logger.info({ manifestBytes, durationMs }, 'reopened the key space to shrink its manifest');
    } else {
      const advice = 'see docs/how-to/runbooks.md, "The manifest keeps growing"';
      const fields = { err: outcome, manifestBytes, advice };
      logger.warn(fields, 'failed to shrink the manifest of the key space');
    }
    this.#manifestBytes.set(store, await store.manifestBytes());
  }

  /**
   * Runs a pass over the key space once all earlier passes have ended. Resolves to false if the
   * pass stopped early for lack of free space.
   */
  async #rewrite(minGarbagePart: number, withOtherTables: boolean): Promise<boolean> {
    const pass = (store: KvStoreOnDisk) => this.#pass(store, minGarbagePart, withOtherTables);
    return (await this.#inOrder(pass)) ?? true;
  }

  /** Runs passes one at a time. Resolves to null if the database was closed meanwhile. */
  #inOrder<T>(pass: (store: KvStoreOnDisk) => Promise<T>): Promise<T | null> {
    const result = this.#lastPass.then(() => this.keySpace.withStore(pass));
    this.#lastPass = result.catch(() => undefined); // the caller of the pass receives the error
    return result;
  }

  async #pass(
    store: KvStoreOnDisk,
    minGarbagePart: number,
    withOtherTables: boolean,
  ): Promise<boolean> {
    const { kv } = this.keySpace;
    if (!(await this.#runStep(store, () => store.writeTables()))) return false;
    for await (const { from, to, fileBytes, compact } of store.revisionParts(kv.revision)) {
      if (this.context.consensus.isStopped) break;
      if (fileBytes - kv.storedBytes(from, to) <= minGarbagePart * fileBytes) continue;
      if (!(await this.#runStep(store, compact))) return false;
    }
    return !withOtherTables || this.#runStep(store, () => store.compactOtherTables());
  }

  /** Resolves to false, without running the step, if the disk has too little free space. */
  async #runStep(store: KvStoreOnDisk, run: () => Promise<void>): Promise<boolean> {
    const step = {
      freeBytes: await this.measureFreeBytes(),
      neededBytes: Math.min(store.bytesToCompact(), this.keySpace.kv.bytes + SPARE_STEP_BYTES),
    };
    // An open view keeps the files that a step replaces, so a pass could use up the reserve.
    const { clock, reserveBytes } = this.context;
    await this.keySpace.views.limit(clock.now(), step.freeBytes < reserveBytes + step.neededBytes);
    if (step.freeBytes < step.neededBytes) {
      // The files that a closed view has left stay until the next table is written, and they may be
      // the very reason for the lack of space.
      if (step.freeBytes < SPARE_STEP_BYTES) return false;
      if (step.freeBytes + (await store.obsoleteBytes()) < step.neededBytes) return false;
      await store.writeTables();
      step.freeBytes = await this.measureFreeBytes();
      if (step.freeBytes < step.neededBytes) return false;
    }
    this.#step = step;
    await run().finally(() => (this.#step = null));
    return true;
  }
}
