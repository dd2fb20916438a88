import type { ChangeLog } from '../../kv/change-log.js';
import type { HubWatch } from './watch.js';

/** How long a watch may hold history in total, and how long while its client reads nothing. */
const MAX_HOLD_MS = 300_000;
const MAX_STALLED_MS = 30_000;

interface Hold {
  readonly log: ChangeLog;
  /** The clock reading (ms) at which the hold began. */
  readonly begunAt: number;
  /** The first check after the watch has become slow. */
  idleSince: number;
}

/**
 * Protects history for watches that were up to date and must now read a large revision from
 * history. Their clients are not at fault, so compactions must not remove the events or previous
 * values that such a watch needs until it is synced again.
 */
export class HeldHistory {
  readonly #holds = new Map<HubWatch, Hold>();

  /** Holds what the watch needs from the revision `watch.next` on. */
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
   * Releases holds that have lasted too long. Called periodically. The watches continue, and end if
   * their history is compacted.
   */
  expire(now: number): void {
    for (const [watch, hold] of this.#holds) {
      hold.idleSince = watch.state === 'slow' ? Math.min(hold.idleSince, now) : Infinity;
      const isOver = now - hold.idleSince >= MAX_STALLED_MS || now - hold.begunAt >= MAX_HOLD_MS;
      if (isOver) this.release(watch);
    }
  }
}
