import { SeededRandom } from '../../src/testing/simulation/random.js';

/** A seeded generator with the additional draws that tests need to make up their input. */
export class TestRandom extends SeededRandom {
  override fork(name: string): TestRandom {
    return new TestRandom(super.fork(name).seed);
  }

  /** An integer from `low` through `high`. */
  between(low: number, high: number): number {
    return low + this.below(high - low + 1);
  }

  pick<T>(choices: readonly T[]): T {
    const chosen = choices[this.below(choices.length)];
    if (chosen === undefined) throw new RangeError('nothing to pick from');
    return chosen;
  }

  /** A shuffled copy. */
  shuffle<T>(items: readonly T[]): T[] {
    const shuffled = [...items];
    for (let last = shuffled.length - 1; last > 0; last--) {
      const other = this.below(last + 1);
      [shuffled[last], shuffled[other]] = [shuffled[other] as T, shuffled[last] as T];
    }
    return shuffled;
  }
}
