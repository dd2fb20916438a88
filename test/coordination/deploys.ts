import assert from 'node:assert/strict';
import type { Claim, JobRun } from '../../src/client.js';
import { createCoordinator } from '../../src/etcd.js';
import { onAbort } from '../../src/lib/on-abort.js';
import { type TestCluster, testCluster } from '../../src/testing/index.js';
import { SeededRandom } from '../../src/testing/simulation/random.js';
import { backUp, codeOf, every, Log, never } from './support.js';

/*
 * The replicas of a service, each with its own member, run a job and share items while they are
 * deployed, crash and are cut off, and while the cluster is restored. Some of their work hangs,
 * throws, or crashes its replica. One of them has a wrong clock.
 */

const TTL_MS = 3_000;
const TICK_MS = 2_000;
/** Less than the time between the signal of a lease and its expiry. */
const CHECK_MS = 100;
const PATIENT = { limitMs: 600_000 };
const MAX_ATTEMPTS = 3;
const WRONG_CLOCK_MS = 3_600_000;
/** The errors that the faults and the bugs of the work explain. */
const EXPECTED_ERRORS = /^(a bug|COORDINATION_(LEASE_LOST|TIMEOUT|GAVE_UP))$/;
const ITEMS = Array.from({ length: 30 }, (_, index) => `item ${index}`);

/** By the number of a tick, modulo BUG_PERIOD. */
const BUGS: Readonly<Record<number, 'throws' | 'crashes' | 'hangs'>> = {
  3: 'throws',
  7: 'crashes',
  11: 'hangs',
};
const BUG_PERIOD = 60;

function isLost(claim: Claim): boolean {
  try {
    claim.throwIfLost();
    return false;
  } catch {
    return true;
  }
}

/** What has happened, and the rules that it must follow. */
class Ledger {
  readonly violations: string[] = [];
  /** The replica that works on each tick or item. */
  readonly working = new Map<string, Replica>();
  /** The ticks that have begun, in the order of their first attempts. */
  readonly begun = new Map<number, { failures: number }>();
  readonly completed = new Set<number>();
  /** The replicas that their work has crashed. */
  readonly crashed: Replica[] = [];
  readonly seenBugs = new Set<string>();
  hasBugs = true;
  /** Until the replicas notice a restore, the keys of the backup can give their work to others. */
  restoredAt = -Infinity;
  itemStarts = 0;
  readonly #tokens = new Map<string, number>();

  constructor(private readonly cluster: TestCluster) {}

  beginTick(tick: number): { failures: number } {
    const latest = [...this.begun.keys()].at(-1) ?? 0;
    if (tick < latest) this.violations.push(`tick ${tick} runs after ${latest}`);
    if (tick > this.cluster.now) this.violations.push(`tick ${tick} runs early`);
    const counts = this.begun.get(tick) ?? { failures: 0 };
    if (counts.failures >= MAX_ATTEMPTS) this.violations.push(`tick ${tick} runs too often`);
    this.begun.set(tick, counts);
    return counts;
  }

  async work(replica: Replica, what: string, { token }: Claim, body: () => Promise<void>) {
    const isAfterRestore = this.cluster.now < this.restoredAt + TTL_MS;
    if (this.working.has(what) && !isAfterRestore) {
      this.violations.push(`${what} runs twice at the same time`);
    }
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
    readonly member: number,
    private readonly random: SeededRandom,
    private readonly ledger: Ledger,
  ) {
    const { clock } = cluster;
    const skewMs = member === 2 ? WRONG_CLOCK_MS : 0;
    const process = { host: `n${member + 1}`, pid: 1, unixMs: () => cluster.now + skewMs };
    this.#client = cluster.client(member);
    const options = { client: this.#client, clock, random, process, logger: new Log() };
    this.#coordinator = createCoordinator(options);
    const onError = (error: Error): void => {
      if (this.isUp && !EXPECTED_ERRORS.test(codeOf(error))) ledger.violations.push(String(error));
    };
    const shared = { ttlMs: TTL_MS, onError };
    const limits = { maxAttempts: MAX_ATTEMPTS, backoffMs: 500, timeoutMs: TICK_MS };
    this.job = this.#coordinator.job('job', every(TICK_MS), (run) => this.#runTick(run), {
      ...shared,
      ...limits,
    });
    this.#coordinator.assign('job', ITEMS, (owned) => this.#runItem(owned, owned.item), shared);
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

