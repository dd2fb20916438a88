import assert from 'node:assert/strict';
import type { Client } from '../../../src/client/client.js';
import { prefixEnd } from '../../../src/client/ranges.js';

/** The stored keys, without the prefix. */
export async function keysUnder(raw: Client, prefix: string): Promise<string[]> {
  const { kvs } = await raw.get(prefix, { rangeEnd: prefixEnd(prefix), keysOnly: true });
  return kvs.map(({ key }) => key.subarray(prefix.length).toString());
}

/** Collects the items of an iteration. */
export class Collected<T> {
  readonly items: T[] = [];
  readonly ended: Promise<unknown>;
  isOver = false;
  #changed = later();

  constructor(iterable: AsyncIterable<T>) {
    this.ended = this.#collect(iterable);
  }

  /** Waits for the item at this position. */
  async at(position: number): Promise<T> {
    while (this.items.length <= position && !this.isOver) await this.#changed.promise;
    assert.ok(this.items.length > position, `it ended with ${this.items.length} items`);
    return this.items[position] as T;
  }

  /** Waits for the end. Returns the thrown error, or null. */
  async #collect(iterable: AsyncIterable<T>): Promise<unknown> {
    try {
      for await (const item of iterable) {
        this.items.push(item);
        this.#notify();
      }
      return null;
    } catch (thrown) {
      return thrown;
    } finally {
      this.isOver = true;
      this.#notify();
    }
  }

  #notify(): void {
    this.#changed.resolve();
    this.#changed = later();
  }
}

/** A promise with its `resolve` and `reject`. */
export function later<T = void>(): {
  readonly promise: Promise<T>;
  readonly resolve: (value: T) => void;
} {
  let resolve: (value: T) => void = () => undefined;
  const promise = new Promise<T>((settle) => (resolve = settle));
  return { promise, resolve };
}
