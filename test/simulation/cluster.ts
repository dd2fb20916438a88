import { decodeMemberRecord, encodeMemberKey, type MemberRecord } from '../../src/kv/members.js';
import { Member, type MemberPorts } from '../../src/member/member.js';
import { type MemberOptions, defaultMemberOptions } from '../../src/member/options.js';
import { RaftkvError } from '../../src/lib/errors.js';
import { InvariantError } from '../../src/raft/errors.js';
import type { MemberId } from '../../src/raft/messages.js';
import { KV_DATABASE, tableKey, unsealValue } from '../../src/storage/keyspace.js';
import { SimClock } from '../../src/testing/simulation/clock.js';
import { SimDisk, isDiskFailure } from '../../src/testing/simulation/disk.js';
import { DurableLog } from './invariants/durable-log.js';
import { FaultCounts } from '../../src/testing/simulation/fault-counts.js';
import { ApplyCheck } from './invariants/apply-check.js';
import { ClusterView } from './invariants/cluster-view.js';
import { DurabilityCheck } from './invariants/durability-check.js';
import { InvariantViolation, assertInvariant } from './invariants/violation.js';
import { MemberCheck } from './invariants/member-check.js';
import { Links, Network } from '../../src/testing/simulation/network.js';
import type { LogOracle } from './log-oracle.js';
import type { Machine, Scheduler } from '../../src/testing/simulation/scheduler.js';
import { MemberError } from '../../src/member/errors.js';
import { MachinePool } from './machine-pool.js';
import { SPARE_MACHINES, type Profile } from './profile.js';
import type { SeededRandom } from '../../src/testing/simulation/random.js';
import { loggerTo } from '../lib/recording-logger.js';
import { type CrashMode, Volume } from '../../src/testing/simulation/volume.js';

/** The limit below which a member refuses puts, for disks that may run full. */
const LEAST_FREE_BYTES = 10_000;
const CLUSTER_ID = 0xc0ff_ee00_0000_0001n;
/** Longest time between the failure of a member and the end of its process. */
const MAX_EXIT_MS = 20;
/** Longest time until a supervisor restarts a process. */
export const MAX_SUPERVISOR_MS = 3_000;

interface Process {
  readonly member: Member;
  readonly watched: MemberCheck;
}

/** Starts a member. Mutations replace it. */
export type StartMember = (options: MemberOptions, ports: MemberPorts) => Promise<Member>;

export interface ClusterOptions {
  readonly scheduler: Scheduler;
  readonly random: SeededRandom;
  readonly profile: Profile;
  readonly oracle: LogOracle;
  readonly startMember?: StartMember | undefined;
}

/** The machines of a simulated cluster: disks, network, and the members that run on them. */
export class Cluster {
  readonly machinePool: MachinePool;
  readonly links: Links;
  readonly counts = new FaultCounts();
  readonly view: ClusterView;
  readonly #options: ClusterOptions;
  readonly #network: Network;
  readonly #volumes = new Map<Machine, Volume>();
  readonly #processes = new Map<Machine, Process>();
  readonly #records: readonly MemberRecord[];
  /** Machines whose disk has lost or changed data. */
  readonly #damaged = new Set<Machine>();
  readonly #applyCheck: ApplyCheck;

