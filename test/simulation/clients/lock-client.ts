import { clientServices } from '../../../src/api/services.js';
import type { Channel } from '../../../src/client/channel.js';
import { ClusterClient } from '../../../src/client/cluster-client.js';
import { ClientError } from '../../../src/client/errors.js';
import { createCoordinator } from '../../../src/coordination/coordinator.js';
import { CoordinationError } from '../../../src/coordination/errors.js';
import type { Coordinator, Lock } from '../../../src/coordination/index.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { Member } from '../../../src/member/member.js';
import { SimClock } from '../../../src/testing/simulation/clock.js';
import type { SeededRandom } from '../../../src/testing/simulation/random.js';
import { Machine } from '../../../src/testing/simulation/scheduler.js';
import { memoryChannel } from '../../memory-channel.js';
import type { Host } from '../cluster.js';
import type { Simulation } from '../simulation.js';
import { assertInvariant } from '../violation.js';
import { SimChannel } from './sim-channel.js';

/** Applications compete for a lock. After the faults each must get it once more. */
export async function runLockClients(
  sim: Simulation,
  randoms: readonly SeededRandom[],
): Promise<void> {
  const all: Application[] = [];
  for (const random of randoms) all.push(new Application(sim, random, all));
  await Promise.all(all.map((application) => application.run()));
}

/**
 * An application on a machine of its own. It takes a lock with the real client and the real recipe,
 * and trusts its signal.
 */
class Application extends Machine {
  readonly #clock: SimClock;
  readonly #coordinator: Coordinator;
  #unreachable: readonly Machine[] = [];
  #held: Lock | null = null;
  #lastToken = 0;

  constructor(
    private readonly sim: Simulation,
    private readonly random: SeededRandom,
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
    const connection = {
      scheduler,
      random,
      from: this,
      isCut: (to: Machine) => this.#unreachable.includes(to),
      servicesOn,
    };
    const client = new ClusterClient(
      cluster.hosts.map((host) => new SimChannel(connection, host)),
      { clock, random },
    );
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
      () => `${holder}, after a greater one`,
    );
    this.#lastToken = lock.token;
    this.#held = lock;
    const untilMs = this.#clock.now() + this.random.logUniform(10, 5_000);
    while (!lock.signal.aborted && this.#clock.now() < untilMs) {
      // A paused application does not act. It is checked when it resumes.
      const holders = this.all.filter(
        (other) => other.status === 'up' && other.#held?.signal.aborted === false,
      );
      assertInvariant(
        holders.length === 1,
        'locks',
        () => `${holder}, and so does another application`,
      );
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
    if (this.random.chance(0.5)) cluster.pause(this);
    else this.#unreachable = cluster.hosts.filter(() => this.random.chance(0.7));
    scheduler.after(this.random.logUniform(20, 8_000), `${this.name} continues`, () => {
      cluster.resume(this);
      this.#unreachable = [];
    });
  }
}

const channels = new WeakMap<Member, Channel>();

/** The real gRPC services of the member on a machine, created with the first call. */
function servicesOn(machine: Machine): Channel | null {
  const member = (machine as Host).serving;
  if (member === null) return null;
  if (!channels.has(member)) {
    const { clock, random } = Member.inspect(member).environment;
    const { maxRequestBytes } = member.options;
    const { tables } = clientServices(member, silentLogger, { maxRequestBytes, clock, random });
    channels.set(member, memoryChannel(tables, clock, maxRequestBytes).channel);
  }
  return channels.get(member) ?? null;
}
