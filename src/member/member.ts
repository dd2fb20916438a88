import type { Admission } from '../admission/admission.js';
import type { TurnScheduler } from '../admission/turn-scheduler.js';
import type { Backup } from '../backup/format/writer.js';
import { AlarmType } from '../kv/alarms.js';
import { CommandKind } from '../kv/commands.js';
import type { KeySpaceHash } from '../kv/hash.js';
import type { MemberRecord } from '../kv/members.js';
import type { RangePart } from '../kv/range.js';
import type { KvResult } from '../kv/results.js';
import { timelineChain } from '../kv/timeline.js';
import { isReadOnlyTxn } from '../kv/txn.js';
import type { Write } from '../kv/txn-cost.js';
import type { RaftkvError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import type { PeerAddress, PeerCallHandler, PeerHandler } from '../raft/ports.js';
import type { RaftStatus } from '../raft/status.js';
import type { RangeRequest, TxnRequest } from '../rpc/generated/etcdserverpb.js';
import type {
  BackupStatus,
  ClusterHealth,
  DescribedMember,
  RepairResponse,
} from '../rpc/generated/raftkv.status.js';
import {
  type AuthApi,
  type Done,
  type LeaseGranted,
  type LeaseId,
  type LeaseRenewed,
  type LeaseTimeToLive,
  type MaintenanceApi,
  type MemberApi,
  type MembershipApi,
  type MemberStatus,
  promised,
  type RequestContext,
  type RequestStages,
  type Watch,
  type WatchListener,
  type WatchRequest,
} from './api.js';
import { type LocalContext, localContext } from './context.js';
import type { Environment } from './environment.js';
import { MemberError } from './errors.js';
import type { MemberIdentity } from './identity/member-identity.js';
import { requireUploadFits } from './maintenance/restore-check.js';
import { type KeySpace, type MemberDisk, openMemberDisk } from './member-disk.js';
import { announceRepair, planRepair, RestartForRepair } from './membership/lost-majority.js';
import { REMOVED_TEXT } from './membership/membership.js';
import type { MemberOptions } from './options.js';
import { stagesOf } from './requests/stages.js';
import type { MemberMeters } from './status/meters.js';
import { wire, type Wiring } from './wiring.js';

export interface MemberPorts extends Environment {
  /**
   * Called while keys are loaded, with the memory that they use so far. Throws before the heap is
   * full.
   */
  readonly requireMemory?: (bytes: number) => void;
  /**
   * Called after the data were loaded, before the member participates in the cluster. If it
   * rejects, the member does not start.
   */
  readonly beforeStart?: (member: Member) => Promise<void>;
}

/**
 * One member of a cluster: consensus, state machine and disk. The daemon, embedded nodes and the
 * simulator all use this class.
 *
 * It starts and stops the parts that wiring.ts creates, and passes each call to one of them.
 * Invariant: however the member ends, consensus stops first, and then all pending requests fail.
 * The disk is closed last, when the long-running tasks have ended.
 */
export class Member implements MemberApi {
  readonly options: MemberOptions;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly electionTimeoutMs: number;
  readonly consensus: RaftStatus;
  readonly auth: AuthApi;
  readonly maintenance: MaintenanceApi;
  readonly membership: MembershipApi;
  readonly identity: MemberIdentity;
  /** Answers the requests of peers. */
  readonly peerHandler: PeerHandler & PeerCallHandler;

  readonly #ports: MemberPorts;
  readonly #disk: MemberDisk;
  readonly #keySpace: KeySpace;
  readonly #parts: Wiring;
  #handedOver: Promise<void> | null = null;
  #tasks: Promise<unknown> = Promise.resolve();
  #stopping: Promise<void> | null = null;

  private constructor(options: LocalContext, ports: MemberPorts, disk: MemberDisk) {
    const parts = wire(options, ports, disk, {
      onFailure: (error) => this.#onFailure(error),
      leave: (reason) => this.leave(reason),
    });
    this.options = options;
    this.#ports = ports;
    this.#disk = disk;
    this.#keySpace = disk.keySpace;
    this.#parts = parts;
    this.memberId = options.memberId;
    this.clusterId = options.clusterId;
    this.electionTimeoutMs = options.raft.electionTimeoutMs;
    this.consensus = parts.node.status;
    this.auth = parts.auth;
    this.maintenance = parts.maintenance;
    this.membership = parts.membership;
    this.identity = parts.identity;
    this.peerHandler = parts.peerHandler;
  }

  /** Gives tests and the simulator access to the parts. No other code may call it. */
  static inspect(member: Member): Wiring {
    return member.#parts;
  }

  /**
   * Opens the data directory, creates the member's data if it is empty, and starts. Rejects if the
   * data are damaged beyond repair.
   */
  static async start(options: MemberOptions, ports: MemberPorts): Promise<Member> {
    const disk = await openMemberDisk(options, ports.disk, {
      logger: ports.logger,
      tuning: options.tuning,
      requireMemory: ports.requireMemory,
    });
    try {
      if (disk.keySpace.kv.removedMembers.has(options.memberId)) {
        throw new MemberError('MEMBER_REMOVED', REMOVED_TEXT);
      }
      const member = new Member(localContext(options, ports), ports, disk);
      const { refusal } = member.identity;
      if (refusal) throw refusal;
      await ports.beforeStart?.(member);
      member.#start();
      return member;
    } catch (error) {
      await disk.close();
      throw error;
    }
  }

  #start(): void {
    const { clock, logger } = this.#ports;
    const { node, watches, start } = this.#parts;
    const keySpace = this.#keySpace;
    // Deferred, because it is called during a read, and the callbacks of released clients run
    // synchronously.
    keySpace.onDamage = (error) => clock.defer(() => node.fail(error));
    if (keySpace.damage) {
      const { error: err } = keySpace.damage;
      logger.error(
        { err },
        'the data of this member are damaged, waiting for a snapshot from the leader',
      );
      watches.close();
      node.requestSnapshot();
    }
    this.#tasks = Promise.all(
      start().map((task) => task.catch((error: unknown) => node.fail(error))),
    );
  }

  // State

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
    return this.#parts.selfManagement.isAwaitingVote;
  }

  /** Differs between clusters bootstrapped or restored with the same flags. 0: none yet. */
  get timelineId(): bigint {
    return this.#keySpace.kv.timeline.restores[0] ?? this.identity.timeline.id;
  }

  /** The timelines that this one was created from or has replaced, starting with its parent. */
  get pastTimelines(): bigint[] {
    return timelineChain(this.#keySpace.kv.timeline, this.clusterId).slice(1);
  }

  /** See StateRecord in proto/store.proto. */
  get ancestorAuthVersions(): readonly number[] {
    return this.#keySpace.kv.timeline.ancestorAuthVersions;
  }

  /** Whether some member has the alarm CORRUPT. */
  get hasCorruptAlarm(): boolean {
    return this.#keySpace.kv.alarms.has(AlarmType.corrupt);
  }

  get revision(): number {
    return this.#keySpace.kv.revision;
  }

  get compactRevision(): number {
    return this.#keySpace.kv.compactRevision;
  }

  /** The version of the commands that the cluster may use. */
  get commandVersion(): number {
    return this.#keySpace.kv.commandVersion;
  }

  /** The size of the keys and their history, without what was compacted. */
  get dataBytes(): number {
    return this.#keySpace.kv.bytes;
  }

  status(): MemberStatus {
    return this.#parts.reporter.status();
  }

  stagesOf(call: RequestContext, begunAt: number, endedAt: number): RequestStages {
    return stagesOf(call, this.consensus.entryTimes, begunAt, endedAt);
  }

  describeMembers(check?: 'new' | 'recent'): Promise<readonly DescribedMember[]> {
    return this.#parts.reporter.describeMembers(check);
  }

  /**
   * Reports a split brain in the status and the metrics: another cluster answers at `url`. An empty
   * string clears the report.
   */
  reportSecondCluster(url: string): void {
    this.#parts.reporter.secondClusterUrl = url;
  }

  /** See `MemberStatus.discovery_gaps` in proto/status.proto. */
  reportDiscoveryGaps(gaps: readonly string[]): void {
    this.#parts.reporter.discoveryGaps = gaps;
  }

  /** Warns in the status that `--join` does not show these members. */
  reportUndiscovered(ids: readonly bigint[]): void {
    this.#parts.reporter.undiscoveredIds = ids;
  }

  /** Refuses repairs while a peer that answers says that this member was removed. */
  reportRemoval(peer: bigint | undefined): void {
    this.#parts.reporter.removalKnownBy = peer;
  }

  /** Shows the scheduled backups in the status. */
  reportBackups(describe: () => BackupStatus): void {
    this.#parts.reporter.describeBackups = describe;
  }

  recentHealth(): Promise<ClusterHealth | undefined> {
    return this.#parts.reporter.recentHealth();
  }

  /** Counters since the start of the member, for metrics. */
  meters(): MemberMeters {
    return this.#parts.meters();
  }

  // Keys

  propose(
    kind: CommandKind,
    request: Uint8Array,
    call: RequestContext,
    done: Done<KvResult>,
    decoded?: Write,
  ): void {
    this.#parts.proposer.propose(kind, request, call, done, decoded);
  }

  range(request: RangeRequest, call: RequestContext, done: Done<KvResult>): void {
    this.#parts.queries.range(request, call, done);
  }

  rangePart(request: RangeRequest, call: RequestContext): Promise<RangePart> {
    return promised((done) => this.#parts.queries.rangePart(request, call, done));
  }

  txn(request: TxnRequest, encoded: Uint8Array, call: RequestContext, done: Done<KvResult>): void {
    if (isReadOnlyTxn(request)) this.#parts.queries.txn(request, call, done);
    else this.#parts.proposer.propose(CommandKind.txn, encoded, call, done, request);
  }

  compact(request: Uint8Array, call?: RequestContext): Promise<KvResult> {
    return this.#parts.maintenance.compact(request, call);
  }

  get scheduler(): TurnScheduler {
    return this.#parts.context.scheduler;
  }

  get admission(): Admission {
    return this.#parts.context.admission;
  }

  linearizableRead(call?: RequestContext): Promise<void> {
    return this.#parts.barrier.passed(call);
  }

  watch(request: WatchRequest, listener: WatchListener): Watch {
    return this.#parts.watches.watch(request, listener);
  }

  hashKV(revision: number): Promise<KeySpaceHash> {
    return this.#parts.hashKV(revision);
  }

  async openBackup(): Promise<Backup> {
    if (this.isStopped) throw new MemberError('MEMBER_STOPPED', 'the member has stopped');
    return this.#parts.applier.openBackup(this.clusterId);
  }

  onRestored(listener: () => void): void {
    this.#parts.applier.restoreListeners.push(listener);
  }

  async requireRestoreFits(id: bigint, call: RequestContext): Promise<void> {
    const { context, applier, reporter } = this.#parts;
    await this.linearizableRead(call);
    const members = await reporter.describeMembers();
    await applier.flush();
    await this.#keySpace.withView((view) => requireUploadFits(context, view, id, members));
  }

  // Leases

  leaseGrant(ttlSeconds: number, id: LeaseId, call?: RequestContext): Promise<LeaseGranted> {
    return this.#parts.leases.grant(ttlSeconds, id, call);
  }

  leaseRevoke(id: LeaseId, call?: RequestContext): Promise<KvResult> {
    return this.#parts.leases.revoke(id, call);
  }

  leaseKeepAlive(id: LeaseId, call?: RequestContext): Promise<LeaseRenewed> {
    return this.#parts.leases.keepAlive(id, call);
  }

  leaseTimeToLive(id: LeaseId, withKeys: boolean, call?: RequestContext): Promise<LeaseTimeToLive> {
    return this.#parts.leases.timeToLive(id, withKeys, call);
  }

  leases(call?: RequestContext, withOwners?: boolean): Promise<KvResult> {
    return this.#parts.leases.list(call, withOwners);
  }

  // The cluster

  members(): readonly MemberRecord[] {
    return this.#keySpace.kv.members();
  }

  get voterCount(): number {
    return this.#keySpace.kv.settings.voters;
  }

  /**
   * Like `members()`, but a member that has not received the data of the cluster yet uses the last
   * known list.
   */
  peersAndSelf(): readonly MemberRecord[] {
    return this.#parts.knownMembers.list();
  }

  /** The other members, including those whose addition is only in the log. */
  peerAddresses(): PeerAddress[] {
    return [...this.#parts.peerAddresses.current().values()];
  }

  /** Ids of removed members. They cannot be used again. */
  get removedIds(): ReadonlySet<bigint> {
    return this.#keySpace.kv.removedMembers;
  }

  planRepair(): Promise<RepairResponse> {
    return planRepair(this.#parts.context, this.#parts.reporter);
  }

  announceRepair(): Promise<RepairResponse> {
    return announceRepair(this.#parts.context, this.#parts.reporter);
  }

  /** Whether `stopForRepair` was called. */
  hasAcceptedRepair = false;

  stopForRepair(): void {
    this.hasAcceptedRepair = true;
    const { clock, heartbeatIntervalMs } = this.#parts.context;
    this.#parts.node.halt();
    // `leave` disconnects the clients. The caller must first get its response.
    void clock.sleep(heartbeatIntervalMs).then(() => this.leave(new RestartForRepair()));
  }

  transferLeadership(target?: bigint): Promise<void> {
    return this.#parts.membership.transferLeadership(target);
  }

  /**
   * Call this before `stop`. Transfers the leadership and, in a self-managed cluster, also gives up
   * the vote. The member keeps serving during and after the hand-over. With `leavesOnStop`, the
   * leader removes it when it has stopped. Never rejects, and gives up after MAX_HAND_OVER_MS.
   * Later calls wait for the first.
   *
   * @param staysMember another process is expected to use the directory. With `leavesOnStop`, the
   *   member still gives up its vote, but the leader keeps it as a learner
   */
  handOver(staysMember = false): Promise<void> {
    return (this.#handedOver ??= this.#parts.selfManagement.handOver(staysMember));
  }

  /** Whether `handOver` has ended and confirmed that the cluster does not need this member. */
  get hasLeft(): boolean {
    return this.#parts.selfManagement.hasLeft;
  }

  /** For `beforeStart`. Rejects with InconsistentError if a peer has other data. */
  compareWithPeers(): Promise<void> {
    return this.#parts.corruption.checkBeforeStart();
  }

  // Stopping

  /** Stops permanently, for example because the member was removed from the cluster. */
  leave(reason: RaftkvError): void {
    this.#ports.logger.warn(
      { memberId: formatId(this.memberId), code: reason.code },
      reason.message,
    );
    this.#parts.node.halt();
    this.#onFailure(reason);
  }

  #onFailure(error: Error): void {
    this.#parts.releaseClients();
    const report = () => this.#ports.onFailure(error);
    const { damageRecorded } = this.#keySpace;
    // A daemon exits in onFailure, so wait until the damage is recorded. The wait is limited,
    // because a damaged disk may hang.
    if (damageRecorded) {
      void Promise.race([
        damageRecorded,
        this.#ports.clock.sleep(this.#parts.context.requestTimeoutMs),
      ]).then(report);
    } else {
      report();
    }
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
