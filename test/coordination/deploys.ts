import assert from 'node:assert/strict';
import { type Claim } from '../../src/client.js';
import { hasCode } from '../../src/coordination/errors.js';
import { createCoordinator } from '../../src/etcd.js';
import { onAbort } from '../../src/lib/on-abort.js';
import { type TestCluster, testCluster } from '../../src/testing/index.js';
import { SeededRandom } from '../../src/testing/simulation/random.js';

/*
 * The replicas of a service, each with its own member, run a job and share items while they are
 * deployed, crash and are cut off.
 */

const TTL_MS = 3_000;
const TICK_MS = 2_000;
/** Less than the time between the signal of a lease and its expiry. */
const CHECK_MS = 100;
const ITEMS = Array.from({ length: 30 }, (_, index) => `item ${index}`);

/** What has happened, and the rules that it must follow. */
class Ledger {
  readonly violations: string[] = [];
  /** The replica that works on each tick or item. */
  readonly working = new Map<string, Replica>();
  readonly begun = new Set<string>();
  readonly completed = new Set<string>();
  itemStarts = 0;
  readonly #tokens = new Map<string, number>();

  async work(replica: Replica, what: string, { token }: Claim, body: () => Promise<void>) {
    if (this.working.has(what)) this.violations.push(`${what} runs twice at the same time`);
    if (token <= (this.#tokens.get(what) ?? 0)) this.violations.push(`${what} has an old token`);
    this.#tokens.set(what, token);
    this.working.set(what, replica);
    try {
      await body();
    } finally {
      if (this.working.get(what) === replica) this.working.delete(what);
    }
  }
}

class Replica {
  isUp = true;
  readonly job;
  readonly #client;
  readonly #coordinator;

  constructor(
    private readonly cluster: TestCluster,
    member: number,
    private readonly random: SeededRandom,
    private readonly ledger: Ledger,
  ) {
    const { clock } = cluster;
    const process = { host: `n${member + 1}`, pid: 1, unixMs: () => cluster.now };
    this.#client = cluster.client(member);
    this.#coordinator = createCoordinator({ client: this.#client, clock, random, process });
    const onError = (error: Error): void => {
      const isLost = hasCode(error, 'COORDINATION_LEASE_LOST');
      if (this.isUp && !isLost) ledger.violations.push(String(error));
    };
    const options = { ttlMs: TTL_MS, onError };
    this.job = this.#coordinator.job('job', (run) => this.#runTick(run, run.tick), options);
    this.#coordinator.assign('job', ITEMS, (owned) => this.#runItem(owned, owned.item), options);
  }

  async close(): Promise<void> {
    await this.#coordinator.close();
    this.crash();
  }

  /** Nothing more reaches the cluster, and all work ends at once. */
  crash(): void {
    this.isUp = false;
    const { working } = this.ledger;
    for (const [what, replica] of working) if (replica === this) working.delete(what);
    this.#client.close();
  }

  #runTick(claim: Claim, tick: Date): Promise<void> {
    const what = tick.toISOString();
    this.ledger.begun.add(what);
    return this.ledger.work(this, what, claim, async () => {
      await this.cluster.clock.sleep(this.random.real(0, 2 * TICK_MS), claim.signal);
      if (claim.signal.aborted) await this.#stopSlowly(claim);
      else this.ledger.completed.add(what);
    });
  }

  #runItem(claim: Claim, item: string): Promise<void> {
    this.ledger.itemStarts++;
    return this.ledger.work(this, item, claim, async () => {
      await new Promise<void>((resolve) => onAbort(claim.signal, resolve));
      await this.#stopSlowly(claim);
    });
  }

  /** Goes on for a while after the signal, as long as it has the right to. Always throws. */
  async #stopSlowly(claim: Claim): Promise<void> {
    for (let steps = this.random.below(8); steps > 0 && this.isUp; steps--) {
      try {
        claim.throwIfLost();
      } catch {
        break;
      }
      await this.cluster.clock.sleep(CHECK_MS);
    }
    claim.signal.throwIfAborted();
  }
}

/** Plays `faults` random faults, and checks the rules. */
export async function playDeploys(seed: number, faults: number): Promise<void> {
  await using cluster = await testCluster({ seed, heartbeatIntervalMs: 200 });
  const random = new SeededRandom(BigInt(seed));
  const ledger = new Ledger();
  const members = [0, 1, 2];
  const start = (member: number) => new Replica(cluster, member, random, ledger);
  const replicas = members.map(start);
  const at = (member: number) => replicas[member] as Replica;

  const recorded = new Set<string>();
  const stopTicks = new AbortController();
  const tickRepeatedly = async (): Promise<void> => {
    while (!stopTicks.signal.aborted) {
      const tick = new Date(cluster.now);
      for (const replica of replicas.filter(({ isUp }) => isUp)) {
        replica.job.trigger(tick).then(
          () => recorded.add(tick.toISOString()),
          (error) => hasCode(error, 'COORDINATION_CLOSED') || ledger.violations.push(`${error}`),
        );
      }
      await cluster.clock.sleep(TICK_MS, stopTicks.signal);
    }
  };
  void tickRepeatedly();

  const shareOf = (replica: Replica) =>
    ITEMS.filter((item) => ledger.working.get(item) === replica).length;
  const untilEven = (): Promise<void> => {
    const up = replicas.filter(({ isUp }) => isUp);
    return cluster.until(() => up.every((one) => shareOf(one) === ITEMS.length / up.length));
  };
  const pause = () => cluster.advance(random.real(0, 2 * TTL_MS));

  const kinds = {
    async deploy(): Promise<void> {
      for (const member of members) {
        await cluster.run(at(member).close());
        replicas[member] = start(member);
        await cluster.advance(random.real(0, 1_000));
      }
    },
    async crash(): Promise<void> {
      const first = random.below(3);
      const victims = members.slice(0, 1 + random.below(3)).map((one) => (first + one) % 3);
      for (const member of victims) {
        at(member).crash();
        cluster.crash(member);
      }
      await pause();
      for (const member of victims) {
        cluster.restart(member);
        replicas[member] = start(member);
      }
    },
    async partition(): Promise<void> {
      cluster.partition([random.below(3)], ...(random.chance(0.3) ? [[0], [1], [2]] : []));
      await pause();
      cluster.heal();
    },
  };
  const order = Object.values(kinds);
  for (let fault = 0; fault < faults; fault++) {
    await order[fault < order.length ? fault : random.below(order.length)]?.();
    await cluster.advance(random.real(0, TTL_MS));
  }

  stopTicks.abort();
  // Leases of the last fault end.
  await cluster.settle();
  await cluster.advance(2 * TTL_MS);
  await untilEven();
  const isComplete = (tick: string) => ledger.completed.has(tick);
  await cluster.until(() => [...ledger.begun, ...recorded].every(isComplete));
  assert.ok(ledger.completed.size > 0);

  // A third of the items move when one of three replicas goes, and when it comes.
  const leaving = random.below(3);
  ledger.itemStarts = 0;
  await cluster.run(at(leaving).close());
  await untilEven();
  replicas[leaving] = start(leaving);
  await untilEven();
  assert.equal(ledger.itemStarts, (2 * ITEMS.length) / 3);

  await cluster.run(Promise.all(replicas.map((replica) => replica.close())));
  assert.deepEqual(ledger.violations, []);
}
