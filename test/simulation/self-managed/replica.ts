import type { Restorer } from '../../../src/backup/restore/offers.js';
import type { Policy } from '../../../src/bootstrap/decision.js';
import {
  JoiningMember,
  type NewIdentity,
  recordSeenCluster,
  SEEN_CLUSTER_FILE,
} from '../../../src/bootstrap/joining-member.js';
import {
  admitReplica,
  checkOnlyVoter,
  describeMember,
  runRediscovery,
  unconfirmedPeers,
} from '../../../src/bootstrap/rediscovery.js';
import { type MemberStart, ReplicaLife } from '../../../src/bootstrap/replica-life.js';
import { runSecondClusterCheck } from '../../../src/bootstrap/second-cluster.js';
import { StaticMember } from '../../../src/bootstrap/static-member.js';
import { type Discovery, isEstablished, listOf } from '../../../src/bootstrap/survey.js';
import { awaitReplacement, isSupersededError } from '../../../src/bootstrap/unusable-data.js';
import { identifyCluster, type InitialMember } from '../../../src/config/initial-cluster.js';
import { raisedRevision } from '../../../src/kv/raise-revision.js';
import type { Clock } from '../../../src/lib/clock.js';
import type { Logger } from '../../../src/lib/logger.js';
import { MemberError } from '../../../src/member/errors.js';
import { Member } from '../../../src/member/member.js';
import { isDamage, openMemberDisk } from '../../../src/member/member-disk.js';
import { repairIfDue, type RepairTrigger } from '../../../src/member/membership/repair.js';
import { defaultMemberOptions, type MemberOptions } from '../../../src/member/options.js';
import type { PeerAddress } from '../../../src/raft/ports.js';
import type { Disk } from '../../../src/storage/disk.js';
import { assertNoData, readMemberMarker } from '../../../src/storage/member-store.js';
import { CHECKPOINT_FILE } from '../../../src/storage/raft-store.js';
import { SimClock } from '../../../src/testing/simulation/clock.js';
import type { SeededRandom } from '../../../src/testing/simulation/random.js';
import { Machine } from '../../../src/testing/simulation/scheduler.js';
import { type CrashMode, Volume } from '../../../src/testing/simulation/volume.js';
import { type JoinHandler, NO_CLUSTER_YET } from '../../../src/transport/join.js';
import { raftOf } from '../raft-of.js';
import { assertInvariant, InvariantViolation } from '../violation.js';
import { type Backup, drawBackups, SimRestorer } from './backups.js';
import { Condition, HangingDisk } from './conditions.js';
import { MemberProcess } from './member-process.js';
import type { World } from './world.js';

/** The wall clock at the start of the simulation. */
const EPOCH_MS = 1.8e12;
/** When systemd starts a static member again that has failed. */
const RESTART_MS = 1_000;

/**
 * A process with `--join` and its disk. It connects the rules in src/bootstrap to the simulation,
 * as src/server connects them to the machine. In a static cluster it has `--initial-cluster`.
 */
export class Replica extends Machine {
  /** Empty before its first start. */
  url = '';
  /** Addresses that its discovery does not show. */
  readonly hiddenUrls = new Set<string>();
  /** It is being deleted, and nothing starts it again. */
  isDoomed = false;
  /** Nothing starts it until the world is healed. */
  isHeldDown = false;
  /** Empty: it has none. */
  readonly zone: string;
  readonly diskHang: Condition;
  /** In its `--restore-from`. */
  readonly backups: readonly Backup[];
  /** The ids of the clusters with entries that it has waited for, since it has its disk. */
  readonly seenClusters = new Set<bigint>();
  /** The member that its data directory belongs to. */
  process: MemberProcess | null = null;
  /** Null while its peer port is closed. */
  handler: JoinHandler | null = null;
  /** Its `--initial-cluster-state`, in a static cluster. */
  clusterState: 'new' | 'existing' = 'new';
  /** Its `--initial-cluster`. Null: all replicas. */
  #listed: readonly InitialMember[] | null = null;
  readonly #random: SeededRandom;
  readonly #logger: Logger;
  #volume: Volume;
  /** Stops the running process as SIGTERM does. */
  #terminate: (() => Promise<void>) | null = null;

