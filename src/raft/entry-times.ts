import type { LogIndex } from './messages.js';

/** How many recent values an IndexHistory keeps. */
const RECORDED_STEPS = 4096;

/** Records when a log index, such as the commit index, reached each of its recent values. */
class IndexHistory {
  readonly #indexes = new Float64Array(RECORDED_STEPS);
  readonly #times = new Float64Array(RECORDED_STEPS);
  #count = 0;

  /** @param now the clock reading (ms) at which `index` was reached */
  add(index: LogIndex, now: number): void {
    const slot = this.#count++ % RECORDED_STEPS;
    this.#indexes[slot] = index;
    this.#times[slot] = now;
  }

  /**
   * Returns the time at which `index` was reached. If that was before the oldest recorded time,
   * returns the oldest recorded time. Returns Infinity if `index` has not been reached yet.
   */
  timeOf(index: LogIndex): number {
    let time = Infinity;
    for (let step = this.#count - 1; step >= Math.max(0, this.#count - RECORDED_STEPS); step--) {
      if (this.#indexes[step % RECORDED_STEPS]! < index) break;
      time = this.#times[step % RECORDED_STEPS]!;
    }
    return time;
  }
}

/**
 * Records when entries passed each stage of consensus on this member. The times help to explain
 * slow requests. To keep the cost low, each stage records only one time for a whole batch of
 * entries.
 */
export class EntryTimes {
  readonly saving = new IndexHistory();
  readonly saved = new IndexHistory();
  readonly committed = new IndexHistory();
}

/** The read-only view of EntryTimes for code outside this folder. */
export type EntryTimesView = { readonly [Stage in keyof EntryTimes]: Pick<IndexHistory, 'timeOf'> };
