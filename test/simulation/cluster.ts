import assert from 'node:assert/strict';
import { crc32 } from 'node:zlib';
import { FIRST_COMMAND_VERSION } from '../../src/kv/commands.js';
import { encodeMemberKey } from '../../src/kv/members.js';
import { RaftkvError } from '../../src/lib/errors.js';
import { decideStatic } from '../../src/lifecycle/static-rules.js';
import { NO_ANSWER } from '../../src/lifecycle/survey.js';
import { Member, type MemberPorts } from '../../src/member/member.js';
import { defaultMemberOptions, type MemberOptions } from '../../src/member/options.js';
import type { Configuration, LogEntry, LogIndex, MemberId } from '../../src/raft/messages.js';
import { Member as StoredMember } from '../../src/rpc/generated/raftkv.store.js';
import { unseal } from '../../src/storage/checksums.js';
import { tableKey } from '../../src/storage/kv-store.js';
import { SimClock } from '../../src/testing/simulation/clock.js';
import { contentHash } from '../unit/kv/content-hash.js';
import { CheckedDisk } from './checked-disk.js';
import { DurableLog } from './durable-log.js';
import { isDiskFailure } from './faulty-disk.js';
import { FaultyLinks } from './faulty-links.js';
import { FaultyVolume } from './faulty-volume.js';
import { beforeApply, findLeader, ifServing, raftOf } from './inspect.js';
import { assertIntact, Invariants } from './invariants.js';
import { type CrashMode, PausableMachine } from './machine.js';
import { ObservedNetwork } from './observed-network.js';
import type { Simulation } from './simulation.js';
import { assertInvariant, InvariantViolation } from './violation.js';

const CLUSTER_ID = 0xc0ff_ee00_0000_0001n;
/** Above 2^53, to find code that treats ids as numbers. */
const FIRST_ID = 0x8e9e_05c5_2164_6900n;
const MAX_HOSTS = 16;
/** The reserve of disks that may run full. */
const LEAST_FREE_BYTES = 10_000;
/** Longest time between the failure of a member and the end of its process. */
const MAX_EXIT_MS = 20;
/** Longest time until a supervisor restarts a process. */
export const MAX_SUPERVISOR_MS = 3_000;
/** The states of the members are compared at multiples of this index. */
const COMPARE_EVERY = 32;
/** The reasons with which a member on a damaged disk may stop. */
const DAMAGE_CODES = new Set([
  'STORAGE_DAMAGE',
  'MEMBER_DATA_DAMAGED',
  'MEMBER_DATA_LOST',
  'MEMBER_DATA_COPIED',
]);

/** The machine of one member. */
export class Host extends PausableMachine {
  readonly id: MemberId;
  readonly disk = new DurableLog(() => this.volume.files);
  /** Null while the machine is down, or its process reads the disk. */
  member: Member | null = null;
  /** Nothing starts the machine. */
  isHeldDown = false;
  /** Its disk has lost or changed data, so its member may stop, if it gives a reason. */
  isDamaged = false;
  /** Its member will never serve again: it has lost its data, or was removed. */
  isRetired = false;
  /** The option of its next starts. */
  selfManagement: MemberOptions['selfManagement'];
  /** The automatic changes that its members have logged, as `MESSAGE NAME: REASON`. */
  readonly changes: string[] = [];

  constructor(
    index: number,
    number: number,
    public volume: FaultyVolume,
  ) {
    super(index, `m${number}`);
    this.id = FIRST_ID + BigInt(number);
    volume.observer = this.disk;
  }

  get serving(): Member | null {
    return this.isRetired ? null : ifServing(this.member);
  }
}

/** The machines of a simulated cluster: disks, network, and the members that run on them. */
export class SimulatedCluster {
  /** The machines of the members. */
  hosts: Host[];
  readonly links: FaultyLinks;
  readonly invariants: Invariants;
  readonly #network: ObservedNetwork;
  readonly #initialMembers: Configuration;
  /** Positions in the network that no machine has. */
  readonly #freeIndexes = Array.from({ length: MAX_HOSTS }, (_, index) => index);
  readonly #hashes = new Map<LogIndex, number>();
  #created = 0;

