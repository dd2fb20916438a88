import assert from 'node:assert/strict';
import { randomBytes, randomInt, randomUUID } from 'node:crypto';
import { sum } from '../../bench/contestants.js';
import type { ClientError, Coordinator } from '../../src/client.js';
import { eventually } from '../support/programs.js';
import { isOutage } from '../system/cluster/workloads.js';
import { pick } from './testbed.js';

const PREFIX = 'objects/';
const VALUE_BYTES = 3_000;
const LIST_KEYS = 500;
const LEASE_TTL_MS = 5_000;
const CONCURRENT_KEYS = 32;
/**
 * Beyond this number, the load skips requests, so that it does not overwhelm a slow machine. The
 * limit applies to each member, so that the others keep their load while one does not answer.
 */
const MAX_IN_FLIGHT = 32;
/** The faults last a few seconds each, so most requests of each kind must succeed. */
const MIN_SUCCESS = 0.8;
const WITHOUT_HURRY = { timeoutMs: 60_000 };

/** A value begins with its version. The rest cannot be compressed. */
const valueOf = (version: number) =>
  `${version} ${randomBytes(VALUE_BYTES).toString('base64')}`.slice(0, VALUE_BYTES);

/**
 * The requests of `npm run bench -- --steady`, at the same rates. Unlike the benchmark, this load
 * continues through faults, and remembers which writes were acknowledged.
 */
export class SteadyLoad {
  /** For each kind of request, how many have `succeeded`, were `skipped`, or had an error code. */
  readonly outcomes: Record<string, Record<string, number>> = {};
  /** For each member. A resync replaces the events that were compacted during a fault. */
  readonly watches: { events: number; resyncs: number }[] = [];
  /** Of the updates, in milliseconds. The reader empties the array. */
  readonly latencies: number[] = [];
  failure?: Error;
  /** The latest acknowledged version of each key. */
  readonly #versions = new Map<string, number>();
  /** For each member, the latest version of each key that its watch has reported. */
  readonly #watched: Map<string, number>[] = [];
  readonly #keys: string[];
  readonly #inFlight: ReadonlyMap<Coordinator, Set<Promise<unknown>>>;
  readonly #timers: NodeJS.Timeout[] = [];

  /** @param clients one for each member */
  constructor(
    private readonly clients: readonly Coordinator[],
    objects: number,
  ) {
    this.#keys = Array.from({ length: objects }, (_, number) => PREFIX + number);
    this.#inFlight = new Map(clients.map((c) => [c, new Set()]));
  }

  async start(): Promise<void> {
    await this.#forEachKey(async (key) => {
      await pick(this.clients).put(key, valueOf(0), WITHOUT_HURRY);
      this.#versions.set(key, 0);
    });
    for (const c of this.clients) this.#watch(c).catch((error: Error) => (this.failure ??= error));
    this.#perSecond('updates', 80, (c) => this.#update(c));
    this.#perSecond('lists', 4, (c) => c.list(PREFIX + randomInt(1, 10), { limit: LIST_KEYS }));
    this.#perSecond('leases', 10, (c) =>
      c.put(`leases/${randomUUID()}`, '', { ttlMs: LEASE_TTL_MS }),
    );
  }

  /** Stops the load, and checks that each member and each watch has all acknowledged writes. */
  async finish(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    for (const requests of this.#inFlight.values()) await Promise.all(requests);
    if (this.failure) throw this.failure;
    for (const c of this.clients) {
      // A scan reads at one revision, which a slow machine can compact before the scan ends.
      await this.#forEachKey(async (key) => {
        const entry = await c.get(key, WITHOUT_HURRY);
        requireVersion(key, this.#versions.get(key)!, entry?.value);
      });
    }
    await eventually(() => {
      if (this.failure) throw this.failure;
      for (const watched of this.#watched) {
        for (const [key, version] of this.#versions) {
          const problem = `VIOLATED watch: version ${version} of ${key} was not reported`;
          assert.ok((watched.get(key) ?? 0) >= version, problem);
        }
      }
    });
  }

  /** Describes each kind of request of which too few have succeeded. */
  shortfalls(): string[] {
    return Object.entries(this.outcomes).flatMap(([kind, counts]) => {
      const { succeeded = 0 } = counts;
      if (succeeded >= MIN_SUCCESS * sum(Object.values(counts))) return [];
      return `VIOLATED too few ${kind} have succeeded: ${JSON.stringify(counts)}`;
    });
  }

  async #forEachKey(request: (key: string) => Promise<void>): Promise<void> {
    const keys = this.#keys.values();
    const work = async () => {
      for (const key of keys) await request(key);
    };
    await Promise.all(Array.from({ length: CONCURRENT_KEYS }, work));
  }

  #perSecond(kind: string, rate: number, request: (c: Coordinator) => Promise<unknown>): void {
    const counts: Record<string, number> = (this.outcomes[kind] = {});
    const count = (outcome: string) => void (counts[outcome] = (counts[outcome] ?? 0) + 1);
    const send = () => {
      const c = pick(this.clients);
      const inFlight = this.#inFlight.get(c)!;
      if (inFlight.size >= MAX_IN_FLIGHT) return count('skipped');
      const sent = request(c)
        .then(() => count('succeeded'))
        .catch((error: ClientError) => {
          const isConflict = String(error.code) === 'COORDINATION_CONFLICT';
          if (isOutage(error) || isConflict) count(error.code);
          else this.failure ??= error;
        })
        .finally(() => inFlight.delete(sent));
      inFlight.add(sent);
    };
    this.#timers.push(setInterval(send, 1_000 / rate));
  }

  async #update(c: Coordinator): Promise<void> {
    const key = pick(this.#keys);
    const acknowledged = this.#versions.get(key)!;
    const entry = await c.get(key);
    const version = requireVersion(key, acknowledged, entry?.value) + 1;
    const sentAt = performance.now();
    await c.put(key, valueOf(version), { ifRevision: entry!.revision });
    this.latencies.push(performance.now() - sentAt);
    this.#versions.set(key, Math.max(version, this.#versions.get(key)!));
  }

  async #watch(c: Coordinator): Promise<void> {
    const versions = new Map<string, number>();
    const counts = { events: 0, resyncs: 0 };
    this.#watched.push(versions);
    this.watches.push(counts);
    for await (const event of c.watch(PREFIX, { withPrevious: true })) {
      if (event.type === 'resync') {
        counts.resyncs++;
        versions.clear();
      }
      if (event.type !== 'put') continue;
      const version = parseInt(event.value);
      const last = versions.get(event.key) ?? version - 1;
      const problem = `VIOLATED watch: version ${version} of ${event.key} came after ${last}`;
      assert.ok(version === last + 1, problem);
      versions.set(event.key, version);
      counts.events++;
    }
  }
}

/** Returns the version of a value. */
function requireVersion(key: string, acknowledged: number, value = ''): number {
  const version = parseInt(value);
  const problem = `${key} has version ${version}, but ${acknowledged} was acknowledged`;
  assert.ok(version >= acknowledged, `VIOLATED lost write: ${problem}`);
  return version;
}
