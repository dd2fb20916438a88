import type { KvStateMachine } from '../../kv/state-machine.js';
import type { KvStoreOnDisk } from '../../storage/kv-store.js';

const MIB = 1024 * 1024;
/**
 * An open view (a LevelDB snapshot) prevents LevelDB from freeing removed data. A view may retain
 * as many removed bytes as the view's own size, plus this many.
 */
const KEPT_BYTES = 64 * MIB;
/** The bytes that a view may retain when its reader has stalled or the disk is almost full. */
const LEAST_KEPT_BYTES = 4 * MIB;
const STALLED_AFTER_MS = 30_000;

/** A backup, or a snapshot for a peer, that is being read. */
export class OpenView {
  /** The reason why the member closed the view, or null if it has not. */
  expiry: string | null = null;
  /** The last compaction that was complete when the view was opened. */
  readonly compaction: number;
  readonly #dataBytes: number;
  readonly #writtenBytes: number;
  /** The clock reading (ms) at which `limit` first ran after the view was last read. */
  #idleSince = Infinity;

  constructor(
    private readonly kv: Pick<KvStateMachine, 'bytes' | 'compaction'>,
    private readonly store: Pick<KvStoreOnDisk, 'writtenBytes'>,
    readonly close: () => Promise<void>,
  ) {
    this.compaction = kv.compaction.flushed;
    this.#dataBytes = kv.bytes;
    this.#writtenBytes = store.writtenBytes;
  }

  onRead(): void {
    this.#idleSince = Infinity;
  }

  /** Closes the view if it retains too much removed data. Called periodically. */
  async limit(now: number, isDiskLow: boolean): Promise<void> {
    this.#idleSince = Math.min(this.#idleSince, now);
    const isStalled = now - this.#idleSince >= STALLED_AFTER_MS;
    // The view retains the data that existed when it was opened or were written since, minus the
    // data in use now. This includes rewritten chunks and leases.
    const keptBytes =
      this.#dataBytes + this.store.writtenBytes - this.#writtenBytes - this.kv.bytes;
    if (keptBytes <= (isStalled || isDiskLow ? LEAST_KEPT_BYTES : this.#dataBytes + KEPT_BYTES)) {
      return;
    }
    const reason = isDiskLow ? 'the disk is almost full' : 'it was read too slowly';
    const keptMib = Math.floor(keptBytes / MIB);
    this.expiry = `${reason}, and it kept ${keptMib} MiB of compacted history on disk`;
    await this.close();
  }
}

/**
 * LevelDB retains everything that is removed while a view is open, even data written after the view
 * was opened. So the member tracks its views and limits what they retain.
 */
export class OpenViews extends Set<OpenView> {
  /**
   * The revision of the last compaction whose removed data no open view retains, or Infinity if no
   * view is open.
   */
  get compaction(): number {
    return Math.min(...Array.from(this, (view) => view.compaction));
  }

  /** See OpenView.limit. */
  async limit(now: number, isDiskLow: boolean): Promise<void> {
    for (const view of this) await view.limit(now, isDiskLow);
  }
}