  async #runTick(run: JobRun): Promise<void> {
    const { cluster, ledger, random } = this;
    const tick = run.tick.getTime();
    const counts = ledger.beginTick(tick);
    // Each of these ticks has its bug in all attempts.
    const bug = ledger.hasBugs ? BUGS[(tick / TICK_MS) % BUG_PERIOD] : undefined;
    if (bug !== undefined) ledger.seenBugs.add(bug);
    if (bug === 'throws' || bug === 'crashes') counts.failures++;
    if (bug === 'crashes') {
      ledger.crashed.push(this);
      this.crash();
    }
    if (bug === 'throws') throw new Error('a bug');
    if (bug !== undefined) return never();
    // All ticks have one name here, because only one may run at a time.
    await ledger.work(this, 'a tick', run, async () => {
      await cluster.clock.sleep(random.real(0, TICK_MS / 3), run.signal);
      if (run.signal.aborted) await this.#stopSlowly(run);
      else ledger.completed.add(tick);
    });
  }

  async #runItem(claim: Claim, item: string): Promise<void> {
    const { ledger, random } = this;
    ledger.itemStarts++;
    if (ledger.hasBugs && random.chance(0.05)) throw new Error('a bug');
    await ledger
      .work(this, item, claim, async () => {
        await new Promise<void>((resolve) => onAbort(claim.signal, resolve));
        await this.#stopSlowly(claim);
      })
      .catch(async (thrown: unknown) => {
        if (ledger.hasBugs && item === ITEMS[0] && isLost(claim)) await never();
        throw thrown;
      });
  }

  /** Goes on for a while after the signal, as long as it has the right to. Always throws. */
  async #stopSlowly(claim: Claim): Promise<void> {
    for (let steps = this.random.below(8); steps > 0 && this.isUp; steps--) {
      if (isLost(claim)) break;
      await this.cluster.clock.sleep(CHECK_MS);
    }
    claim.signal.throwIfAborted();
  }
}

/** Plays `faults` random faults, and checks the rules. */
export async function playDeploys(seed: number, faults: number): Promise<void> {
  await using cluster = await testCluster({ seed, heartbeatIntervalMs: 200 });
  const random = new SeededRandom(BigInt(seed));
  const ledger = new Ledger(cluster);
  const members = [0, 1, 2];
  const start = (member: number) => new Replica(cluster, member, random, ledger);
  const replicas = members.map(start);
  const at = (member: number) => replicas[member] as Replica;

  const restart = (member: number): void => {
    if (!at(member).isUp) replicas[member] = start(member);
  };

  const stopped = new AbortController();
  const restartCrashed = async (): Promise<void> => {
    while (!stopped.signal.aborted) {
      await cluster.clock.sleep(500, stopped.signal);
      for (const { member } of ledger.crashed.splice(0)) restart(member);
    }
  };
  void restartCrashed();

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
        restart(member);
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
        restart(member);
      }
    },
    async partition(): Promise<void> {
      cluster.partition([random.below(3)], ...(random.chance(0.3) ? [[0], [1], [2]] : []));
      await pause();
      cluster.heal();
    },
    async restore(): Promise<void> {
      await cluster.settle();
      const restore = await backUp(cluster);
      await cluster.advance(random.real(0, 12 * TICK_MS));
      ledger.restoredAt = cluster.now;
      await restore();
    },
  };
  const order = Object.values(kinds);
  for (let fault = 0; fault < faults; fault++) {
    await order[fault < order.length ? fault : random.below(order.length)]?.();
    await cluster.advance(random.real(0, TTL_MS));
  }

  await cluster.until(() => ledger.seenBugs.size === Object.keys(BUGS).length, PATIENT);
  ledger.hasBugs = false;
  // Leases of the last fault end.
  await cluster.settle();
  await cluster.advance(2 * TTL_MS);
  stopped.abort();
  await untilEven();
  // Each tick is complete, or is listed as failed.
  const end = cluster.now;
  await cluster.until(() => Math.max(...ledger.completed) > end, PATIENT);
  const { failed } = await cluster.run(at(0).job.status());
  const accounted = new Set([...ledger.completed, ...failed.map(({ tick }) => tick.getTime())]);
  for (let tick = Math.min(...accounted); tick <= end; tick += TICK_MS) {
    assert.ok(accounted.has(tick), `tick ${tick} is lost`);
  }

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
