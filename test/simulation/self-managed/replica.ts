import { identifyCluster, type InitialMember } from '../../../src/config/initial-cluster.js';
import { raisedRevision } from '../../../src/kv/timeline.js';
import { formatId } from '../../../src/lib/ids.js';
import type { Resources } from '../../../src/lib/resources.js';
import type { NewIdentity, Policy } from '../../../src/lifecycle/decision.js';
import { Lifecycle } from '../../../src/lifecycle/lifecycle.js';
import type {
  LifecyclePorts,
  MemberHost,
  Network,
  Site,
  WaitingPeer,
} from '../../../src/lifecycle/ports.js';
import { type DataFolders, SEEN_CLUSTER_FILE } from '../../../src/lifecycle/set-aside.js';
import { isEstablished, NO_ANSWER } from '../../../src/lifecycle/survey.js';
import { MemberError } from '../../../src/member/errors.js';
import type { Member } from '../../../src/member/member.js';
import { openMemberDisk } from '../../../src/member/member-disk.js';
import { defaultMemberOptions, type MemberOptions } from '../../../src/member/options.js';
import { ProtocolText } from '../../../src/rpc/status.js';
import type { Disk } from '../../../src/storage/disk.js';
import { isDamage, OtherMemberError } from '../../../src/storage/errors.js';
import { SET_ASIDE } from '../../../src/storage/files.js';
import { readMemberMarker } from '../../../src/storage/member-store.js';
import { CHECKPOINT_FILE } from '../../../src/storage/raft-records.js';
import { SimClock } from '../../../src/testing/simulation/clock.js';
import type { JoinHandler } from '../../../src/transport/join.js';
import { FaultyVolume, type VolumeImage } from '../faulty-volume.js';
import { ifServing } from '../inspect.js';
import { assertIntact } from '../invariants.js';
import { type CrashMode, PausableMachine } from '../machine.js';
import { assertInvariant, InvariantViolation } from '../violation.js';
import { type Backup, drawBackups, SimRestorer } from './backups.js';
import { MemberProcess } from './clusters.js';
import { Condition, HangingDisk } from './conditions.js';
import { Connections } from './connections.js';
import type { World } from './world.js';

/** The wall clock at the start of the simulation. */
const EPOCH_MS = 1.8e12;
/** The delay before a supervisor restarts a failed process. */
const RESTART_MS = 1_000;

/**
 * A machine with its disk. It gives src/lifecycle its ports, as src/server does on a real machine.
 * Its process has `--join`, or `--initial-cluster` in a static cluster.
 */
