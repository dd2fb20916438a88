import type { ChangeLog } from '../../kv/change-log.js';
import type { HubWatch } from './watch.js';

/**
 * How long a watch may keep history from being compacted: at most MAX_HOLD_MS in total, and at most
 * MAX_STALLED_MS while its client reads nothing.
 */
const MAX_HOLD_MS = 300_000;
const MAX_STALLED_MS = 30_000;

interface Hold {
  readonly log: ChangeLog;
  /** The clock reading (ms) at which the hold began. */
  readonly begunAt: number;
  /**
   * The clock reading (ms) at which `expire` first found the watch in the state `slow`. Infinity
   * while the watch is in another state.
   */
  idleSince: number;
}

/**
 * Protects history from compaction on behalf of watches. When a synced watch has to read a large
 * revision from history, it falls behind through no fault of its client. So until the watch is
 * synced again, compactions must not remove the events or previous values that it needs. The
 * protection for one watch is called a hold.
 */
export class HeldHistory {
  readonly #holds = new Map<HubWatch, Hold>();

  /** Protects the history that the watch needs, starting at revision `watch.next`. */
  add(watch: HubWatch, log: ChangeLog, now: number): void {
    this.#holds.set(watch, { log: log.hold(watch.next - 1), begunAt: now, idleSince: Infinity });
  }

  findLog(watch: HubWatch): ChangeLog | undefined {
    return this.#holds.get(watch)?.log;
  }

  onRead(watch: HubWatch): void {
    const hold = this.#holds.get(watch);
    if (hold) hold.idleSince = Infinity;
  }

  release(watch: HubWatch): void {
    this.#holds.get(watch)?.log.release();
    this.#holds.delete(watch);
  }

  releaseAll(): void {
    for (const watch of this.#holds.keys()) this.release(watch);
  }

  /**
   * Releases holds that have lasted too long. Called periodically. The affected watches continue,
   * but end if the history that they still need is compacted.
   */
  expire(now: number): void {
    for (const [watch, hold] of this.#holds) {
      hold.idleSince = watch.state === 'slow' ? Math.min(hold.idleSince, now) : Infinity;
      const isOver = now - hold.idleSince >= MAX_STALLED_MS || now - hold.begunAt >= MAX_HOLD_MS;
      if (isOver) this.release(watch);
    }
  }
}