  constructor(
    private readonly world: World,
    index: number,
    name: string,
  ) {
    super(index, name);
    this.#random = world.random.fork(name);
    this.#logger = world.loggerOf(name);
    this.#volume = new Volume(this.#random);
    this.zone = this.#random.pick(world.profile.zones);
    this.diskHang = new Condition(world.scheduler);
    this.backups = world.profile.hasBackups ? drawBackups(this.#random) : [];
  }

  /** The small files on its disk. */
  get files(): ReadonlyMap<string, Buffer> {
    return this.#volume.files;
  }

  /** Its member, if that has the data of the cluster and has not ended. */
  get serving(): Member | null {
    const member = this.process?.member;
    return !member || member.isStopped || raftOf(member).isAwaitingFirstSnapshot ? null : member;
  }

  /** As `/readyz`. */
  get isReady(): boolean {
    const { serving } = this;
    return serving !== null && serving.isPublished && !serving.isAwaitingVote;
  }

  bootAfter(delayMs: number): void {
    this.world.scheduler.after(delayMs, 'boot', () => this.launch());
  }

  /** Starts a process, unless one runs. */
  launch(): void {
    if (this.status !== 'down' || this.isDoomed || this.isHeldDown) return;
    const { scheduler, addresses, profile } = this.world;
    this.start();
    addresses.assign(this);
    scheduler.note(`${this.name} starts at ${this.url}`);
    const starting = new AbortController();
    const onFailure = (error: Error): void => {
      if (error === starting.signal.reason) return;
      if (profile.isStatic && this.#isObsolete(error)) {
        this.crash();
        return this.bootAfter(RESTART_MS);
      }
      scheduler.fail(new InvariantViolation('unexpected stop', `${this.name}: ${error.stack}`));
    };
    const life = ReplicaLife.start(
      {
        logger: this.#logger,
        start: (start) => this.#startMember(start),
        setAside: profile.isStatic ? null : (isKept) => this.#setAside(isKept),
        onRejoined: () => undefined,
        onFailure,
      },
      starting.signal,
    ).catch(onFailure);
    this.#terminate = async () => {
      starting.abort();
      await (await life)?.stop();
    };
  }

