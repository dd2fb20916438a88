import { crc32 } from 'node:zlib';
import { hasReason } from '../../client/errors.js';
import { keyOf } from '../../client/messages.js';
import type { KeyValue, ResponseHeader, WatchResponse } from '../../client/types.js';
import type { Operation } from '../context.js';
import { outlastRefusals } from '../retry.js';
import type { KeySelector } from '../values.js';

/** The number of keys by which a watch recognizes its store. */
const SAMPLE_KEYS = 100;

/**
 * What a watch has seen of a range of keys. If the store is created anew or restored by hand, it
 * uses the same revisions again for other changes. A server accepts a watch at any future revision,
 * so the client has to notice this itself.
 */
export class SeenHistory {
  /** The checksums of some keys as they were at `revision`. */
  readonly #sample = new Map<string, number>();
  #clusterId = 0n;
  /** Only a watch with a snapshot keeps a sample, because comparing it downloads the values. */
  #hasSnapshot = false;
  /** Whether the sample has had room for all keys of the range. */
  #hasAllKeys = true;

  /** @param revision a revision that the cluster has reached, or 0 if none is known yet */
  constructor(
    private readonly range: KeySelector,
    public revision = 0,
  ) {}

  addPage(header: ResponseHeader, kvs: readonly KeyValue[]): void {
    this.#clusterId ||= header.clusterId;
    this.#hasSnapshot = true;
    this.revision ||= header.revision;
    for (const kv of kvs) this.#put(kv);
  }

  addChanges({ header, events }: WatchResponse): void {
    for (const { type, kv } of this.#hasSnapshot ? events : []) {
      if (type === 'put') this.#put(kv);
      else this.#sample.delete(keyOf(kv.key));
    }
    this.revision = Math.max(this.revision, events.at(-1)?.kv.modRevision ?? header.revision);
  }

  /** Whether `isLost` needs a read to judge the creation of a watch. */
  isInDoubt({ header, creation }: WatchResponse): boolean {
    return creation === 'resumed' || header.revision < this.revision;
  }

  /**
   * Returns whether the store on which a watch was just created lacks this history. The check uses
   * a linearizable read, so a member that merely lags behind is not mistaken for another store.
   */
  async isLost(operation: Operation, response: WatchResponse): Promise<boolean> {
    const { header } = response;
    const { revision } = this;
    this.#clusterId ||= header.clusterId;
    // etcd's gRPC proxy can omit the ID.
    if (header.clusterId !== 0n && header.clusterId !== this.#clusterId) return true;
    if (!this.isInDoubt(response)) return false;
    const { key, rangeEnd } = this.range;
    const options = { rangeEnd, revision, limit: SAMPLE_KEYS, countOnly: this.#sample.size === 0 };
    try {
      const { kvs, count } = await outlastRefusals(operation, () =>
        operation.context.client.get(key, options, operation.request),
      );
      return !this.#matches(kvs, count);
    } catch (thrown) {
      // The watch itself reports a compaction that concerns it.
      if (hasReason(thrown, 'COMPACTED')) return false;
      if (hasReason(thrown, 'FUTURE_REVISION')) return true;
      throw thrown;
    }
  }

  /** @param kvs the first of the range's `count` keys */
  #matches(kvs: readonly KeyValue[], count: number): boolean {
    if (this.#hasSnapshot && this.#hasAllKeys && count !== this.#sample.size) return false;
    const stored = new Map(kvs.map((kv) => [keyOf(kv.key), checksum(kv)]));
    const lastKey = keyOf(kvs.at(-1)?.key ?? '');
    const wasRead = (key: string) => kvs.length === count || key <= lastKey;
    return [...this.#sample].every(([key, seen]) => !wasRead(key) || stored.get(key) === seen);
  }

  #put(kv: KeyValue): void {
    const key = keyOf(kv.key);
    if (this.#sample.size < SAMPLE_KEYS || this.#sample.has(key)) {
      this.#sample.set(key, checksum(kv));
    } else {
      this.#hasAllKeys = false;
    }
  }
}

function checksum({ value, modRevision }: KeyValue): number {
  return crc32(value) + modRevision;
}
