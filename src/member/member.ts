import type { Admission } from '../admission/admission.js';
import type { TurnScheduler } from '../admission/turn-scheduler.js';
import type { Backup } from '../backup/format/writer.js';
import { AlarmType } from '../kv/alarms.js';
import { CommandKind } from '../kv/commands.js';
import { restoreTimeMs, timelineChain } from '../kv/timeline.js';
import { isReadOnlyTxn } from '../kv/txn.js';
import type { RaftkvError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import { hasQuorum } from '../raft/node.js';
import type { RaftStatus } from '../raft/status.js';
import { type MemberApi, type MemberRecord, promised, type RequestContext } from './api.js';
import type { MemberAuth } from './auth.js';
import type { SelfManagement } from './autopilot/self-management.js';
import { type KvReader, localContext } from './context.js';
import type { Environment } from './environment.js';
import { MemberError, stoppedError } from './errors.js';
import type { KnownMembers } from './identity/known-members.js';
import type { MemberIdentity } from './identity/member-identity.js';
import type { Leases } from './leases/leases.js';
import type { CorruptionChecker } from './maintenance/corruption-check.js';
import type { Maintenance } from './maintenance/maintenance.js';
import { requireUploadFits } from './maintenance/restore-check.js';
import { type MemberDisk, openMemberDisk } from './member-disk.js';
import { type Membership, REMOVED_TEXT } from './membership/membership.js';
import type { MemberOptions } from './options.js';
import type { Repair } from './repair.js';
import { measureStages } from './requests/stages.js';
import type { StatusReporter } from './status/cluster-status.js';
import { type MemberParts, wire } from './wiring.js';

export interface MemberPorts extends Environment {
  /**
   * Called while the keys are being loaded, with the amount of memory that they use so far. It
   * throws to stop the loading before the heap is full.
   */
  readonly requireMemory?: (bytes: number) => void;
  /**
   * Called after the data was loaded, before the member participates in the cluster. If it
   * rejects, the member does not start.
   */
  readonly beforeStart?: (member: Member) => Promise<void>;
}

/**
 * One member of a cluster: consensus, state machine and disk. The daemon, embedded nodes and the
 * simulator all use this class.
 *
 * It starts and stops the parts that wiring.ts creates, and exposes the parts that code in other
 * folders uses. Invariant: no matter why the member stops, consensus stops first, and then all
 * pending requests fail. The disk is closed last, when the long-running tasks have ended.
 */
export class Member implements MemberApi {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly electionTimeoutMs: number;
  readonly scheduler: TurnScheduler;
  readonly admission: Admission;
  readonly consensus: RaftStatus;
  /**
   * Returns the state machine. Call `kv()` again after each `await`, because a snapshot may have
   * replaced the state machine.
   */
  readonly kv: () => KvReader;
  readonly members: () => readonly MemberRecord[];

  readonly auth: MemberAuth;
  readonly leases: Leases;
  readonly maintenance: Maintenance;
  readonly membership: Membership;
  readonly selfManagement: SelfManagement;
  readonly identity: MemberIdentity;
  readonly knownMembers: KnownMembers;
  readonly corruption: CorruptionChecker;
  readonly repair: Repair;
  readonly reporter: StatusReporter;
  /** Counters since the start of the member, for the metrics. */
  readonly meters: MemberParts['meters'];
  /** Answers the requests of peers. */
  readonly peerHandler: MemberParts['peerHandler'];

  // The most frequent calls. MemberApi describes them.
  readonly propose: MemberApi['propose'];
  readonly range: MemberApi['range'];
  readonly linearizableRead: MemberApi['linearizableRead'];
  readonly watch: MemberApi['watch'];
  readonly status: MemberApi['status'];

  readonly #disk: MemberDisk;
  readonly #parts: MemberParts;
  #tasks: Promise<unknown> = Promise.resolve();
  #stopping: Promise<void> | null = null;

  private constructor(
    readonly options: MemberOptions,
    ports: MemberPorts,
    disk: MemberDisk,
  ) {
    const parts = wire(
      localContext(options, ports),
      ports,
      disk,
      (error) => this.#onFailure(error),
      (reason) => this.leave(reason),
    );
    const { context, proposer, queries, barrier, watches, reporter } = parts;
    this.#disk = disk;
    this.#parts = parts;
    this.memberId = context.memberId;
    this.clusterId = context.clusterId;
    this.electionTimeoutMs = context.electionTimeoutMs;
    this.scheduler = context.scheduler;
    this.admission = context.admission;
    this.consensus = context.consensus;
    this.kv = context.kv;
    this.members = context.members;
    this.auth = parts.auth;
    this.leases = parts.leases;
    this.maintenance = parts.maintenance;
    this.membership = parts.membership;
    this.selfManagement = parts.selfManagement;
    this.identity = parts.identity;
    this.knownMembers = parts.knownMembers;
    this.corruption = parts.corruption;
    this.repair = parts.repair;
    this.reporter = reporter;
    this.meters = parts.meters;
    this.peerHandler = parts.peerHandler;
    this.propose = proposer.propose.bind(proposer);
    this.range = queries.range.bind(queries);
    this.linearizableRead = barrier.passed.bind(barrier);
    this.watch = watches.watch.bind(watches);
    this.status = reporter.status.bind(reporter);
  }

  /** Gives tests and the simulator access to all parts. No other code may call it. */
  static inspect(member: Member): MemberParts {
    return member.#parts;
  }

  /**
   * Opens the data directory, creates the member's data if the directory is empty, and starts the
   * member. Rejects if the data is damaged beyond repair.
   */
  static async start(options: MemberOptions, ports: MemberPorts): Promise<Member> {
    const disk = await openMemberDisk(options, ports.disk, { ...ports, tuning: options.tuning });
    try {
      if (disk.keySpace.kv.removedMembers.has(options.memberId)) {
        throw new MemberError('MEMBER_REMOVED', REMOVED_TEXT);
      }
      const member = new Member(options, ports, disk);
      const { refusal } = member.identity;
      if (refusal) throw refusal;
      await ports.beforeStart?.(member);
      member.#tasks = member.#parts.start();
      return member;
    } catch (error) {
      await disk.close();
      throw error;
    }
  }

  get term(): number {
    return this.consensus.term;
  }

  get isStopped(): boolean {
    return this.consensus.isStopped;
  }

  get isLeader(): boolean {
    return this.consensus.isLeader;
  }

  get isUpToDate(): boolean {
    const { consensus } = this;
    return consensus.knowsRecentCommits() && this.#parts.applier.lastApplied >= consensus.readIndex;
  }

  get isReplacingData(): boolean {
    return this.#parts.applier.isInstalling;
  }

  /** The key space is damaged, and no snapshot has replaced it yet. */
  get isDamaged(): boolean {
    return this.#parts.applier.isDamaged;
  }

  /** Whether the cluster knows this incarnation of the member, with its name and client URLs. */
  get isPublished(): boolean {
    return this.identity.isPublished;
  }

  get isAwaitingVote(): boolean {
    return this.selfManagement.isAwaitingVote;
  }

  /**
   * The ID of the current timeline, or 0 if it is not set yet. Unlike the cluster ID, it differs
   * between clusters that were bootstrapped or restored with the same flags.
   */
  get timelineId(): bigint {
    return this.kv().timeline.restores[0] ?? this.identity.timeline.id;
  }

  /**
   * The IDs of the earlier timelines: those that the current timeline descends from, and those that
   * it has replaced. The parent of the current timeline comes first.
   */
  get pastTimelines(): bigint[] {
    return timelineChain(this.kv().timeline, this.clusterId).slice(1);
  }

  /** Whether some member has the alarm CORRUPT. */
  get hasCorruptAlarm(): boolean {
    return this.kv().alarms.has(AlarmType.corrupt);
  }

  get revision(): number {
    return this.kv().revision;
  }

  get repairRevision(): number {
    return this.kv().timeline.repairRevision;
  }

  /** The size of the keys and their history. Compacted history does not count. */
  get dataBytes(): number {
    return this.kv().bytes;
  }

  get voterCount(): number {
    return this.kv().settings.voters;
  }

  /** Whether the voters for which `isCounted` holds can commit an entry. */
  isMajority(isCounted: (voter: bigint) => boolean): boolean {
    return hasQuorum(this.consensus.configuration, isCounted);
  }

  readonly measureStages: MemberApi['measureStages'] = (call, begunAt, endedAt) =>
    measureStages(call, this.consensus.entryTimes, begunAt, endedAt);

  readonly rangePart: MemberApi['rangePart'] = (request, call) =>
    promised((done) => this.#parts.queries.rangePart(request, call, done));

  readonly txn: MemberApi['txn'] = (request, encoded, call, done) => {
    if (isReadOnlyTxn(request)) this.#parts.queries.txn(request, call, done);
    else this.propose(CommandKind.txn, encoded, call, done, request);
  };

  async openBackup(): Promise<Backup> {
    if (this.isStopped) throw stoppedError();
    return this.#parts.applier.openBackup(this.clusterId);
  }

  onRestored(listener: () => void): void {
    this.#parts.applier.restoreListeners.push(listener);
  }

  async prepareRestore(id: bigint, nowMs: number, call: RequestContext): Promise<number> {
    const { context, applier } = this.#parts;
    await this.linearizableRead(call);
    const members = await this.reporter.describeMembers();
    await applier.flush();
    const backup = await this.#disk.keySpace.read((store) =>
      requireUploadFits(context, store, id, members),
    );
    return backup ? restoreTimeMs(this.reporter.describe(), backup, nowMs) : nowMs;
  }

  /** Stops permanently, for example because the member was removed from the cluster. */
  leave(reason: RaftkvError): void {
    this.#parts.context.logger.warn(
      { memberId: formatId(this.memberId), code: reason.code },
      reason.message,
    );
    this.#parts.node.halt();
    this.#onFailure(reason);
  }

  #onFailure(error: Error): void {
    const { context, environment, releaseClients } = this.#parts;
    releaseClients();
    const report = () => environment.onFailure(error);
    const { damageRecorded } = this.#disk.keySpace;
    if (damageRecorded === null) return report();
    // Call onFailure only after the damage is recorded, because that call makes a daemon exit. The
    // wait is limited, because a damaged disk may hang.
    void Promise.race([damageRecorded, context.clock.sleep(context.requestTimeoutMs)]).then(report);
  }

  /**
   * Stops the member, fails pending requests, and closes the disk. The disk is closed even if the
   * promise rejects. All acknowledged writes are durable. Idempotent.
   */
  stop(): Promise<void> {
    return (this.#stopping ??= this.#stop());
  }

  async #stop(): Promise<void> {
    const { node, applier, releaseClients } = this.#parts;
    node.halt();
    releaseClients();
    try {
      await node.stop();
      await this.#tasks;
      if (!node.status.hasFailed && !applier.isDamaged) await applier.flush();
    } finally {
      await this.#disk.close();
    }
  }
}