  constructor(options: ClusterOptions) {
    const { scheduler, random, profile, oracle } = options;
    this.#options = options;
    this.view = new ClusterView(oracle.probes);
    const spare = profile.membership ? SPARE_MACHINES : 0;
    this.machinePool = new MachinePool(profile.members + spare);
    for (const machine of this.machinePool.pool.slice(0, profile.members)) {
      this.machinePool.reserve(machine);
      this.machinePool.begin(machine);
    }
    this.#records = this.machines.map((machine) => ({
      id: this.idOf(machine),
      name: '',
      peerURLs: [`http://${machine.name}:2380`],
      clientURLs: [],
      isLearner: false,
    }));
    this.links = new Links(this.machinePool.pool.length, random.fork('network'), profile.network);
    for (const machine of this.machines) this.#giveDisk(machine, `disk of ${machine.name}`);
    this.view.configurations.commit(
      { voters: this.machines.map((machine) => this.idOf(machine)), learners: [] },
      'all',
    );
    this.#applyCheck = new ApplyCheck(this.view, oracle);
    this.#network = new Network({
      scheduler,
      links: this.links,
      counts: this.counts,
      rpcTimeoutMs: profile.raft.electionTimeoutMs,
      observer: new DurabilityCheck(
        this.view,
        (machine) => this.idOf(machine),
        (failure) => scheduler.fail(failure),
      ),
    });
    scheduler.afterEvent = (machine) => {
      if (machine) this.#processes.get(machine)?.watched.check();
    };
    for (const machine of this.machines) this.#network.attach(this.idOf(machine), machine, null);
  }

  /** The machines that have a member. */
  get machines(): readonly Machine[] {
    return this.machinePool.machines;
  }

  idOf(machine: Machine): MemberId {
    return this.machinePool.idOf(machine);
  }

  #giveDisk(machine: Machine, name: string): void {
    const volume = new Volume(this.#options.random.fork(name));
    const log = new DurableLog();
    volume.observer = log;
    this.view.setDisk(this.idOf(machine), log);
    this.#volumes.set(machine, volume);
  }

  /** Reserves a free machine with an empty disk for a member that may be added. The member starts once it is. */
  reserve(machine: Machine): MemberId {
    const id = this.machinePool.reserve(machine);
    this.#giveDisk(machine, `disk of ${id}`);
    this.#network.attach(id, machine, null);
    return id;
  }

  /** Frees the machine of a member that was removed, or never added. */
  release(machine: Machine): void {
    if (machine.status !== 'down') this.crash(machine, 'kill');
    this.machinePool.release(machine);
  }

  /**
   * Replaces the disk with an empty one. The member still starts, under its old id, and has to stop because other
   * members know it. Until then its messages are checked against the lost disk.
   */
  loseDisk(machine: Machine, random: SeededRandom): void {
    if (machine.status !== 'down') this.crash(machine, 'power');
    this.counts.add('disk lost');
    this.machinePool.retire(machine);
    const id = this.idOf(machine);
    this.#volumes.set(machine, new Volume(this.#options.random.fork(`second disk of ${id}`)));
    this.#options.scheduler.after(random.real(1, MAX_SUPERVISOR_MS), 'start without data', () => {
      if (this.machinePool.isRetired(machine) && this.idOf(machine) === id && machine.status === 'down')
        this.#startProcess(machine);
    });
  }

  /**
   * Whether the disks of all other members know a later start of the member on `machine` than this one. Whichever member it then reaches
   * with older data, or none, refuses it.
   */
  knowStartAfter(number: number, machine: Machine): boolean {
    const key = tableKey('member', encodeMemberKey(this.idOf(machine)));
    return this.machines.every((other) => {
      if (other === machine || this.machinePool.isRetired(other)) return true;
      const sealed = this.volumeOf(other).databases.get(KV_DATABASE)?.synced.get(key.toString('latin1'));
      const value = sealed && unsealValue(key, sealed);
      const record = value && decodeMemberRecord(encodeMemberKey(this.idOf(machine)), value);
      return typeof record === 'object' && (record?.start?.number ?? 0) > number;
    });
  }

  /** The disk has lost or changed data, so its member may stop, if it gives a reason. */
  onDamaged(machine: Machine): void {
    this.#damaged.add(machine);
  }

  /** The started member on `machine`; null otherwise. A paused member is returned too. */
  memberOn(machine: Machine): Member | null {
    if (machine.status === 'down' || this.machinePool.isRetired(machine)) return null;
    const member = this.#processes.get(machine)?.member ?? null;
    // A joining member cannot answer before it knows the members of the cluster.
    return member?.node.raft.isAwaitingFirstSnapshot ? null : member;
  }

  /** Whether a process runs there, or none may run there again. */
  isUp(machine: Machine): boolean {
    return this.#processes.has(machine) || this.machinePool.isRetired(machine);
  }

  /** The machines whose member is started and not paused. */
  get running(): Machine[] {
    return this.machines.filter((machine) => machine.status === 'up' && this.#processes.has(machine));
  }

  /** The machine of the leader, as the members themselves believe; of several, the one with the highest term. */
  get leader(): Machine | null {
    let leader: Machine | null = null;
    let term = 0;
    for (const [machine, { member }] of this.#processes) {
      const { raft } = member.node;
      if (raft.role !== 'leader' || raft.stopped) continue;
      if (leader) this.view.probes.reach('two members lead at the same time');
      if (raft.currentTerm > term) [leader, term] = [machine, raft.currentTerm];
    }
    return leader;
  }

  volumeOf(machine: Machine): Volume {
    return this.#volumes.get(machine) as Volume;
  }

  /** Starts a process on a machine that is down. It answers once it has read its disk. */
  boot(machine: Machine): void {
    if (this.machinePool.mayStart(machine)) this.#startProcess(machine);
  }

  #startProcess(machine: Machine): void {
    const { scheduler, random, profile } = this.#options;
    machine.start();
    const boot = machine.boot;
    const own = random.fork(`boot ${boot} of ${machine.name}`);
    const drawnDrift = 2 * own.unit() - 1;
    const { slowClocks } = profile;
    const drift = profile.clockDrift * (slowClocks === null ? drawnDrift : machine.index < slowClocks ? -1 : 1);
    const clock = new SimClock(scheduler, machine, own.fork('clock'), {
      offsetMs: own.real(0, 1e6),
      rate: 1 + drift,
      jitterMs: profile.clockJitterMs,
    });
    const ports: MemberPorts = {
      clock,
      random: own.fork('member'),
      disk: new SimDisk(scheduler, machine, this.volumeOf(machine), profile.disk, this.counts),
      transport: this.#network.transport(machine),
      peerClient: this.#network.peerClient(machine),
      logger: loggerTo(({ level, fields, message }) => {
        this.view.probes.onLog(message);
        if (scheduler.tracing) scheduler.note(`${machine.name} ${level}: ${message} ${textOf(fields)}`);
      }),
      onFailure: (error) => this.#onFailure(machine, boot, error),
      // Before the start, because a member applies its committed entries as soon as it starts.
      beforeStart: async (member) => {
        this.#applyCheck.attach(member, nameOf(machine), (failure) => scheduler.fail(failure));
        this.#network.identify(member.memberId, machine, member.starts);
      },
    };
    const isFounder = this.#records.some(({ id }) => id === this.idOf(machine));
    const options: MemberOptions = {
      ...defaultMemberOptions,
      memberId: this.idOf(machine),
      clusterId: CLUSTER_ID,
      name: machine.name,
      clientURLs: [`http://${machine.name}:2379`],
      initialMembers: isFounder ? this.#records : [],
      ...(profile.diskFaults.size > 0 && { leastFreeBytes: LEAST_FREE_BYTES }),
      ...(profile.membership && {
        joinedMembers: this.#memberRecords(),
        strictReconfigCheck: profile.membership.isStrict,
        maxLearners: profile.membership.maxLearners,
      }),
      raft: profile.raft,
      tuning: { ...profile.tuning, ...(profile.isUpgraded && { commandVersion: isFounder && boot === 1 ? 1 : 2 }) },
    };
    const start = this.#options.startMember ?? ((...given) => Member.start(...given));
    start(options, ports).then(
      (member) => {
        if (machine.runs(boot)) this.#onStarted(machine, member);
      },
      (error: unknown) => this.#onFailure(machine, boot, error),
    );
  }

  /** The members as a joining member receives them. */
  #memberRecords(): MemberRecord[] {
    const { voters, learners } = this.view.configurations.latest;
    const recordOf = (id: MemberId): MemberRecord =>
      this.#records.find((record) => record.id === id) ?? {
        id,
        name: '',
        peerURLs: [],
        clientURLs: [],
        isLearner: false,
      };
    return [...voters.map(recordOf), ...learners.map((id) => ({ ...recordOf(id), isLearner: true }))];
  }

  #onStarted(machine: Machine, member: Member): void {
    const { scheduler } = this.#options;
    const who = nameOf(machine);
    const watched = new MemberCheck(member.node.raft, this.view, who);
    this.#processes.set(machine, { member, watched });
    this.#network.attach(this.idOf(machine), machine, member.peerHandler);
    if (scheduler.tracing) scheduler.note(`${who} has started`);
  }

  /** Ends the process. The disk keeps what `mode` leaves. */
  crash(machine: Machine, mode: CrashMode): void {
    const { scheduler } = this.#options;
    if (scheduler.tracing) scheduler.note(`${machine.name} crashes (${mode})`);
    const running = this.#processes.get(machine);
    if (running) this.view.probes.onCrash(running.member);
    machine.crash();
    scheduler.dropBacklog(machine);
    this.#processes.delete(machine);
    this.#network.attach(this.idOf(machine), machine, null);
    this.volumeOf(machine).crash(mode);
    this.counts.add(mode === 'power' ? 'power cut' : 'process killed');
  }

  pause(machine: Machine): void {
    if (machine.status !== 'up') return;
    machine.status = 'paused';
    this.counts.add('pause');
  }

  resume(machine: Machine): void {
    if (machine.status !== 'paused') return;
    machine.status = 'up';
    this.#options.scheduler.resume(machine);
  }

  /**
   * Members with the same applied index must have the same content and the same compacted history. @throws
   * InvariantViolation (equal states)
   */
  compareStates(): void {
    const bytesAt = new Map<number, number>();
    for (const [machine, { member }] of this.#processes) {
      this.#applyCheck.compare(member, machine.name);
      this.view.probes.onEnd(member);
      const { appliedIndex, bytes, compaction } = member.state.kv;
      const expected = bytesAt.get(appliedIndex) ?? bytes;
      if (compaction.hasWork) continue;
      bytesAt.set(appliedIndex, expected);
      assertInvariant(
        bytes === expected,
        'equal states',
        () => `${machine.name} keeps ${bytes} bytes of history, others ${expected}`,
      );
    }
  }

  #isRemoved(machine: Machine): boolean {
    return this.view.configurations.removed.has(this.idOf(machine));
  }

  /** A member stops by itself only when its disk has failed or when it was removed. A supervisor restarts it later. */
  #onFailure(machine: Machine, boot: number, error: unknown): void {
    if (!machine.runs(boot)) return;
    const { scheduler, random } = this.#options;
    if (scheduler.tracing) scheduler.note(`${machine.name} fails: ${String(error)}`);
    const code = error instanceof MemberError ? error.code : null;
    const isByDisk = isDiskFailure(error) || code === 'MEMBER_DISK_FULL';
    const isTurnedAway = code === 'MEMBER_DATA_LOST' && this.machinePool.isRetired(machine);
    if (isTurnedAway) this.counts.add('member without its data turned away');
    if (isTurnedAway || (code === 'MEMBER_REMOVED' && this.#isRemoved(machine))) {
      this.machinePool.retire(machine);
      scheduler.after(0, 'exit', () => {
        if (machine.runs(boot)) this.crash(machine, 'kill');
      });
      return;
    }
    const isExplained = error instanceof RaftkvError && !(error instanceof InvariantError);
    if (!isByDisk && isExplained && this.#damaged.has(machine)) {
      this.counts.add('member given up, its disk is damaged');
      this.machinePool.retire(machine);
      scheduler.after(0, 'exit', () => {
        if (machine.runs(boot)) this.crash(machine, 'kill');
      });
      return;
    }
    if (!isByDisk) {
      const reason = error instanceof Error ? error.message : String(error);
      const failure = new InvariantViolation('unexpected stop', `${machine.name} stopped: ${reason}`);
      failure.cause = error;
      scheduler.fail(failure);
      return;
    }
    this.counts.add('member stopped by its disk');
    const own = random.fork(`death ${boot} of ${machine.name}`);
    const [dyingMs, downMs] = [own.real(0, MAX_EXIT_MS), own.logUniform(10, MAX_SUPERVISOR_MS)];
    scheduler.after(dyingMs, 'exit', () => {
      if (machine.runs(boot)) this.crash(machine, 'kill');
    });
    scheduler.after(dyingMs + downMs, 'restart', () => {
      if (machine.status === 'down') this.boot(machine);
    });
  }
}

/** Name of the process, such as m3#2. */
function nameOf({ name, boot }: Machine): string {
  return `${name}#${boot}`;
}

/** Log fields as JSON. */
function textOf(fields: object): string {
  return JSON.stringify(fields, (_key, value: unknown) => {
    if (typeof value === 'bigint') return value.toString(16);
    return value instanceof Error ? `${value.name}: ${value.message}` : value;
  });
}
