const MIN_SHIFTED = 32;

/** A FIFO queue. Unlike Array.shift, its shift() takes constant time on average. */
export class Fifo<T> {
  readonly #items: (T | undefined)[] = [];
  /** Position of the first remaining item. */
  #at = 0;

  get length(): number {
    return this.#items.length - this.#at;
  }

  get first(): T | undefined {
    return this.#items[this.#at];
  }

  push(item: T): void {
    this.#items.push(item);
  }

  shift(): T | undefined {
    const { first } = this;
    if (this.length === 0) return undefined;
    this.#items[this.#at++] = undefined;
    // Moving the items to the front of the array is expensive, so wait until enough slots are free.
    if (this.#at < MIN_SHIFTED || 2 * this.#at < this.#items.length) return first;
    this.#items.copyWithin(0, this.#at);
    this.#items.length -= this.#at;
    this.#at = 0;
    return first;
  }
}
