import { silentLogger } from '../lib/logger.js';
import { Member } from '../member/member.js';
import type { MemberOptions } from '../member/options.js';
import { MemoryLink } from './memory-link.js';
import { SimClock, SimulationClock } from './simulation/clock.js';
import { type DiskSpeed, SimDisk } from './simulation/disk.js';
import type { Network } from './simulation/network.js';
import type { SeededRandom } from './simulation/random.js';
import type { Machine, Scheduler } from './simulation/scheduler.js';
import { Volume } from './simulation/volume.js';

/** Typical latencies of an SSD. */
const DISK: DiskSpeed = { writeMs: 0.1, syncMs: 1 };
/** The mean time by which a timer fires late, in milliseconds. */
const JITTER_MS = 0.5;

export interface TestMemberParts {
  readonly machine: Machine;
  readonly options: MemberOptions;
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly random: SeededRandom;
}

/** One machine of a test cluster, including its disk. While the machine is up, it runs a member. */
export class TestMember {
  readonly name: string;
  readonly #parts: TestMemberParts;
  readonly #volume: Volume;
  /** The link through which clients reach the member. It is connected while `member` runs. */
  readonly link: MemoryLink;
  /** Null while the machine is down or the member is starting. */
  member: Member | null = null;

  constructor(parts: TestMemberParts) {
    const { machine, network, options, random } = parts;
    this.#parts = parts;
    this.name = machine.name;
    this.link = new MemoryLink(new SimulationClock(parts.scheduler));
    this.#volume = new Volume(random.fork('disk'));
    network.attach(options.memberId, machine, null);
  }

  get id(): bigint {
    return this.#parts.options.memberId;
  }

  get isUp(): boolean {
    return this.#parts.machine.status === 'up';
  }

  /**
   * Starts a member on the machine. The member is ready once it has read its data from the disk.
   */
  boot(): void {
    const { machine, options, scheduler, network, random } = this.#parts;
    machine.start();
    const { boot } = machine;
    const own = random.fork(`boot ${boot}`);
    // The simulated disks of a test cluster never fail, so a failure of the member is a bug in
    // raftkv.
    const fail = (error: unknown): void => {
      if (machine.runs(boot)) {
        scheduler.fail(new Error(`member ${this.name} has stopped`, { cause: error }));
      }
    };
    const ports = {
      clock: new SimClock(scheduler, machine, own.fork('clock'), {
        offsetMs: own.real(0, 1e6),
        rate: 1,
        jitterMs: JITTER_MS,
      }),
      random: own.fork('member'),
      disk: new SimDisk(scheduler, machine, this.#volume, DISK),
      transport: network.transport(machine),
      logger: silentLogger,
      onFailure: fail,
    };
    Member.start(options, ports).then((member) => {
      if (!machine.runs(boot)) return;
      this.link.connectTo(member, {
        clock: ports.clock,
        random: own.fork('services'),
        unixSeconds: () => Math.floor(scheduler.nowMs / 1000),
      });
      this.member = member;
      network.attach(options.memberId, machine, member.peerHandler);
    }, fail);
  }

  /** Stops the process at once. The disk keeps all synced writes, and perhaps some others. */
  crash(): void {
    const { machine, network, options } = this.#parts;
    machine.crash();
    network.attach(options.memberId, machine, null);
    this.#volume.crash();
    this.member = null;
    this.link.disconnect();
  }
}
