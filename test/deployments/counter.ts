import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  ClientError,
  connect,
  type ConnectOptions,
  CoordinationError,
  type Coordinator,
  type Lock,
} from '../../src/client.js';
import { eventually } from './support.js';

const CLIENTS = 2;
const REST_MS = 200;
const LOCK = { ttlMs: 5000, waitMs: 10_000 };

/**
 * Clients that take turns to increment a counter under a lock. An increment reads the counter and
 * writes it without a comparison of its value, so only the lock keeps it correct. It also records
 * the new value under a key of its own, which shows increments that were lost or applied twice.
 */
export class Counter {
  readonly #clients: readonly [Coordinator, ...Coordinator[]];
  readonly #loops: Promise<unknown>;
  /** The value that each acknowledged increment has written, by its key. */
  readonly #acknowledged = new Map<string, number>();
  #isStopped = false;
  #attempts = 0;
  #lastAcknowledgedAt = performance.now();
  #longestPauseMs = 0;
  #failures: string[] = [];

  private constructor(clients: readonly [Coordinator, ...Coordinator[]]) {
    this.#clients = clients;
    this.#loops = Promise.all(clients.map((client) => this.#run(client)));
  }

  static async start(options: ConnectOptions): Promise<Counter> {
    const first = await connect(options);
    const others = await Promise.all(Array.from({ length: CLIENTS - 1 }, () => connect(options)));
    return new Counter([first, ...others]);
  }

  /** Runs `change`, then checks all increments so far and reports how clients were disturbed. */
  async during(t: TestContext, change: () => Promise<unknown>): Promise<void> {
    await this.#awaitIncrement();
    const before = this.#acknowledged.size;
    this.#longestPauseMs = 0;
    this.#failures = [];
    await change();
    await this.#awaitIncrement();
    const kinds = [...new Set(this.#failures)].map((code) => `, ${code}`).join('');
    t.diagnostic(
      `longest pause ${Math.round(this.#longestPauseMs)} ms, ` +
        `${this.#acknowledged.size - before} increments, ${this.#failures.length} failed${kinds}`,
    );
    await this.#check();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loops;
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  get acknowledged(): number {
    return this.#acknowledged.size;
  }

  async #run(client: Coordinator): Promise<void> {
    while (!this.#isStopped) {
      try {
        await client.withLock('lock', (lock) => this.#increment(client, lock), LOCK);
      } catch (thrown) {
        if (!(thrown instanceof ClientError || thrown instanceof CoordinationError)) throw thrown;
        this.#failures.push(thrown.code);
      }
      await sleep(REST_MS);
    }
  }

  async #increment(client: Coordinator, lock: Lock): Promise<void> {
    const key = `increments/${this.#attempts++}`;
    const value = Number((await client.get('counter'))?.value ?? 0) + 1;
    const { succeeded } = await client.txn({
      if: [{ key: lock.key, createRevision: lock.token }],
      then: ['counter', key].map((put) => ({ put, value: String(value) })),
    });
    if (!succeeded) {
      this.#failures.push('lock lost');
      return;
    }
    const now = performance.now();
    this.#acknowledged.set(key, value);
    this.#longestPauseMs = Math.max(this.#longestPauseMs, now - this.#lastAcknowledgedAt);
    this.#lastAcknowledgedAt = now;
  }

  async #awaitIncrement(): Promise<void> {
    const before = this.#acknowledged.size;
    await eventually(() =>
      assert.ok(this.#acknowledged.size > before, `increments fail: ${this.#failures.at(-1)}`),
    );
  }

  async #check(): Promise<void> {
    const acknowledged = [...this.#acknowledged];
    const stored = new Map<string, number>();
    for await (const { key, value, version } of this.#clients[0].scan('increments/')) {
      assert.equal(version, 1, `${key} was applied more than once`);
      stored.set(key, Number(value));
    }
    const lost = acknowledged.filter(([key, value]) => stored.get(key) !== value);
    assert.deepEqual(lost, [], 'acknowledged increments are lost');
    const values = [...stored.values()].sort((a, b) => a - b);
    const wrong = values.findIndex((value, place) => value !== place + 1);
    assert.equal(wrong, -1, `increment ${wrong + 1} has written ${values[wrong]}`);
  }
}
