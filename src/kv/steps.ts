import { ENDLESS } from '../admission/turn-scheduler.js';

/**
 * Work that is done in steps, so that it does not block the event loop. It yields at the end of
 * each step. The result of a read or a command must not depend on the number of steps.
 */
export type Steps<T> = Generator<undefined, T, undefined>;

/** The most bytes that one step reads or writes. */
export const STEP_BYTES = 4 * 1024 * 1024;

/** Limits how much work is done in one step. */
export class StepBudget {
  #keysLeft: number;
  #bytesLeft = STEP_BYTES;
  #slice = ENDLESS;
  /**
   * The bytes spent in all steps so far. For a command, the count must be the same on all members,
   * because the command is rejected if the count is too high.
   */
  spentBytes = 0;

  constructor(maxKeys: number) {
    this.#keysLeft = maxKeys;
  }

  get isOver(): boolean {
    return this.#keysLeft <= 0 || this.#bytesLeft <= 0;
  }

  /**
   * Begins the next step.
   *
   * @param slice a time slice. The step ends early if this time runs out. The limits on keys and
   *   bytes are not enough, because reading one value can take milliseconds. That happens on a slow
   *   disk, and when V8 does garbage collection work each time a buffer is allocated
   */
  renew(maxKeys: number, slice = ENDLESS, maxBytes = STEP_BYTES): void {
    this.#slice = slice;
    this.#keysLeft = maxKeys;
    this.#bytesLeft = maxBytes;
  }

  /**
   * Charges the budget for `bytes` bytes that were read or written, and for `keys` items that were
   * processed. An item is a key or one revision of a key.
   */
  spend(bytes: number, keys = 1): void {
    this.#keysLeft -= keys;
    this.#bytesLeft -= bytes;
    this.spentBytes += bytes;
    // Check the clock only if bytes were spent. Visiting a key without reading its value is so
    // cheap that a clock check for each such key would nearly double the cost.
    if (bytes > 0 && this.#slice.isOver) this.#keysLeft = 0;
  }
}

/** Lists up to this length are sorted in one piece. */
const MAX_SORTED_AT_ONCE = 4096;
/** During a sort, moving this many items uses as much of the budget as reading one key. */
const MOVES_PER_KEY = 16;

/**
 * A stable merge sort that runs in steps, because sorting a million keys at once would block the
 * event loop for as long as an election timeout. It may reorder `items`.
 */
export function* sortInSteps<T>(
  items: T[],
  compare: (a: T, b: T) => number,
  budget: StepBudget,
): Steps<T[]> {
  if (items.length <= MAX_SORTED_AT_ONCE) {
    if (budget.isOver) yield;
    budget.spend(0, items.length >> 1);
    return items.sort(compare);
  }
  const left = yield* sortInSteps(items.slice(0, items.length >> 1), compare, budget);
  const right = yield* sortInSteps(items.slice(left.length), compare, budget);
  for (let index = 0, l = 0, r = 0; index < items.length; index++) {
    const takesLeft =
      r === right.length || (l < left.length && compare(left[l] as T, right[r] as T) <= 0);
    items[index] = (takesLeft ? left[l++] : right[r++]) as T;
    if (index % MOVES_PER_KEY === 0) budget.spend(0);
    if (budget.isOver) yield;
  }
  return items;
}
