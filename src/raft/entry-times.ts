import type { LogIndex } from './messages.js';

/** How many changes of an index are kept. */
const STEPS = 4096;

/** When an index of the log has reached its latest values. */
class IndexHistory {
  readonly #indexes = new Float64Array(STEPS);
  readonly #times = new Float64Array(STEPS);
  #count = 0;

  /** @param now clock reading (ms) */
  add(index: LogIndex, now: number): void {
    const place = this.#count++ % STEPS;
    this.#indexes[place] = index;
    this.#times[place] = now;
  }

  /** When `index` was reached, or the oldest time that is remembered. Infinity: not yet. */
  timeOf(index: LogIndex): number {
    let time = Infinity;
    for (let step = this.#count - 1; step >= Math.max(0, this.#count - STEPS); step--) {
      if (this.#indexes[step % STEPS]! < index) break;
      time = this.#times[step % STEPS]!;
    }
    return time;
  }
}

/**
 * When entries have passed the stages of consensus on this member. It explains slow requests, and
 * costs one record for each batch of entries.
 */
export class EntryTimes {
  readonly saving = new IndexHistory();
  readonly saved = new IndexHistory();
  readonly committed = new IndexHistory();
}

/** What code outside this folder may know of them. */
export type EntryTimesView = { readonly [Stage in keyof EntryTimes]: Pick<IndexHistory, 'timeOf'> };