  /** Starts it with an empty data directory, and the options that `member add` has printed. */
  startAsAdded(listed: readonly InitialMember[]): void {
    if (this.isHeldDown) this.loseData();
    [this.clusterState, this.#listed, this.isHeldDown] = ['existing', listed, false];
    this.launch();
  }

  /** Asks the process to stop. Resolves when it has ended, for whatever reason. */
  async terminate(): Promise<void> {
    const { world, boot } = this;
    world.scheduler.afterOn(this, boot, 0, 'SIGTERM', () => {
      if (this.process) this.process.isStopping = true;
      void world.spawn(Promise.resolve(this.#terminate?.()).then(() => this.crash('kill')));
    });
    while (this.runs(boot)) await world.sleep(20);
  }

  /** Ends the process at once, if there is one. */
  override crash(mode: CrashMode = 'kill'): void {
    if (this.status === 'down') return;
    const { scheduler, addresses, profile } = this.world;
    scheduler.note(`${this.name} ends (${mode})`);
    super.crash();
    scheduler.dropBacklog(this);
    this.#endMember(mode);
    this.#volume.crash(mode);
    if (profile.discovery.needsProcess) addresses.unlist(this);
    if (profile.isTemporary && (this.process?.hasLeft || !profile.keepsFiles)) this.loseData();
  }

  /** No member may run. */
  loseData(): void {
    this.#volume = new Volume(this.#random);
    this.process = null;
    this.seenClusters.clear();
  }

  /** No member may run. */
  damageLog(): void {
    if (this.process === null || !this.files.has(CHECKPOINT_FILE)) return;
    this.#volume.files.delete(CHECKPOINT_FILE);
    this.process.isDamaged = true;
  }

  /** Allows it to bootstrap a cluster again. */
  forgetCluster(): void {
    this.#volume.files.delete(SEEN_CLUSTER_FILE);
    this.seenClusters.clear();
  }

  pause(): void {
    for (const machine of [this, this.process]) {
      if (machine?.status === 'up') machine.status = 'paused';
    }
    this.process?.condition.set(true);
  }

  resume(): void {
    for (const machine of [this, this.process]) {
      if (machine?.status !== 'paused') continue;
      machine.status = 'up';
      this.world.scheduler.resume(machine);
    }
    this.process?.condition.set(this.process.status !== 'up');
  }

  /** Whether a disaster or a repair explains why a static member has failed. */
  #isObsolete(error: Error): boolean {
    const { process } = this;
    if (process === null) return this.clusterState === 'existing' && error instanceof MemberError;
    if (process.isDamaged) return isDamage(error);
    const isReplaced = error instanceof MemberError && error.code === 'MEMBER_REPLACED';
    return isReplaced && process.cluster.child !== null;
  }

  async #setAside(isKept: boolean): Promise<void> {
    const seen = this.files.get(SEEN_CLUSTER_FILE);
    const clusterId = this.process?.cluster.id ?? 0n;
    this.#volume = new Volume(this.#random);
    this.process = null;
    const writeFile = async (name: string, content: Buffer) => {
      this.#volume.files.set(name, content);
    };
    if (seen) await writeFile(SEEN_CLUSTER_FILE, seen);
    if (isKept) await recordSeenCluster({ writeFile }, clusterId);
  }

  async #startMember({ onFailure, signal, repair, formerPeerUrls, refusal }: MemberStart) {
    const { scheduler, profile, network, addresses, options } = this.world;
    if (refusal) throw await this.#replace(refusal, signal);
    await this.#repairIfDue(repair);
    const identity = await this.#identity(formerPeerUrls, signal);
    const process = this.#processOf(identity);
    process.start();
    const clock = this.#clockOf(process);
    let checks: StaticMember | undefined;
    const discoveryParts = {
      peerURLs: [this.url],
      leavesOnStop: profile.keepsFiles === true,
      discovery: addresses.discovery(process, this),
    };
    const member = await Member.start(this.#optionsOf(identity), {
      clock,
      random: this.#random.fork(`start ${process.boot} of ${process.name}`),
      disk: new HangingDisk(this.diskHang, scheduler, process, this.#volume, profile.disk),
      transport: network.transport(process),
      peerClient: network.peerClient(process),
      logger: this.world.loggerOf(process.name),
      onPeers: (peers) => (process.listed = peers),
      onFailure,
      beforeBootstrap: async () => checks?.awaitInitialMembers(),
      beforeStart: async (starting) => {
        const describe = (url: string) => addresses.describe(process, url);
        if (profile.isStatic) checks = new StaticMember(starting, describe, clock);
        else process.found = unconfirmedPeers(starting, [this.url]);
        options.mutate?.(starting);
        this.world.clusters.observe(process, starting);
        network.identify(process.id, process, starting.incarnations);
        if (profile.keepsFiles) await checkOnlyVoter({ ...discoveryParts, member: starting });
      },
    }).catch(async (error: unknown) => {
      this.#endMember('kill');
      const isUnusable = (process.isDamaged && isDamage(error)) || isSupersededError(error);
      throw isUnusable && !profile.isStatic ? await this.#replace(error, signal) : error;
    });
    process.member = member;
    network.attach(process.id, process, member.peerHandler);
    this.handler = this.#handlerOf(process, member);
    if (!profile.isStatic) {
      const parts = {
        ...discoveryParts,
        member,
        voters: profile.voters,
        clock,
        logger: this.#logger,
        onFound: (peers: readonly PeerAddress[]) => (process.found = peers),
      };
      void this.world.spawn(runRediscovery(parts));
      if (options.hasRepairs) void this.world.spawn(runSecondClusterCheck(parts));
    }
    const stop = async (): Promise<void> => {
      await member.handOver();
      this.handler = null;
      network.attach(process.id, process, null);
      await member.stop();
      process.hasLeft = member.hasLeft;
      this.#endMember('kill');
    };
    let stopping: Promise<void> | undefined;
    return { member, stop: () => (stopping ??= stop()) };
  }