  constructor(private readonly sim: Simulation) {
    const { scheduler, random, profile } = sim;
    this.links = new FaultyLinks(MAX_HOSTS, random.fork('network'), profile.network);
    this.invariants = new Invariants((violation) => scheduler.fail(violation));
    this.#network = new ObservedNetwork({
      scheduler,
      links: this.links,
      silenceMs: profile.silenceMs,
      observer: {
        onRequest: (from, ...request) => this.invariants.onRequest(from as Host, ...request),
        onReply: (from, ...reply) => this.invariants.onReply(from as Host, ...reply),
      },
    });
    this.hosts = Array.from({ length: profile.members }, () => this.createHost() as Host);
    this.#initialMembers = { voters: this.hosts.map(({ id }) => id), learners: [] };
    scheduler.afterEvent = (host) => {
      if (!(host instanceof Host) || host.member === null) return;
      // No member knows the incarnations of a removed member. Real members reject its connections,
      // but this network delivers its messages.
      if (!host.isRetired || this.isConfigured(host)) {
        this.invariants.check(host, raftOf(host.member));
      }
    };
  }

  /** The latest committed configuration. */
  get configuration(): Configuration {
    return this.invariants.committedChanges.at(-1)?.configuration ?? this.#initialMembers;
  }

  isConfigured({ id }: Host): boolean {
    return this.configuration.voters.includes(id) || this.configuration.learners.includes(id);
  }

  /** The machines whose member is started and not paused. */
  get running(): Host[] {
    return this.hosts.filter(({ status, member }) => status === 'up' && member);
  }

  get leader(): Host | null {
    return findLeader(this.hosts) ?? null;
  }

  /** A machine with an empty disk, for a member that may be added. Null if there are too many. */
  createHost(): Host | null {
    const index = this.#freeIndexes.shift();
    if (index === undefined) return null;
    const number = ++this.#created;
    const host = new Host(index, number, new FaultyVolume(this.sim.random.fork(`disk ${number}`)));
    this.#network.attach(host.id, host, null);
    return host;
  }

  /** Switches off the machine of a member that was removed, or never added. */
  release(host: Host): void {
    this.crash(host, 'kill');
    host.isRetired = true;
    this.hosts = this.hosts.filter((other) => other !== host);
    this.#freeIndexes.push(host.index);
  }

  /**
   * The member starts with an empty disk, and has to stop because others know it. Its messages are
   * checked against the lost disk.
   */
  loseDisk(host: Host): void {
    this.sim.count('lost disk');
    this.crash(host, 'power');
    host.volume = new FaultyVolume(host.volume.random);
    if (this.#initialMembers.voters.every((voter) => voter === host.id)) this.#listen(host);
    else this.boot(host);
    host.isDamaged = host.isRetired = true;
  }

  /**
   * The member that began the cluster alone has no peer to ask, so the calls of the others must
   * keep it from starting. self-managed/run-founder.ts covers calls that are lost or late.
   */
  #listen({ id, name }: Host): void {
    const callers = this.running.flatMap(({ serving }) => {
      const details = { toId: id, peerURLs: [], version: '', isForEntries: false };
      return serving ? { ...serving.identity.credentialsFor(id), ...details } : [];
    });
    if (callers.length === 0) return;
    this.sim.count('lost disk of the only initial member');
    const state = { own: NO_ANSWER, recent: [], hasSeenOffer: false, seenCluster: null, callers };
    const nobody = { answers: [], discovered: [], withOwnId: [], gaps: [] };
    const members = [{ id, name, peerURLs: [] }];
    const bootstrap = { members, memberId: id, clusterId: CLUSTER_ID };
    assert.throws(() => decideStatic(state, nobody, { kind: 'static', state: 'new', bootstrap }), {
      code: 'MEMBER_DATA_LOST',
    });
  }

  /**
   * Whether the disks of all other members know a later incarnation of `host`. If so, any member
   * that it reaches refuses it when it has older data or none.
   */
  knowIncarnationAfter(number: number, host: Host): boolean {
    const key = tableKey('member', encodeMemberKey(host.id));
    return this.hosts.every((other) => {
      if (other === host || other.isRetired) return true;
      const sealed = other.volume.databases
        .get(other.disk.kvDatabase)
        ?.synced.get(key.toString('latin1'));
      const value = sealed && unseal(sealed, crc32(key));
      const record = value && StoredMember.decode(value);
      return (record?.incarnation?.number ?? 0) > number;
    });
  }

  /** Starts a process if the machine is down and may run. It answers once it has read its disk. */
  boot(host: Host, tuning: MemberOptions['tuning'] = {}): void {
    if (host.status !== 'down' || host.isHeldDown || host.isRetired) return;
    host.start();
    const ports = this.#portsOf(host);
    Member.start(this.#optionsOf(host, tuning), ports).then((member) => {
      host.member = member;
      this.#network.attach(host.id, host, member.peerHandler);
      this.sim.scheduler.note(`${host.name} has started`);
    }, ports.onFailure);
  }

  bootAfter(delayMs: number, host: Host): void {
    this.sim.scheduler.after(delayMs, 'boot', () => this.boot(host));
  }

  /** Ends the process, if there is one. */
  crash(host: Host, mode: CrashMode): void {
    if (host.status === 'down') return;
    this.sim.scheduler.note(`${host.name} crashes (${mode})`);
    host.crash();
    host.member = null;
    host.volume.crash();
    this.#network.attach(host.id, host, null);
  }

  /** Members with the same applied index must have the same content. */
  compareState({ name, member, isDamaged }: Host): void {
    if (member === null) return;
    const { kv } = Member.inspect(member).applier;
    let hash: number;
    try {
      hash = contentHash(kv);
    } catch (error) {
      if (isDamaged) return; // reading all data may be the first to detect it
      throw error;
    }
    const expected = this.#hashes.get(kv.appliedIndex) ?? hash;
    assertInvariant(
      hash === expected,
      'equal states',
      `${name} has other data at index ${kv.appliedIndex}`,
    );
    this.#hashes.set(kv.appliedIndex, hash);
  }

  #optionsOf(host: Host, tuning: MemberOptions['tuning']): MemberOptions {
    const { id, name, boot, selfManagement } = host;
    const { profile } = this.sim;
    const isInitialMember = this.#initialMembers.voters.includes(id);
    return {
      ...defaultMemberOptions,
      memberId: id,
      clusterId: CLUSTER_ID,
      name,
      clientURLs: [`http://${name}:2379`],
      initialMembers: isInitialMember ? recordsOf(this.#initialMembers) : [],
      joinedMembers: recordsOf(this.configuration),
      ...(isInitialMember && { firstRevision: profile.firstRevision }),
      reserveBytes: LEAST_FREE_BYTES,
      strictReconfigCheck: profile.membership?.isStrict ?? true,
      maxLearners: 2,
      ...(selfManagement && { selfManagement }),
      raft: profile.raft,
      tuning: {
        ...profile.tuning,
        ...(profile.isUpgraded &&
          isInitialMember &&
          boot === 1 && { commandVersion: FIRST_COMMAND_VERSION }),
        ...tuning,
      },
    };
  }

  #portsOf(host: Host): MemberPorts {
    const { scheduler, profile } = this.sim;
    const { boot } = host;
    const transport = this.#network.transport(host);
    const random = this.sim.random.fork(`boot ${boot} of ${host.name}`);
    const rate = 1 + profile.clockDrift * random.pick([-1, 1, random.real(-1, 1)]);
    const clockFault = { offsetMs: random.real(0, 1e6), rate, jitterMs: profile.clockJitterMs };
    return {
      clock: new SimClock(scheduler, host, random.fork('clock'), clockFault),
      random: random.fork('member'),
      disk: new CheckedDisk(scheduler, host, host.volume, profile.disk),
      transport,
      peerClient: transport,
      logger: this.sim.loggerOf(host.name, (message, fields) => {
        const { memberName, reason } = fields as { memberName?: string; reason?: string };
        if (memberName !== undefined) host.changes.push(`${message} ${memberName}: ${reason}`);
      }),
      onFailure: (error) => {
        if (host.runs(boot)) this.#onFailure(host, error);
      },
      // Before the start, because a member applies its committed entries as soon as it starts.
      beforeStart: async (member) => {
        if (!host.isDamaged) this.sim.guard(() => assertIntact(member));
        this.sim.options.mutate?.(member);
        beforeApply(member, (...call) =>
          this.sim.guard(() => this.#onApply(host, member, ...call)),
        );
        this.#network.identify(host.id, host, member.identity);
      },
    };
  }

  #onApply(host: Host, member: Member, lastApplied: LogIndex, entries: readonly LogEntry[]): void {
    if (lastApplied % COMPARE_EVERY === 0 && !host.isDamaged) this.compareState(host);
    this.invariants.onApply(host, raftOf(member), lastApplied, entries);
    this.sim.oracle.apply(entries);
    // The cluster forgets the incarnations of a removed member. From then on src/transport refuses
    // it, which this network does not.
    for (const lost of this.hosts) {
      if (lost.isDamaged && !this.isConfigured(lost)) this.crash(lost, 'kill');
    }
  }

  /**
   * A member may stop by itself when its disk fails: then a supervisor restarts it. It stops
   * permanently if it was removed or its log is damaged.
   */
  #onFailure(host: Host, error: Error): void {
    const { scheduler } = this.sim;
    scheduler.note(`${host.name} fails: ${String(error)}`);
    const code = error instanceof RaftkvError ? error.code : 'failed write';
    if (!isDiskFailure(error) && code !== 'MEMBER_DISK_FULL') {
      const isExpected =
        code === 'MEMBER_REMOVED'
          ? !this.isConfigured(host)
          : host.isDamaged && DAMAGE_CODES.has(code);
      if (!isExpected) {
        scheduler.fail(new InvariantViolation('unexpected stop', `${host.name}: ${error.stack}`));
      }
      host.isRetired ||= code !== 'MEMBER_DATA_DAMAGED'; // the next start replaces the key space
    }
    this.sim.count(`stop: ${code}`);
    const random = this.sim.random.fork(`end ${host.boot} of ${host.name}`);
    scheduler.afterOn(host, host.boot, random.real(0, MAX_EXIT_MS), 'exit', () => {
      this.crash(host, 'kill');
      this.bootAfter(random.logUniform(10, MAX_SUPERVISOR_MS), host);
    });
  }
}

function recordsOf({ voters, learners }: Configuration) {
  return [...voters, ...learners].map((id) => ({
    id,
    name: '',
    peerURLs: [`http://m${id - FIRST_ID}:2380`],
    clientURLs: [],
    isLearner: learners.includes(id),
  }));
}
