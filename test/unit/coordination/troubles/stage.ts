import assert from 'node:assert/strict';
import { ClusterClient } from '../../../../src/client/cluster-client.js';
import { GrpcChannel } from '../../../../src/client/grpc-channel.js';
import { type Coordinator, createCoordinator } from '../../../../src/coordination/coordinator.js';
import { SystemClock } from '../../../../src/lib/clock.js';
import { SeededRandom } from '../../../../src/testing/simulation/random.js';
import { ManualClock, settle } from '../../../support/manual-clock.js';
import { until } from '../../../support/until.js';
import { FaultyChannel } from '../faulty-channel.js';
import { InstantMember } from '../instant-member.js';
import { Log, watched } from '../support.js';
import { Gateway } from './gateway.js';

export const DEFAULT_TIMEOUT_MS = 2_000;
/** Longer than the longest backoff of background work. */
const RECOVERY_MS = 90_000;
/** With real time, no limit may depend on the speed of the machine. */
const REAL_LIMIT_MS = 60_000;

/** One member, and an application whose connection to it has troubles. */
export class Stage {
  readonly log = new Log();
  /** Its signal is passed to each call. */
  readonly caller = new AbortController();
  readonly client: ClusterClient;
  readonly coordinator: Coordinator;
  readonly ttlMs: number;
  /** How often the application's work has run. */
  runs = 0;
  readonly #resources: AsyncDisposable[] = [];

  private constructor(
    readonly clock: ManualClock,
    readonly store: InstantMember,
    readonly channel: FaultyChannel,
    readonly gateway?: Gateway,
    endpoint = '',
  ) {
    const shared = { clock: gateway ? new SystemClock() : clock, random: new SeededRandom(1n) };
    const timeoutMs = gateway ? REAL_LIMIT_MS : DEFAULT_TIMEOUT_MS;
    this.ttlMs = gateway ? REAL_LIMIT_MS : 10_000;
    this.client = new ClusterClient([gateway ? new GrpcChannel(endpoint) : channel], {
      ...shared,
      auth: { username: 'user', password: 'password' },
      commandTimeoutMs: timeoutMs,
      dialTimeoutMs: timeoutMs,
    });
    this.coordinator = createCoordinator({
      ...shared,
      client: this.client,
      ownsClient: true,
      defaultTimeoutMs: timeoutMs,
      logger: this.log,
      process: { host: 'application', pid: 1, unixMs: () => Math.floor(shared.clock.now()) },
    });
  }

  /** @param isReal whether the application uses real time and grpc-js */
  static async open(isReal = false): Promise<Stage> {
    const clock = new ManualClock();
    const store = new InstantMember(clock);
    await store.start();
    const channel = new FaultyChannel(store.connect(), clock, true);
    const gateway = isReal ? new Gateway(channel) : undefined;
    const stage = new Stage(clock, store, channel, gateway, await gateway?.listen());
    await stage.client.status();
    return stage;
  }

  /** Lets `assertNothingLeft` end a resource, as `await using` would. */
  keep<T extends AsyncDisposable>(resource: T): T {
    this.#resources.push(resource);
    return resource;
  }

  /** Lets requests finish. If the time is simulated, it then advances by `ms`. */
  async pass(ms: number): Promise<void> {
    const { cost } = this.channel;
    for (let before = -1; before !== cost.requests + cost.bytes; await settle()) {
      before = cost.requests + cost.bytes;
    }
    if (!this.gateway) await this.clock.run(ms);
  }

  /** @param limitMs in simulated time, without the pauses of the application */
  async until(
    what: string,
    holds: () => boolean | Promise<boolean>,
    limitMs = RECOVERY_MS,
  ): Promise<void> {
    if (this.gateway) return until(what, holds);
    const deadline = this.clock.runningMs() + limitMs;
    for (let stepMs = 0; !(await holds()); stepMs = Math.min(2 * stepMs + 25, 1_000)) {
      const leftMs = deadline - this.clock.runningMs();
      assert.ok(leftMs > 0, `waited ${limitMs} ms until ${what}`);
      await this.pass(Math.min(stepMs, leftMs));
    }
  }

  async run<T>(promise: Promise<T>, limitMs?: number): Promise<T> {
    const seen = watched(promise);
    await this.until('the call has ended', () => !seen.isPending, limitMs);
    return promise;
  }

  /** @param mayExpire whether a trouble may have kept the application from deleting its keys */
  async assertNothingLeft(mayExpire: boolean): Promise<void> {
    const { channel, clock, store } = this;
    await this.run(
      Promise.all(this.#resources.map(async (resource) => resource[Symbol.asyncDispose]())),
    );
    const hasNoLeasedKeys = async () => {
      const { kvs } = await store.client.get('name', { rangeEnd: 'namf' });
      return kvs.every(({ lease }) => lease === 0n);
    };
    await this.until('the keys are deleted', hasNoLeasedKeys, mayExpire ? 2 * this.ttlMs : 2_000);
    if (this.gateway) await this.coordinator.close();
    await this.until(
      'all calls and timers have ended',
      () => channel.open.size + clock.sleepers === 0,
      5_000,
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    this.gateway?.close();
  }
}