  async #repairIfDue(trigger: RepairTrigger | null): Promise<void> {
    const { process, world } = this;
    if (process === null || process.isDamaged) return;
    const { scheduler, profile } = world;
    const disk = new HangingDisk(this.diskHang, scheduler, this, this.#volume, profile.disk);
    if (trigger !== null) {
      const identity = { memberId: process.id, clusterId: process.cluster.id, initialMembers: [] };
      const data = await openMemberDisk(identity, disk);
      const { revision, appliedIndex } = data.keySpace.kv;
      const entries = data.loaded.entries.filter(({ index }) => index > appliedIndex);
      process.beforeRepair = { revision, entries };
      await data.close();
      world.count('repair: begun');
    }
    await repairIfDue(trigger, {
      disk,
      logger: this.#logger,
      newId: BigInt(1 + this.#random.below(2 ** 48 - 1)),
      wallClock: () => EPOCH_MS + scheduler.nowMs,
      describeCluster: () => Promise.reject(new Error('only the flag asks')),
    });
  }

  /** Checks that its damaged files are given up only when others have all committed entries. */
  async #replace(damage: Error, signal: AbortSignal | undefined): Promise<Error> {
    const { id: memberId, cluster } = this.process as MemberProcess;
    const { highestCommit } = cluster.invariants;
    this.#logger.error({ err: damage }, 'the data of this member are damaged');
    const error = await awaitReplacement(damage, {
      memberId,
      name: this.name,
      voters: this.world.profile.voters,
      clock: this.#clockOf(this),
      discovery: this.#discovery(),
      onWait: () => undefined,
      signal,
    });
    const isCopy = ({ isDamaged, disk }: MemberProcess) =>
      !isDamaged && disk.lastIndex >= highestCommit;
    const isSafe = cluster.child !== null || cluster.remaining.some(isCopy);
    assertInvariant(isSafe, 'durability', () => `${this.name} gives up the last copy`);
    return error;
  }

  /** From the data directory, or from the other replicas. */
  async #identity(formerPeerUrls: readonly string[], signal?: AbortSignal): Promise<NewIdentity> {
    const { scheduler, profile, addresses, options } = this.world;
    const disk = new HangingDisk(this.diskHang, scheduler, this, this.#volume, profile.disk);
    const marker = await readMemberMarker(disk);
    if (marker?.created) {
      const { memberId, clusterId } = marker;
      return { memberId, clusterId, initialMembers: [], joinedMembers: [] };
    }
    await assertNoData(disk);
    this.process = null;
    const { mutateJoiningMember = (parts) => parts } = options;
    const clock = this.#clockOf(this);
    const discovery = this.#discovery();
    const answered = new Set<bigint>();
    const describe: Discovery['describe'] = async (url) => {
      const answer = await discovery.describe(url);
      if (answer.cluster && isEstablished(answer.cluster)) answered.add(answer.cluster.clusterId);
      return answer;
    };
    const joining = new JoiningMember(
      mutateJoiningMember({
        peerURLs: [this.url],
        zone: this.zone,
        policy: this.#policy(),
        formerPeerUrls,
        disk,
        restorer: profile.hasBackups ? this.#restorer(disk, clock) : null,
        onWait: async () => {
          for (const id of answered) this.seenClusters.add(id);
          answered.clear();
        },
        clock,
        firstRevision: () => this.#raisedRevision(),
        random: this.#random,
        logger: this.#logger,
        discovery: { ...discovery, describe },
        admit: (url, args) => addresses.admit(this, url, args),
      }),
    );
    this.handler = {
      describe: () => joining.describe(),
      admit: () => Promise.reject(new Error('it is no member yet')),
    };
    return joining.run(signal).finally(() => (this.handler = null));
  }

