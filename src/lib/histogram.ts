/** A histogram of plain numbers, so that counting does not load the metrics library. */
export class Histogram {
  /**
   * The number of observations in each bucket. Bucket i holds values up to and including bounds[i].
   * The last bucket has no upper bound.
   */
  readonly counts: number[];
  count = 0;
  sum = 0;

  /** @param bounds upper bounds, ascending */
  constructor(readonly bounds: readonly number[]) {
    this.counts = new Array<number>(bounds.length + 1).fill(0);
  }

  observe(value: number): void {
    const { bounds, counts } = this;
    let bucket = 0;
    while (bucket < bounds.length && value > (bounds[bucket] as number)) bucket++;
    counts[bucket] = (counts[bucket] as number) + 1;
    this.count++;
    this.sum += value;
  }
}

/**
 * Keeps two histograms for each name, one for successes and one for failures. Each is created on
 * its first observation.
 */
export class OutcomeHistograms {
  readonly #succeeded = new Map<string, Histogram>();
  readonly #failed = new Map<string, Histogram>();

  constructor(private readonly bounds: readonly number[]) {}

  /** @param name must come from a small set, because each name keeps its own histograms */
  observe(name: string, hasSucceeded: boolean, value: number): void {
    const histograms = hasSucceeded ? this.#succeeded : this.#failed;
    let histogram = histograms.get(name);
    if (!histogram) histograms.set(name, (histogram = new Histogram(this.bounds)));
    histogram.observe(value);
  }

  *all(): Iterable<{
    readonly name: string;
    readonly hasSucceeded: boolean;
    readonly histogram: Histogram;
  }> {
    for (const [name, histogram] of this.#succeeded) yield { name, hasSucceeded: true, histogram };
    for (const [name, histogram] of this.#failed) yield { name, hasSucceeded: false, histogram };
  }
}

/** Returns `count` bounds. Each is `factor` times the previous one. */
export function exponentialBounds(first: number, factor: number, count: number): readonly number[] {
  return Array.from({ length: count }, (_, power) => first * factor ** power);
}
