import { ClusterClient } from '../../../src/client/cluster-client.js';
import { ClientError } from '../../../src/client/errors.js';
import { createCoordinator } from '../../../src/coordination/coordinator.js';
import { CoordinationError } from '../../../src/coordination/errors.js';
import type { Lock } from '../../../src/coordination/index.js';
import { LinkChannel } from '../../../src/embed/link-channel.js';
import type { Clock } from '../../../src/lib/clock.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { Member } from '../../../src/member/member.js';
import { MemoryLink } from '../../../src/testing/memory-link.js';
import { SimClock } from '../../../src/testing/simulation/clock.js';
import type { TestRandom } from '../../support/random.js';
import type { Host } from '../cluster.js';
import { PausableMachine } from '../machine.js';
import type { Simulation } from '../simulation.js';
import { assertInvariant } from '../violation.js';

/** Mean delay between application and member, in one direction. */
const DELAY_MS = 0.5;
/** How often an application checks its connections. */
const POLL_MS = 250;
/** A silent connection is closed after a keepalive interval and its timeout. */
const KEEPALIVE_MS = 8_500;

/** Applications compete for a lock. After the faults each must get it once more. */
export async function runLockClients(
  sim: Simulation,
  randoms: readonly TestRandom[],
): Promise<void> {
  const all: Application[] = [];
  for (const random of randoms) all.push(new Application(sim, random, all));
  await Promise.all(all.map((application) => application.run()));
}

/**
 * An application on a machine of its own. It takes a lock with the real client and the real recipe,
 * and trusts its signal.
 */
class Application extends PausableMachine {
  readonly #clock: SimClock;
  readonly #coordinator;
  #unreachable: readonly PausableMachine[] = [];
  #held: Lock | null = null;
  #lastToken = 0;

  constructor(
    private readonly sim: Simulation,
    private readonly random: TestRandom,
    private readonly all: readonly Application[],
  ) {
    super(all.length, `a${all.length + 1}`);
    this.start();
    const { scheduler, cluster } = sim;
    const clock = (this.#clock = new SimClock(scheduler, this, random, {
      offsetMs: 0,
      rate: 1,
      jitterMs: 0.5,
    }));
    const channels = cluster.hosts.map((host) => {
      const link = new MemoryLink(this.#across(host, clock));
      void sim.spawn(this.#keepConnected(host, link));
      return new LinkChannel(link, { endpoint: host.name, clock });
    });
    const client = new ClusterClient(channels, { clock, random });
    const process = { host: this.name, pid: 1, unixMs: () => scheduler.nowMs };
    this.#coordinator = createCoordinator({
      client,
      clock,
      random,
      process,
      logger: silentLogger,
      ownsClient: true,
    });
  }

  async run(): Promise<void> {
    const { sim, random } = this;
    sim.repeat(`stall of ${this.name}`, random.logUniform(1_000, 30_000), () => this.#stall());
    while (sim.phase !== 'ending') {
      await this.#lock(random.chance(0.2) ? 0 : random.real(100, 10_000));
    }
    while (!(await this.#lock(60_000)));
    await this.#coordinator.close();
  }

  /** @returns whether it acquired the lock */
  async #lock(waitMs: number): Promise<boolean> {
    await this.#clock.sleep(this.random.logUniform(10, 1_000));
    let lock: Lock;
    try {
      lock = await this.#coordinator.lock('lock', { waitMs, ttlMs: 2_000, timeoutMs: 3_000 });
    } catch (error) {
      if (error instanceof CoordinationError || error instanceof ClientError) return false;
      throw error;
    }
    const holder = `${this.name} holds the lock with token ${lock.token}`;
    this.sim.scheduler.note(holder);
    assertInvariant(
      this.all.every((other) => other.#lastToken < lock.token),
      'locks',
      `${holder}, after a greater one`,
    );
    this.#lastToken = lock.token;
    this.#held = lock;
    const untilMs = this.#clock.now() + this.random.logUniform(10, 5_000);
    while (!lock.signal.aborted && this.#clock.now() < untilMs) {
      // A paused application does not act. It is checked when it resumes.
      const holders = this.all.filter(
        (other) => other.status === 'up' && other.#held?.signal.aborted === false,
      );
      assertInvariant(holders.length === 1, 'locks', `${holder}, and so does another application`);
      await this.#clock.sleep(this.random.real(5, 60));
    }
    this.#held = null;
    this.sim.count(lock.signal.aborted ? 'lock: lost' : 'lock: released');
    await lock.release();
    return true;
  }

  /** Pauses the process, or cuts it off from some or all members. */
  #stall(): void {
    const { cluster, scheduler } = this.sim;
    if (this.random.chance(0.5)) this.pause();
    else this.#unreachable = cluster.hosts.filter(() => this.random.chance(0.7));
    scheduler.after(this.random.logUniform(20, 8_000), `${this.name} continues`, () => {
      scheduler.resume(this);
      this.#unreachable = [];
    });
  }

  /** Connects to each new process of a member, whose real services answer the calls. */
  async #keepConnected(host: Host, link: MemoryLink): Promise<never> {
    let connected: Member | null = null;
    for (let silentMs = 0; ; await this.#clock.sleep(POLL_MS)) {
      silentMs =
        this.#unreachable.includes(host) || host.status === 'paused' ? silentMs + POLL_MS : 0;
      if (connected !== host.serving || silentMs >= KEEPALIVE_MS) link.disconnect();
      if (link.connection || silentMs > 0 || !host.serving) continue;
      connected = host.serving;
      const { clock, random } = Member.inspect(connected).environment;
      link.connectTo(connected, { clock, random }, this.#across(host, clock));
    }
  }

  /** The clock of one end of the link to `host`. It delays frames, and holds them during a cut. */
  #across(host: Host, clock: Clock): Clock {
    const deliver = async (task: () => void) => {
      await clock.sleep(this.random.exponential(DELAY_MS));
      while (this.#unreachable.includes(host)) await clock.sleep(POLL_MS);
      task();
    };
    return {
      now: () => clock.now(),
      sleep: (ms) => clock.sleep(ms),
      defer: (task) => void this.sim.spawn(deliver(task)),
    };
  }
}
