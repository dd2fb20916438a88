import type { ChangeLog } from '../../kv/change-log.js';
import type { HubWatch } from './watch.js';

/** The longest time that a watch holds history, and the longest while its client reads nothing. */
const MAX_HOLD_MS = 300_000;
const MAX_STALLED_MS = 30_000;

interface Hold {
  readonly log: ChangeLog;
  /** When (clock, ms) it began. */
  readonly begunAt: number;
  /** The first check after the watch has become slow. */
  idleSince: number;
}

/**
 * A watch that was up to date reads a large revision from history. That is no fault of its client,
 * so compactions must not take events or previous values from it until it is synced again.
 */
export class HeldHistory {
  readonly #holds = new Map<HubWatch, Hold>();

  /** Holds what the watch needs from the revision `watch.next` on. */
  add(watch: HubWatch, log: ChangeLog, now: number): void {
    this.#holds.set(watch, { log: log.hold(watch.next - 1), begunAt: now, idleSince: Infinity });
  }

  logOf(watch: HubWatch): ChangeLog | undefined {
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

  /** Called periodically. The watches go on, and end if their history is compacted. */
  expire(now: number): void {
    for (const [watch, hold] of this.#holds) {
      hold.idleSince = watch.state === 'slow' ? Math.min(hold.idleSince, now) : Infinity;
      const isOver = now - hold.idleSince >= MAX_STALLED_MS || now - hold.begunAt >= MAX_HOLD_MS;
      if (isOver) this.release(watch);
    }
  }
}
