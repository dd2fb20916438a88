import assert from 'node:assert/strict';
import type { ClusterClient } from '../../../src/client/cluster-client.js';
import { prefixEnd } from '../../../src/client/ranges.js';
import type { CoordinatorOptions } from '../../../src/coordination/context.js';
import type { Coordinator, Namespace } from '../../../src/coordination/index.js';
import { Condition } from '../../../src/lib/condition.js';
import type { until } from '../until.js';

/** The objects of a test. The cluster can contain other keys, and its time can be simulated. */
export interface Scene {
  /** A unique name. */
  readonly name: string;
  /** Creates a coordinator, as another process would. It is closed after the test. */
  readonly join: (options?: CoordinatorOptions) => Coordinator;
  readonly coordinator: Coordinator;
  readonly other: Coordinator;
  /** `coordinator`, in the namespace `name/`. */
  readonly own: Namespace;
  /** A client for the API of etcd. */
  readonly raw: ClusterClient;
  readonly until: typeof until;
  /** Whether the clients connect through etcd's gRPC proxy. */
  readonly isProxy: boolean;
}

/** Tests by their titles. */
export type Cases = Record<string, (scene: Scene) => Promise<void>>;

/** The stored keys, without the prefix. */
export async function keysUnder(raw: ClusterClient, prefix: string): Promise<string[]> {
  const { kvs } = await raw.get(prefix, { rangeEnd: prefixEnd(prefix), keysOnly: true });
  return kvs.map(({ key }) => key.subarray(prefix.length).toString());
}

/** Collects the items of an iteration. */
export class Collected<T> {
  readonly items: T[] = [];
  /** Resolves to the thrown error, or null. */
  readonly ended: Promise<unknown>;
  readonly #added = new Condition();

  constructor(iterable: AsyncIterable<T>) {
    this.ended = this.#collect(iterable).catch((thrown: unknown) => thrown);
  }

  /** Waits for the item at this position. */
  async at(position: number): Promise<T> {
    while (this.items.length <= position) {
      await Promise.race([this.#added.wait(), this.ended.then(() => assert.fail('it has ended'))]);
    }
    return this.items[position] as T;
  }

  async #collect(iterable: AsyncIterable<T>): Promise<null> {
    for await (const item of iterable) {
      this.items.push(item);
      this.#added.notifyAll();
    }
    return null;
  }
}