export class Replica extends PausableMachine {
  /** Discovery shows only replicas of the same environment. */
  environment = 'production';
  /** Empty before its first start. */
  url = '';
  /** Addresses that its discovery does not show. */
  readonly hiddenUrls = new Set<string>();
  /** It is being deleted, and nothing starts it again. */
  isDoomed = false;
  /** Nothing starts it until the world is healed. */
  isHeldDown = false;
  /** The zone of the replica, or empty if it has none. */
  zone: string;
  readonly diskHang: Condition;
  /** The backups in its `--restore-from`. */
  readonly backups: readonly Backup[];
  /** The ids of the clusters with entries that it has waited for, since it has its disk. */
  readonly seenClusters = new Set<bigint>();
  /** The ids of such clusters that have answered its process since it last began to wait. */
  readonly #answered = new Set<bigint>();
  /** The option `--lost-cluster`. */
  readonly #lostClusters: string[] = [];
  /** The member that its data directory belongs to. */
  process: MemberProcess | null = null;
  /** Null while its peer port is closed. */
  handler: JoinHandler | null = null;
  /** Receives the introductions of callers while it has no member. */
  onCalled: WaitingPeer['onCalled'] | null = null;
  /** Its `--initial-cluster-state`, in a static cluster. */
  clusterState: 'new' | 'existing' = 'new';
  /** Its `--initial-cluster`. Null: all replicas. */
  #listed: readonly InitialMember[] | null = null;
  readonly #random;
  readonly #logger;
  /** Its data directory, and the data that were set aside, by the name of their folder. */
  volume: FaultyVolume;
  readonly folders = new Map<string, FaultyVolume>();
  /** What was committed in its cluster when it last opened its data directory. */
  #committedAtStart = 0;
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
    this.volume = new FaultyVolume(this.#random);
    this.zone = this.#random.pick(world.profile.zones);
    this.diskHang = new Condition(world.scheduler);
    this.backups = world.profile.hasBackups ? drawBackups(this.#random) : [];
  }

  /** Its member, if that has the data of the cluster and has not ended. */
  get serving(): Member | null {
    return ifServing(this.process?.member);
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
    const { scheduler, addresses, options } = this.world;
    this.start();
    addresses.assign(this);
    scheduler.note(`${this.name} starts at ${this.url}`);
    const starting = new AbortController();
    const onFailure = (error: Error): void => {
      if (error === starting.signal.reason) return;
      if (this.#isRefusedWithoutDisk(error)) {
        // The refusal is permanent, so the operator has to replace the member.
        this.process!.isDamaged = true;
      } else if (!this.#isObsolete(error) && !this.world.isExpected(this, error)) {
        const text = `${this.name}: ${error.stack}`;
        return scheduler.fail(new InvariantViolation('unexpected stop', text));
      }
      this.crash();
      this.bootAfter(RESTART_MS);
    };
    const ports = this.#ports(onFailure);
    const mutated = options.mutatePorts?.(ports, this) ?? ports;
    const life = Lifecycle.start(mutated, starting.signal).catch(onFailure);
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

  /** Its `--initial-cluster` stays as it is now, even if more replicas are created. */
  keepInitialCluster(): void {
    this.#listed = this.#initialCluster;
  }

  /** As `raftkv repair`, after its checks. */
  repair(): void {
    this.process!.isRepairDue = true;
    this.serving!.repair.restart();
  }

  /** Gives the machine another address while its process runs, as DHCP does. */
  changeAddress(): void {
    this.world.addresses.assign(this, 1);
    this.process?.connections?.reset(this.world.profile.raft.electionTimeoutMs);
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
    this.handler = this.onCalled = null;
    this.#endMember(mode);
    this.volume.crash();
    if (profile.discovery.needsProcess) addresses.unlist(this);
    if (profile.isTemporary && (this.process?.hasLeft || !profile.keepsFiles)) this.loseData();
  }

  /** No member may run. */
  loseData(): void {
    this.volume = new FaultyVolume(this.#random);
    this.folders.clear();
    this.process = null;
    this.seenClusters.clear();
  }

  /** Replaces the whole disk. No member may run. */
  loadImage(image: VolumeImage): void {
    this.loseData();
    this.volume.restore(image);
  }

  /** No member may run. */
  damageLog(): void {
    if (this.process === null || !this.volume.files.has(CHECKPOINT_FILE)) return;
    this.volume.files.delete(CHECKPOINT_FILE);
    this.process.isDamaged = true;
  }

  /** Allows it to bootstrap a cluster again. */
  forgetCluster(): void {
    const lost = this.world.clusters.established.map(({ id }) => formatId(id));
    this.#lostClusters.splice(0, Infinity, ...lost);
    this.volume.files.delete(SEEN_CLUSTER_FILE);
    this.seenClusters.clear();
    this.#answered.clear();
  }

  override pause(): void {
    super.pause();
    this.process?.pause();
    this.process?.condition.set(true);
  }

  resume(): void {
    for (const machine of [this, this.process]) if (machine) this.world.scheduler.resume(machine);
    this.process?.condition.set(this.process.status !== 'up');
  }

  /** Whether a static member has failed because its id was used with a disk that is gone. */
  #isRefusedWithoutDisk(error: Error): boolean {
    const { profile, checksConsensus } = this.world;
    if (!profile.isStatic || !checksConsensus || !this.process?.reusesId) return false;
    return error instanceof MemberError && error.code === 'MEMBER_DATA_LOST';
  }

  /** Whether a disaster or a repair explains why a static member has failed. */
  #isObsolete(error: Error): boolean {
    const { process } = this;
    const { profile, checksConsensus } = this.world;
    if (!profile.isStatic || !checksConsensus) return false;
    if (process === null) return this.clusterState === 'existing' && error instanceof MemberError;
    // A member without data cannot tell the repaired cluster from an unrelated one.
    const isOutdated = process.reusesId && process.cluster.child !== null;
    if (isOutdated && error instanceof OtherMemberError) return true;
    // The operator can remove a member that has lost its disk while that member is starting.
    if (process.reusesId && error instanceof MemberError && error.code === 'MEMBER_REMOVED') {
      const { voters, learners } = process.cluster.configuration;
      return ![...voters, ...learners].includes(process.id);
    }
    if (process.isDamaged) return isDamage(error) && !this.volume.files.has(CHECKPOINT_FILE);
    const isReplaced = error instanceof MemberError && error.code === 'MEMBER_REPLACED';
    return isReplaced && process.cluster.child !== null;
  }

  #ports(onFailure: (error: Error) => void): LifecyclePorts<Member> {
    const { name, zone } = this;
    this.#answered.clear();
    let advertised = '';
    return {
      settings: {
        name,
        zone,
        lostCluster: this.#lostClusters,
        forceNewCluster: false,
        initialCorruptCheck: false,
        hasWalDir: false,
        listenMs: 2 * this.world.profile.raft.electionTimeoutMs,
      },
      policy: () => this.#policy(),
      clock: this.#clockOf(this),
      wallClock: () => EPOCH_MS + this.world.scheduler.nowMs,
      random: this.#random,
      logger: this.#logger,
      network: this.#network(() => advertised),
      waiting: {
        report: async () => {
          if (this.process === null) for (const id of this.#answered) this.seenClusters.add(id);
          this.#answered.clear();
        },
        openPeerPort: async ({ describe, onCalled }) => {
          this.onCalled = onCalled;
          this.handler = { describe, admit: () => Promise.reject(new Error('it is no member')) };
        },
        closePeerPort: async () => void (this.handler = this.onCalled = null),
        closeProbes: async () => undefined,
      },
      folders: this.#folders(),
      firstRevision: () => this.#raisedRevision(),
      open: (resources) => this.#open((advertised = this.url), resources),
      onRestarted: () => undefined,
      onFailure,
    };
  }

  #network(advertised: () => string): Network {
    const { addresses, profile } = this.world;
    const listed = async () =>
      this.#initialCluster.flatMap(({ peerURLs }) => peerURLs).filter((url) => url !== this.url);
    const describe = async (url: string, timeoutMs?: number) => {
      const answer = await addresses.describe(this, url, timeoutMs);
      const { cluster } = answer;
      if (!this.process && cluster && isEstablished(cluster)) {
        this.#answered.add(cluster.clusterId);
      }
      return answer;
    };
    const discover = profile.isStatic ? listed : () => addresses.discover(this);
    return {
      discovery: () => ({ discover, describe }),
      describePeer: (url) => describe(url),
      admit: (url, args) => addresses.admit(this, url, args),
      hasNewAddress: async ({ answers, withOwnId }) =>
        answers.length + withOwnId.length > 0 && advertised() !== this.url,
    };
  }

