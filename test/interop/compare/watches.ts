import fc from 'fast-check';
import {
  KVService as KV,
  type WatchCreateRequest,
  WatchService,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import * as any from '../../unit/kv/generators.js';
import type { Json } from './calls.js';
import { step, type Subject } from './engine.js';
import { compact, deleteRange, lease, nearNow, put, txn } from './keys.js';
import type { Side } from './side.js';

export const create = (value: Partial<WatchCreateRequest>) => ({
  requestUnion: { case: 'createRequest' as const, value },
});

const isProgress = (response: Json) =>
  response['watch_id'] === '-1' && response['created'] !== true;
const revisionOf = (response: Json) => Number((response['header'] as Json)['revision']);

/** A gRPC stream with several watches. */
class Watches {
  readonly #call;
  readonly #compacted = new Set<Json>();

  constructor(private readonly side: Side) {
    this.#call = side.open(WatchService.Watch, { ...side.route, gateway: undefined });
  }

  async create(request: Partial<WatchCreateRequest>): Promise<void> {
    const created = () => this.#call.received.filter((response) => response['created']).length;
    const before = created();
    this.#call.send(create(request));
    await until('a watch is created', () => created() > before);
  }

  cancel(watchId: bigint): void {
    this.#call.send({ requestUnion: { case: 'cancelRequest', value: { watchId } } });
  }

  /**
   * Waits for all events. A server answers a progress request only when all watches have started
   * and have received everything.
   */
  async settle(): Promise<void> {
    const { received } = this.#call;
    await until('the watches have received everything', () => {
      // etcd also waits until the client has cancelled compacted watches
      // (docs/reference/differences-from-etcd.md).
      for (const response of received.filter(
        (reply) => reply['compact_revision'] && !this.#compacted.has(reply),
      )) {
        this.#compacted.add(response);
        this.cancel(BigInt((response['watch_id'] ?? '0') as string));
      }
      this.#call.send({ requestUnion: { case: 'progressRequest', value: {} } });
      return received.some(
        (response) => isProgress(response) && revisionOf(response) >= this.side.revision,
      );
    });
  }

  /**
   * Records what each watch has received. Servers may distribute events over responses differently,
   * but must not split a revision.
   */
  close(): void {
    const byWatch: Record<string, unknown[]> = {};
    for (const response of this.#call.received.filter((reply) => !isProgress(reply))) {
      const log = (byWatch[(response['watch_id'] ?? '0') as string] ??= []);
      const events = (response['events'] ?? []) as { kv: Json }[];
      if (events.length === 0) log.push(response);
      for (const revision of new Set(events.map(({ kv }) => kv['mod_revision']))) {
        log.push(events.filter(({ kv }) => kv['mod_revision'] === revision));
        if (revisionOf(response) < Number(revision)) {
          log.push('the header is older than its events');
        }
      }
    }
    this.side.recordCall(this.#call, byWatch);
    this.#call.cancel();
  }
}

const write = any.weighted([10, put], [2, deleteRange], [5, txn], [3, lease]);
const watchId = fc.constantFrom(1n, 2n, 3n, -7n, 2n ** 62n);
const watch = fc.record({
  key: any.weighted([9, any.key], [1, fc.constant('')]),
  rangeEnd: any.rangeEnd,
  startRevision: fc.oneof(fc.constant(0), fc.integer({ min: -1, max: 20 })),
  watchId: fc.oneof(fc.constant(0n), watchId),
  prevKv: fc.boolean(),
  filters: any.weighted<number[]>([2, fc.constant([])], [1, fc.subarray([0, 1, 5])]),
  fragment: any.rarely,
});
const plan = fc.record({
  watches: fc.array(watch),
  before: fc.array(write),
  cancelled: watchId,
  after: fc.array(write),
});

const severalWatches = step('watch', plan, async (side, { watches, before, cancelled, after }) => {
  const stream = new Watches(side);
  const requests = nearNow(side, watches);
  // Progress requests need a watch that stays.
  for (const request of [{ key: 'a', watchId: 1000n }, ...requests]) await stream.create(request);
  for (const { run } of before) await run(side);
  while (requests.some(({ startRevision }) => startRevision > side.revision)) {
    await side.call(KV.Put, { key: 'b' });
  }
  await side.call(KV.Put, { key: 'a' });
  await stream.settle();
  stream.cancel(cancelled);
  // An unknown ID gets no response, so a rejected watch shows that the server has read the request.
  await stream.create({ key: 'a', rangeEnd: 'a' });
  for (const { run } of after) await run(side);
  await stream.settle();
  stream.close();
});

/** Waits for an event or a periodic notification. Also works through the gateway. */
const oneWatch = step(
  'watch one key',
  fc.record({ key: any.key, prevKv: fc.boolean(), progressNotify: fc.boolean() }),
  async (side, request) => {
    const { key, progressNotify } = request;
    await side.call(KV.Put, { key });
    const stream = await side.start(WatchService.Watch, create(request)).wait(1);
    if (!progressNotify) await side.call(KV.DeleteRange, { key });
    await stream.wait(2);
    side.recordCall(stream, stream.received.slice(0, 2));
    stream.cancel();
  },
);

export const watches: Subject = {
  steps: any.weighted([3, severalWatches], [1, oneWatch], [2, compact]),
  flags: ['--watch-progress-notify-interval', '100ms'],
  sequences: 10,
  length: 100,
};
