import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Etcd3 } from 'etcd3';
import {
  type ClientError,
  connect,
  type ConnectOptions,
  type Coordinator,
} from '../../../src/client.js';
import { until } from '../../support/until.js';
import { leadOnce } from '../../unit/coordination/support.js';

/** Leaves CPU time for the members. */
const PAUSE_MS = 100;
const LOCK_TTL_MS = 5_000;

/** A client that repeats an action until it is stopped. */
export class Workload {
  completed = 0;
  #isStopped = false;
  #failure?: Error;
  readonly #running: Promise<unknown>;

  /** `action` must repeat calls that fail because of a fault. */
  constructor(
    readonly name: string,
    action: () => Promise<unknown>,
    pauseMs = PAUSE_MS,
  ) {
    const repeat = async () => {
      for (; !this.#isStopped; this.completed++) {
        await action();
        await sleep(pauseMs);
      }
    };
    this.#running = repeat().catch((error: Error) => (this.#failure = error));
  }

  /** Resolves when the action has been completed `count` more times. Rejects if it has failed. */
  async progress(count: number): Promise<void> {
    const wanted = this.completed + count;
    await until(`${this.name}: ${count} more are completed`, () => {
      if (this.#failure) throw this.#failure;
      return this.completed >= wanted;
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    if (this.#failure) throw this.#failure;
  }
}

/** Repeats `run` after errors that a fault may cause. */
async function insist(run: () => Promise<unknown>, isExpected = isOutage): Promise<void> {
  await until('a client succeeds again after a fault', async () => {
    try {
      await run();
      return true;
    } catch (error) {
      if (isExpected(error)) return false;
      throw error;
    }
  });
}

export const isOutage = (error: unknown) =>
  /^(CLIENT_|COORDINATION_LEASE_LOST|COORDINATION_TIMEOUT)/.test((error as ClientError).code);

export const mayBeApplied = (error: unknown) => (error as ClientError).maybeApplied;

/** A lock, or the leadership of an election. */
interface Owned {
  readonly token: number;
  throwIfLost(): void;
}

/** Something that at most one client may own at a time, and every owner so far. */
export class Ownership {
  readonly #owners = new Set<Owned>();
  readonly tokens: number[] = [];

  async hold(owned: Owned, work: Promise<unknown>): Promise<void> {
    for (const other of this.#owners) {
      assert.throws(() => other.throwIfLost(), 'two clients own it');
    }
    this.#owners.add(owned);
    this.tokens.push(owned.token);
    await work.finally(() => this.#owners.delete(owned));
  }
}

export function locks(client: Coordinator, owned: Ownership): Workload {
  const lock = () =>
    client.withLock('lock', (held) => owned.hold(held, client.get('any')), { ttlMs: LOCK_TTL_MS });
  return new Workload('locks', () => insist(lock));
}

export function terms(client: Coordinator, owned: Ownership): Workload {
  const lead = () =>
    leadOnce(client, 'office', (term) => owned.hold(term, client.get('any')), {
      ttlMs: LOCK_TTL_MS,
    });
  return new Workload('elections', () => insist(lead));
}

/** Transactions of npm etcd3 that count in a key which other clients change too. */
export function transactions(client: Etcd3, name: string): Workload {
  let count = 0;
  const add = () =>
    client.stm().transact(async (tx) => {
      const counts = JSON.parse(String((await tx.get('counts')) ?? '{}')) as Record<string, number>;
      // An earlier attempt may have been committed although its response was lost.
      assert.ok(
        [count - 1, count].includes(counts[name] ?? 0),
        `${name} has lost its last transaction`,
      );
      await tx.put('counts').value(JSON.stringify({ ...counts, [name]: count }));
    });
  return new Workload(name, () => {
    count++;
    return insist(add, (error) => !(error instanceof assert.AssertionError));
  });
}

/** The lock and each call outlast every outage that a test causes. */
const INCREMENT_TIMEOUT_MS = 600_000;

/**
 * Two clients that increment a counter under a lock, with a read and a write. An increment is lost
 * if both hold the lock, or if the cluster forgets a write. No call may fail, except for a write
 * whose outcome is unknown.
 */
export class Increments {
  count = 0;
  readonly #key = `counter-${randomUUID()}`;
  #lastAt = performance.now();
  #longestPauseMs = 0;
  #lastToken = 0;
  readonly #workloads: readonly Workload[];

  private constructor(
    private readonly clients: readonly Coordinator[],
    private readonly isExcused: typeof mayBeApplied,
  ) {
    this.#workloads = clients.map(
      (client) => new Workload('increments', () => this.#increment(client)),
    );
  }

  /** @param isExcused whether a write may fail with this error */
  static async start(options: ConnectOptions, isExcused = mayBeApplied): Promise<Increments> {
    const patient = { ...options, defaultTimeoutMs: INCREMENT_TIMEOUT_MS, closeGraceMs: 0 };
    return new Increments([await connect(patient), await connect(patient)], isExcused);
  }

  /** Runs a step between increments of both clients, and prints the longest pause. */
  async during(what: string, step: () => Promise<unknown>): Promise<void> {
    const progress = () => Promise.all(this.#workloads.map((workload) => workload.progress(2)));
    await progress();
    this.#longestPauseMs = 0;
    await step();
    await progress();
    console.log(`${what}: longest pause ${Math.round(this.#longestPauseMs)} ms`);
  }

  /** Stops the clients, and rejects if an increment was lost or doubled. */
  async verify(): Promise<void> {
    await Promise.all(this.#workloads.map((workload) => workload.stop()));
    for (const client of this.clients) await this.#assertCount(client);
    await this.close();
  }

  /** Ends the clients at once. */
  async close(): Promise<void> {
    await Promise.all(this.clients.map((client) => client.close()));
  }

  async #assertCount(client: Coordinator): Promise<void> {
    assert.equal(Number((await client.get(this.#key))?.value ?? 0), this.count);
  }

  async #increment(client: Coordinator): Promise<void> {
    const lock = await client.lock(`${this.#key}-lock`, { ttlMs: INCREMENT_TIMEOUT_MS });
    assert.ok(lock.token > this.#lastToken, 'fencing tokens rise');
    this.#lastToken = lock.token;
    await this.#assertCount(client);
    // The outcome of a write is unknown if its member is killed. The lock allows a repetition.
    await insist(() => client.put(this.#key, String(this.count + 1)), this.isExcused);
    this.count++;
    this.#longestPauseMs = Math.max(this.#longestPauseMs, performance.now() - this.#lastAt);
    this.#lastAt = performance.now();
    await sleep(PAUSE_MS);
    await lock.release();
    // A release gives up while all members are down, and the lock would stay for its TTL.
    await insist(() => client.delete(lock.key), this.isExcused);
  }
}