  #folders(): DataFolders {
    const replace = async (): Promise<void> => {
      const seen = this.volume.files.get(SEEN_CLUSTER_FILE);
      this.volume = new FaultyVolume(this.#random);
      this.process = null;
      if (seen) this.volume.files.set(SEEN_CLUSTER_FILE, seen);
    };
    return {
      readMarker: (folder) => {
        const files = (folder === 'current' ? this.volume : this.folders.get(SET_ASIDE))?.files;
        return readMemberMarker({ path: '', readFile: async (name) => files?.get(name) ?? null });
      },
      writeFile: async (name, content) => void this.volume.files.set(name, content),
      exists: async (name) => this.volume.files.has(name),
      moveAside: () => {
        this.#checkOtherCopy();
        this.folders.set(SET_ASIDE, this.volume);
        return replace();
      },
      discard: replace,
      archive: async (suffix) => {
        if (!this.folders.has(SET_ASIDE)) return;
        this.folders.set(`${SET_ASIDE}-${suffix}`, this.folders.get(SET_ASIDE)!);
        this.folders.delete(SET_ASIDE);
      },
    };
  }

  /** Damaged files are given up only when others have all committed entries. */
  #checkOtherCopy(): void {
    if (!this.process?.isDamaged) return;
    const { child, remaining } = this.process.cluster;
    const isCopy = ({ isDamaged, disk }: MemberProcess) =>
      !isDamaged && disk.lastIndex >= this.#committedAtStart;
    const isSafe = child !== null || remaining.some(isCopy);
    assertInvariant(isSafe, 'durability', `${this.name} gives up the last copy`);
  }

  async #open(url: string, resources: Resources): Promise<Site<Member>> {
    const { scheduler, profile } = this.world;
    const disk = new HangingDisk(this.diskHang, scheduler, this, this.volume, profile.disk);
    if (!(await readMemberMarker(disk))?.created) this.process = null;
    const { process } = this;
    this.#committedAtStart = process?.cluster.invariants.highestCommit ?? 0;
    if (process?.isRepairDue && !process.isDamaged) {
      const identity = { memberId: process.id, clusterId: process.cluster.id, initialMembers: [] };
      const data = await openMemberDisk(identity, disk);
      const { revision, appliedIndex } = data.keySpace.kv;
      const entries = data.loaded.entries.filter(({ index }) => index > appliedIndex);
      process.beforeRepair = { revision, entries };
      process.isRepairDue = false;
      await data.close();
      this.world.count('repair: begun');
    }
    return {
      disk,
      peerURLs: [url],
      restorer: () => (profile.hasBackups ? this.#restorer(disk) : null),
      prepare: async (identity) => this.#host(identity, resources),
    };
  }

  #host(identity: NewIdentity, resources: Resources): MemberHost<Member> {
    const { world } = this;
    const { scheduler, profile, network } = world;
    const process = this.#processOf(identity);
    process.start();
    const connections = new Connections(world, process);
    process.connections = connections;
    network.attach(connections.endpoint, process, null);
    resources.add(() => {
      process.hasLeft = process.member?.selfManagement.hasLeft ?? false;
      this.#endMember('kill');
    });
    return {
      options: this.#optionsOf(identity),
      ports: {
        clock: this.#clockOf(process),
        random: this.#random.fork(`start ${this.boot} ${process.boot} of ${process.name}`),
        disk: new HangingDisk(this.diskHang, scheduler, process, this.volume, profile.disk),
        transport: connections.transport,
        peerClient: connections.transport,
        logger: world.loggerOf(process.name),
      },
      attach: async (member, handshake) => {
        connections.handshake = handshake;
        world.guard(() => assertIntact(member));
        world.options.mutate?.(member);
        if (world.checksConsensus) world.clusters.observe(process, member);
      },
      setPeers: (peers) => connections.setPeers(peers),
      serve: async (member, answers) => {
        process.member = member;
        network.attach(connections.endpoint, process, member.peerHandler);
        this.handler = profile.isStatic ? asStaticMember(member, answers) : answers;
        resources.add(() => {
          this.handler = null;
          network.attach(connections.endpoint, process, null);
          connections.reset(0);
        });
        return member;
      },
    };
  }

  get #initialCluster(): readonly InitialMember[] {
    const own = this.world.replicas.filter(({ environment }) => environment === this.environment);
    return this.#listed ?? own.map(({ name, url }) => ({ name, peerURLs: [url] }));
  }

  #policy(): Policy {
    const { isStatic, voters, keepsFiles } = this.world.profile;
    if (!isStatic) {
      return { kind: 'selfManaged', voters, allowsBootstrap: true, leavesOnStop: keepsFiles };
    }
    const cluster = identifyCluster(this.#initialCluster, 'token');
    const memberId = cluster.members.find(({ name }) => name === this.name)?.id ?? 0n;
    return { kind: 'static', state: this.clusterState, bootstrap: { ...cluster, memberId } };
  }

  #restorer(disk: Disk) {
    const clock = this.#clockOf(this);
    return new SimRestorer(
      this.backups,
      disk,
      () => clock.sleep(this.#random.logUniform(1, 1_000)),
      ({ members, ...ids }, { revision }) => {
        const firstRevision = this.#raisedRevision();
        const identity = { ...ids, initialMembers: members, joinedMembers: [], firstRevision };
        this.#processOf(identity).cluster.backupRevision = revision;
        this.world.count('restore: begun');
        return firstRevision;
      },
    );
  }

  #raisedRevision(): number {
    return raisedRevision(0, EPOCH_MS + this.world.scheduler.nowMs, this.#logger);
  }

  #processOf(identity: NewIdentity): MemberProcess {
    if (this.process === null) {
      const cluster = this.world.clusters.enter(this, identity);
      this.process = new MemberProcess(this.world, this, identity.memberId, cluster);
      const former = cluster.processes.get(identity.memberId);
      if (former) this.process.reusesId = former.reusesId || former.disk.publishedIncarnation > 0;
      cluster.processes.set(identity.memberId, this.process);
      if (this.world.checksConsensus) this.volume.observer = this.process.disk;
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

  /** After a power failure, its peers notice the end of their connections later. */
  #endMember(mode: CrashMode): void {
    const { network, profile } = this.world;
    const { process } = this;
    if (!process?.connections) return;
    network.attach(process.connections.endpoint, process, null);
    process.connections.reset(mode === 'kill' ? 0 : profile.raft.electionTimeoutMs);
    process.crash();
    process.member = process.connections = null;
  }

  #clockOf(machine: PausableMachine): SimClock {
    const random = this.#random;
    const fault = { offsetMs: random.real(0, 1e6), rate: random.real(0.98, 1.02), jitterMs: 0.5 };
    return new SimClock(this.world.scheduler, machine, random, fault);
  }
}

/** A static member describes only its cluster, and only when it has data. */
function asStaticMember(member: Member, answers: JoinHandler): JoinHandler {
  const describe = () => {
    if (member.members().length === 0) throw new Error(ProtocolText.noClusterYet);
    const { id, peerURLs, cluster } = answers.describe();
    return { ...NO_ANSWER, id, peerURLs, cluster };
  };
  return { describe, admit: () => Promise.reject(new Error('it has no service Join')) };
}
