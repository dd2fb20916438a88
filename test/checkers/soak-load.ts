import assert from 'node:assert/strict';
import { randomBytes, randomInt, randomUUID } from 'node:crypto';
import type { ClientError, Coordinator } from '../../src/client.js';
import { isOutage } from '../cluster/workloads.js';
import { pick } from './testbed.js';

const PREFIX = 'objects/';
const VALUE_BYTES = 3_000;
const LIST_KEYS = 500;
const LEASE_TTL_MS = 5_000;
const CONCURRENT_FILLS = 32;
/** Beyond this number, the load skips requests, so that it does not overwhelm a slow machine. */
const MAX_IN_FLIGHT = 16;
const WITHOUT_HURRY = { timeoutMs: 60_000 };

/** A value begins with its version. The rest cannot be compressed. */
const valueOf = (version: number) =>
  `${version} ${randomBytes(VALUE_BYTES).toString('base64')}`.slice(0, VALUE_BYTES);

/**
 * The requests of `npm run bench -- --steady`, at the same rates. Unlike the benchmark, this load
 * continues through faults, and remembers which writes were acknowledged.
 */
export class SteadyLoad {
  readonly counts = { updates: 0, events: 0, failures: 0, skipped: 0 };
  /** Of the updates, in milliseconds. The reader empties the array. */
  readonly latencies: number[] = [];
  failure?: Error;
  /** The latest acknowledged version of each key. */
  readonly #versions = new Map<string, number>();
  readonly #keys: string[];
  readonly #inFlight = new Set<Promise<unknown>>();
  readonly #timers: NodeJS.Timeout[] = [];

  /** @param clients one for each member */
  constructor(
    private readonly clients: readonly Coordinator[],
    objects: number,
  ) {
    this.#keys = Array.from({ length: objects }, (_, number) => PREFIX + number);
  }

  async start(): Promise<void> {
    const keys = this.#keys.values();
    const fill = async () => {
      for (const key of keys) {
        await pick(this.clients).put(key, valueOf(0), WITHOUT_HURRY);
        this.#versions.set(key, 0);
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_FILLS }, fill));
    for (const c of this.clients) this.#watch(c).catch((error: Error) => (this.failure ??= error));
    this.#perSecond(80, (c) => this.#update(c));
    this.#perSecond(4, (c) => c.list(PREFIX + randomInt(1, 10), { limit: LIST_KEYS }));
    this.#perSecond(10, (c) => c.put(`leases/${randomUUID()}`, '', { ttlMs: LEASE_TTL_MS }));
  }

  /** Stops the load, and checks that each member has all acknowledged writes. */
  async finish(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    await Promise.all(this.#inFlight);
    if (this.failure) throw this.failure;
    for (const c of this.clients) {
      const found = new Map<string, string>();
      for await (const { key, value } of c.scan(PREFIX, WITHOUT_HURRY)) found.set(key, value);
      for (const [key, version] of this.#versions) requireVersion(key, version, found.get(key));
    }
  }

  #perSecond(rate: number, request: (c: Coordinator) => Promise<unknown>): void {
    const send = () => {
      if (this.#inFlight.size >= MAX_IN_FLIGHT) {
        this.counts.skipped++;
        return;
      }
      const sent = request(pick(this.clients))
        .catch((error: ClientError) => {
          if (isOutage(error)) this.counts.failures++;
          else if (String(error.code) !== 'COORDINATION_CONFLICT') this.failure ??= error;
        })
        .finally(() => this.#inFlight.delete(sent));
      this.#inFlight.add(sent);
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
    this.counts.updates++;
  }

  async #watch(c: Coordinator): Promise<void> {
    const versions = new Map<string, number>();
    for await (const event of c.watch(PREFIX, { withPrevious: true })) {
      if (event.type === 'resync') versions.clear();
      if (event.type !== 'put') continue;
      const version = parseInt(event.value);
      const last = versions.get(event.key) ?? version - 1;
      const problem = `VIOLATED watch: version ${version} of ${event.key} came after ${last}`;
      assert.ok(version === last + 1, problem);
      versions.set(event.key, version);
      this.counts.events++;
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