  #policy(): Policy {
    const { profile, replicas } = this.world;
    if (!profile.isStatic) {
      return { kind: 'selfManaged', voters: profile.voters, allowsBootstrap: true };
    }
    const listed = this.#listed ?? replicas.map(({ name, url }) => ({ name, peerURLs: [url] }));
    const cluster = identifyCluster(listed, 'token');
    const memberId = cluster.members.find(({ name }) => name === this.name)?.id ?? 0n;
    return { ...cluster, kind: 'static', state: this.clusterState, memberId };
  }

  #discovery(): Discovery {
    const { profile, replicas, addresses } = this.world;
    const discovery = addresses.discovery(this, this);
    const urls =
      this.#listed?.flatMap(({ peerURLs }) => peerURLs) ?? replicas.map(({ url }) => url);
    const others = urls.filter((url) => url !== this.url);
    return profile.isStatic ? listOf(others, (url) => discovery.describe(url)) : discovery;
  }

  #restorer(disk: Disk, clock: Clock): Restorer {
    return new SimRestorer(this.backups, {
      disk,
      read: () => clock.sleep(this.#random.logUniform(1, 1_000)),
      onRestore: ({ members, ...ids }, { revision }) => {
        const firstRevision = this.#raisedRevision();
        const identity = { ...ids, initialMembers: members, joinedMembers: [], firstRevision };
        this.#processOf(identity).cluster.backupRevision = revision;
        this.world.count('restore: begun');
        return firstRevision;
      },
    });
  }

  #raisedRevision(): number {
    return raisedRevision(0, EPOCH_MS + this.world.scheduler.nowMs, this.#logger);
  }

  #processOf(identity: NewIdentity): MemberProcess {
    if (this.process === null) {
      const cluster = this.world.clusters.enter(this, identity);
      this.process = new MemberProcess(this.world, this, identity.memberId, cluster);
      cluster.processes.set(identity.memberId, this.process);
      this.#volume.observer = this.process.disk;
    }
    return this.process;
  }

  #optionsOf(identity: NewIdentity): MemberOptions {
    const { profile, misconfigured, votersOption } = this.world;
    const { isTemporary, isStatic, raft } = profile;
    const voters = misconfigured?.replica === this ? misconfigured.voters : votersOption;
    return {
      ...defaultMemberOptions,
      ...identity,
      name: this.name,
      zone: this.zone,
      clientURLs: [],
      raft,
      ...(!isStatic && { selfManagement: { voters, leavesOnStop: isTemporary } }),
    };
  }

  #handlerOf(process: MemberProcess, member: Member): JoinHandler {
    return {
      describe: () => {
        const isSilent = this.world.profile.isStatic && member.members().length === 0;
        if (isSilent) throw new Error(NO_CLUSTER_YET);
        return describeMember(member, [this.url]);
      },
      admit: (args) =>
        admitReplica(member, args, (url) => this.world.addresses.describe(process, url)),
    };
  }

  /** After a power failure, nothing refuses the connections of its peers. */
  #endMember(mode: CrashMode): void {
    const { scheduler, network } = this.world;
    const { process } = this;
    this.handler = null;
    if (process === null || process.status === 'down') return;
    process.crash();
    process.member = null;
    process.listed = process.found = [];
    scheduler.dropBacklog(process);
    if (mode === 'kill') network.attach(process.id, process, null);
  }

  #clockOf(machine: Machine): SimClock {
    const random = this.#random;
    const fault = { offsetMs: random.real(0, 1e6), rate: random.real(0.98, 1.02), jitterMs: 0.5 };
    return new SimClock(this.world.scheduler, machine, random, fault);
  }
}
