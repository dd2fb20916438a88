import { capabilityRefusal, type Command, CommandKind, encodeCommand } from '../kv/commands.js';
import type { KeySpaceHash } from '../kv/hash.js';
import { type MemberRecord, membersText } from '../kv/members.js';
import type { RangePart } from '../kv/range.js';
import type { KvResult } from '../kv/results.js';
import { isReadOnlyTxn } from '../kv/txn.js';
import type { Write } from '../kv/txn-cost.js';
import type { Condition } from '../lib/condition.js';
import { type RaftkvError } from '../lib/errors.js';
import type { ForwardedRequest, ForwardedResponse } from '../raft/messages.js';
import { RaftNode } from '../raft/node.js';
import type { Clock, Logger, PeerCallHandler, PeerHandler, Random } from '../raft/ports.js';
import type { RangeRequest, TxnRequest } from '../rpc/generated/etcdserverpb.js';
import { CompactionRequest } from '../rpc/generated/etcdserverpb.js';
import type { PeerRequest, PeerResponse } from '../rpc/generated/raftkv.raft.js';
import type { DescribedMember } from '../rpc/generated/raftkv.status.js';
import {
  type AuthApi,
  type Backup,
  type CallContext,
  type Done,
  type LeaseGranted,
  type LeaseId,
  type LeaseRenewed,
  type LeaseTimeToLive,
  type MemberApi,
  type MemberStatus,
  promised,
  TRUSTED,
  type Watch,
  type WatchListener,
  type WatchRequest,
} from './api.js';
import type { AppliedWaiters } from './apply/applied-waiters.js';
import { Applier } from './apply/applier.js';
import { AS_ROOT, authOf, Tokens, withRevision } from './auth.js';
import { commandVersionOf, requireUpToDate } from './command-version.js';
import { MemberError } from './errors.js';
import { Leases } from './leases/leases.js';
import { Maintenance, runFlusher, untilCompacted } from './maintenance/maintenance.js';
import { type MemberDisk, openMemberDisk } from './member-disk.js';
import type { MemberPorts } from './member-ports.js';
import { MemberStarts } from './membership/member-starts.js';
import { Membership, REMOVED_TEXT, transferLeadership } from './membership/membership.js';
import { runPublisher } from './membership/publisher.js';
import {
  DEFAULT_MAX_LEARNERS,
  DEFAULT_TOKEN_TTL_MS,
  type MemberOptions,
  requestTimeoutMs,
} from './options.js';
import { OWN_COMMANDS, PendingProposals, writeRefusal } from './requests/proposals.js';
import { Queries, ReadBarrier, runHash } from './requests/reads.js';
import { metricNameOf, RequestDurations } from './requests/request-durations.js';
import { NO_COST, WriteCosts } from './requests/write-costs.js';
import { SpaceReclaimer } from './space/space-reclaimer.js';
import { memberStatus, StatusReporter } from './status/cluster-status.js';
import { type MemberMeters, metersOf } from './status/meters.js';
import { runWatchCatchUp } from './watches/catch-up.js';
import { WatchHub } from './watches/hub.js';

export type { MemberPorts };

/** How often requests that have timed out are ended, in ms. */
const TIMEOUT_POLL_MS = 100;

/**
 * One member of a cluster: consensus, state machine and disk. The daemon, embedded nodes and the
 * simulator all use this class.
 */
export class Member implements MemberApi {
  readonly node: RaftNode;
  readonly #pending: PendingProposals;
  readonly applier: Applier;
  readonly barrier: ReadBarrier;
  readonly #queries: Queries;
  readonly #durations: RequestDurations;
  readonly #leases: Leases;
  readonly #costs = new WriteCosts(() => this.node.raft);
  /** For the member's background tasks and the simulator. */
  readonly watches: WatchHub;
  readonly auth: AuthApi;
  readonly #reclaimer: SpaceReclaimer;
  readonly maintenance: Maintenance;
  readonly membership: Membership;
  readonly starts: MemberStarts;
  readonly #clusterStatus: StatusReporter;
  /** Answers the requests of peers. */
  readonly peerHandler: PeerHandler & PeerCallHandler;
  readonly timeoutMs: number;
  #dbSizeBytes = 0;
  #freeBytes = Infinity;
  #refusedWrites = 0;
  #tasks: Promise<unknown> = Promise.resolve();
  #stopping: Promise<void> | null = null;

  private constructor(
    readonly options: MemberOptions,
    private readonly ports: MemberPorts,
    private readonly disk: MemberDisk,
  ) {
    // Each part uses only the parts above it while it is constructed. No callback runs before
    // #start().
    const { clock, random, peerClient = null, onPeers = () => undefined } = ports;
    const { keySpace } = disk;
    this.timeoutMs = requestTimeoutMs(options);
    this.#pending = new PendingProposals(random.below(2 ** 48 - 1));
    this.watches = new WatchHub(keySpace.kv, {
      random,
      clock,
      turnChanges: options.tuning?.watchTurnChanges,
    });
    this.applier = new Applier(keySpace, this.#pending, this.watches, options, ports, {
      onMembers: (command) => this.#onMembers(command),
      onCommandVersion: (version) => this.#onCommandVersion(version),
    });
    this.node = new RaftNode(options.memberId, disk.loaded, options.raft, {
      clock,
      random,
      store: disk.raftStore,
      transport: ports.transport,
      stateMachine: this.applier,
      onForwardedRequest: (request) => this.#answerForwarded(request),
      onConfiguration: () => this.membership.onConfiguration(),
      logger: ports.logger.child({ component: 'raft' }),
      onFailure: (error) => this.#onFailure(error),
    });
    this.barrier = new ReadBarrier(this.node, this.applier, this.waiters, clock, this.timeoutMs);
    this.#durations = new RequestDurations(clock);
    this.#queries = new Queries(this.applier, this.barrier, clock, this.#durations);
    this.#leases = new Leases(this, this.#queries);
    const tokens = new Tokens(clock, options.tokenTtlMs ?? DEFAULT_TOKEN_TTL_MS);
    keySpace.kv.auth.listener = tokens;
    this.auth = authOf(this.applier, tokens);
    this.#reclaimer = new SpaceReclaimer(
      keySpace,
      () => ports.disk.freeBytes(),
      () => this.isStopped,
    );
    this.maintenance = new Maintenance(this, this.#reclaimer, keySpace.views, peerClient);
    this.#clusterStatus = new StatusReporter(this, peerClient);
    const { strictReconfigCheck: isStrict = true, maxLearners = DEFAULT_MAX_LEARNERS } = options;
    this.membership = new Membership(this, this.#pending, { isStrict, maxLearners }, onPeers);
    this.starts = new MemberStarts(this, disk.raftStore, random);
    this.peerHandler = {
      ...this.node.peerHandler,
      callPeer: (request) => this.#answerPeer(request),
    };
  }

  /**
   * Opens the data directory, creates the member's data if it is empty, and starts. Rejects if the
   * data are damaged beyond repair.
   */
  static async start(options: MemberOptions, ports: MemberPorts): Promise<Member> {
    const disk = await openMemberDisk(options, ports.disk, { logger: ports.logger });
    try {
      if (disk.keySpace.kv.removedMembers.has(options.memberId)) {
        throw new MemberError('MEMBER_REMOVED', REMOVED_TEXT);
      }
      requireUpToDate(disk.keySpace.kv.commandVersion, commandVersionOf(options));
      const member = new Member(options, ports, disk);
      if (member.starts.refusal) throw member.starts.refusal;
      await ports.beforeStart?.(member);
      member.#start();
      return member;
    } catch (error) {
      await disk.close();
      throw error;
    }
  }

  #start(): void {
    const { keySpace } = this.disk;
    // Deferred, because it is called during a read, and the callbacks of released clients run
    // synchronously.
    keySpace.onDamage = (error) => this.clock.defer(() => this.node.raft.fail(error));
    if (keySpace.damage) {
      const { error: err } = keySpace.damage;
      this.logger.error(
        { err },
        'the data of this member are damaged, waiting for a snapshot from the leader',
      );
      this.watches.close();
      this.node.requestSnapshot();
    }
    this.#saveKnownMembers();
    this.membership.start();
    this.node.start();
    this.#tasks = Promise.all(
      [
        runFlusher(this),
        this.#runRequestTimeouts(),
        runPublisher(this),
        this.#leases.run(),
        runWatchCatchUp(this),
        this.maintenance.run(),
        this.maintenance.runReclaimer(),
        this.ports.peerClient ? this.starts.introduce(this.ports.peerClient) : Promise.resolve(),
      ].map((task) => task.catch((error: unknown) => this.node.raft.fail(error))),
    );
  }

  /** @param command the applied change of members; null after a snapshot was installed */
  #onMembers(command: Command | null): void {
    // They are closed while the key space is damaged.
    if (command === null && !this.isStopped) this.watches.reopen();
    this.#saveKnownMembers();
    this.membership.onApplied(command);
    this.starts.onMembers();
  }

  /** A member needs the addresses and starts of its peers also when its key space is damaged. */
  #saveKnownMembers(): void {
    const { raftStore } = this.disk;
    const members = this.peersAndSelf();
    const known = raftStore.knownMembers;
    const hasSameStarts = members.every(
      ({ start }, place) => start?.id === known[place]?.start?.id,
    );
    if (hasSameStarts && membersText(members) === membersText(known)) return;
    raftStore.saveKnownMembers(members).catch((error: unknown) => this.node.raft.fail(error));
  }

  #onCommandVersion(commandVersion: number): void {
    if (!this.membership.isRemoved(this.memberId)) {
      requireUpToDate(commandVersion, commandVersionOf(this.options));
    }
    this.logger.info({ commandVersion }, 'enabled the features that all members support');
  }

  #onFailure(error: Error): void {
    this.#releaseClients();
    const report = () => this.ports.onFailure(error);
    const { damageRecorded } = this.disk.keySpace;
    // A daemon exits in onFailure. A damaged disk may also hang.
    if (damageRecorded) {
      void Promise.race([damageRecorded, this.clock.sleep(this.timeoutMs)]).then(report);
    } else {
      report();
    }
  }

  async #answerPeer(request: PeerRequest): Promise<PeerResponse | null> {
    const response =
      this.#clusterStatus.answer(request) ?? (await this.maintenance.answer(request));
    return response ? { memberId: this.memberId, response } : null;
  }

  async #answerForwarded(
    request: ForwardedRequest['request'],
  ): Promise<ForwardedResponse['response']> {
    if (request?.case === 'leaseTimes') {
      const ttlSeconds = await this.#leases.answer(request.value);
      return ttlSeconds && { case: 'leaseTimes', value: { ttlSeconds } };
    }
    const value = request && (await this.membership.answer(request.value));
    return value ? { case: 'memberChange', value } : undefined;
  }

  get memberId(): bigint {
    return this.options.memberId;
  }

  get clusterId(): bigint {
    return this.options.clusterId;
  }

  get term(): number {
    return this.node.raft.currentTerm;
  }

  get revision(): number {
    return this.applier.kv.revision;
  }

  /** The version of the commands that the cluster may use. */
  get commandVersion(): number {
    return this.applier.kv.commandVersion;
  }

  get compactRevision(): number {
    return this.applier.kv.compactRevision;
  }

  get clock(): Clock {
    return this.ports.clock;
  }

  get logger(): Logger {
    return this.ports.logger;
  }

  get waiters(): AppliedWaiters {
    return this.applier.waiters;
  }

  get random(): Random {
    return this.ports.random;
  }

  get electionTimeoutMs(): number {
    return this.options.raft.electionTimeoutMs;
  }

  /** Notified when the role, term or leader changes, and when the member stops. */
  get leadershipChanged(): Condition {
    return this.node.raft.leadershipChanged;
  }

  get isStopped(): boolean {
    return this.node.raft.stopped;
  }

  get isLeader(): boolean {
    return this.node.raft.role === 'leader';
  }

  get isUpToDate(): boolean {
    const { raft } = this.node;
    return raft.knowsRecentCommits() && this.applier.lastApplied >= raft.commitIndex;
  }

  get dbSizeBytes(): number {
    return this.#dbSizeBytes;
  }

  get freeBytes(): number {
    return this.#freeBytes;
  }

  propose(
    kind: CommandKind,
    request: Uint8Array,
    call: CallContext,
    done: Done<KvResult>,
    decoded?: Write,
  ): void {
    const checked = decoded && this.#costs.check(this.applier.kv, decoded, call.caller ?? null);
    const cost = checked === undefined || checked instanceof Error ? NO_COST : checked;
    const maxRequestBytes = OWN_COMMANDS.has(kind) ? Infinity : this.options.maxRequestBytes;
    const refusal =
      writeRefusal(this.node, request.length, this.#pending.size, maxRequestBytes) ??
      (checked instanceof Error ? checked : null) ??
      this.maintenance.noSpaceAlarm.reserveSpace(kind, request, cost.copiedBytes) ??
      capabilityRefusal(kind, this.applier.kv.commandVersion);
    if (refusal) {
      this.#refusedWrites++;
      const refuse = () => this.ports.clock.defer(() => done(refusal));
      // As in etcd, this error waits for the alarm, so that the client finds it. See afterChange
      // for the exceptions.
      if (refusal.code === 'KV_NO_SPACE') this.maintenance.noSpaceAlarm.afterChange(refuse);
      else refuse();
      return;
    }
    const now = this.ports.clock.now();
    const deadline = now + this.timeoutMs;
    call.onStep?.('Send raft proposal');
    const timed = this.#durations.timed(
      metricNameOf(kind, request),
      this.#costs.charge(cost, done),
    );
    const sequence = this.#pending.add(timed, deadline, this.term);
    // Other members accept the administration of users and roles only with a user
    // (`admitForwardedCommand`).
    const caller = kind === CommandKind.auth && call.caller === TRUSTED ? AS_ROOT : call.caller;
    const payload = encodeCommand(
      kind,
      this.#pending.bootId,
      sequence,
      request,
      caller ? withRevision(this.applier.kv.auth, caller) : null,
    );
    const sendBefore = Math.min(deadline, now + (call.remainingMs ?? Infinity));
    const send = (): void => {
      if (this.ports.clock.now() >= sendBefore) return;
      this.node.propose(payload, sendBefore, (outcome) =>
        this.#pending.onAppendResult(sequence, outcome),
      );
    };
    this.#pending.keep(sequence, payload.length, send);
    send();
  }

  async compact(request: Uint8Array, call: CallContext = {}): Promise<KvResult> {
    const { physical, revision } = CompactionRequest.decode(request);
    const result = await promised<KvResult>((done) =>
      this.propose(CommandKind.compact, request, call, done),
    );
    if (physical) await untilCompacted(this, revision);
    return result;
  }

  range(request: RangeRequest, call: CallContext, done: Done<KvResult>): void {
    this.#queries.range(request, call, done);
  }

  rangePart(request: RangeRequest, call: CallContext): Promise<RangePart> {
    return promised((done) => this.#queries.rangePart(request, call, done));
  }

  txn(request: TxnRequest, encoded: Uint8Array, call: CallContext, done: Done<KvResult>): void {
    if (isReadOnlyTxn(request)) this.#queries.txn(request, call, done);
    else this.propose(CommandKind.txn, encoded, call, done, request);
  }

  linearizableRead(): Promise<void> {
    return promised((done) => this.barrier.pass(done));
  }

  watch(request: WatchRequest, listener: WatchListener): Watch {
    return this.watches.watch(request, listener);
  }

  hashKV(revision: number): Promise<KeySpaceHash> {
    return promised((done) => this.applier.read((kv) => runHash(kv, this.clock, revision, done)));
  }

  async openBackup(): Promise<Backup> {
    if (this.isStopped) throw new MemberError('MEMBER_STOPPED', 'the member has stopped');
    return this.applier.openBackup();
  }

  leaseGrant(ttlSeconds: number, id: LeaseId, call?: CallContext): Promise<LeaseGranted> {
    return this.#leases.grant(ttlSeconds, id, call);
  }

  leaseRevoke(id: LeaseId, call?: CallContext): Promise<KvResult> {
    return this.#leases.revoke(id, call);
  }

  leaseKeepAlive(id: LeaseId, call?: CallContext): Promise<LeaseRenewed> {
    return this.#leases.keepAlive(id, call);
  }

  leaseTimeToLive(id: LeaseId, withKeys: boolean, call?: CallContext): Promise<LeaseTimeToLive> {
    return this.#leases.timeToLive(id, withKeys, call);
  }

  leases(call?: CallContext): Promise<KvResult> {
    return this.#leases.list(call);
  }

  status(): MemberStatus {
    return memberStatus(this);
  }

  describeMembers(): Promise<readonly DescribedMember[]> {
    return this.#clusterStatus.describeMembers();
  }

  /** Counters since the start of the member, for metrics. */
  meters(): MemberMeters {
    return metersOf(this, {
      pending: this.#pending.size,
      failed: this.#pending.failed + this.#refusedWrites,
      durations: this.#durations,
      leases: this.#leases.counts,
    });
  }

  members(): readonly MemberRecord[] {
    return this.applier.kv.members();
  }

  /**
   * Like `members()`, but a member that has not received the data of the cluster yet uses the last
   * known list.
   */
  peersAndSelf(): readonly MemberRecord[] {
    const members = this.members();
    return members.length > 0 ? members : this.disk.raftStore.knownMembers;
  }

  transferLeadership(target?: bigint): Promise<void> {
    return transferLeadership(this.node, target);
  }

  /** Fails requests whose deadline has passed. It never waits for the disk, which may hang. */
  async #runRequestTimeouts(): Promise<void> {
    const { clock } = this.ports;
    while (!this.isStopped) {
      await clock.sleep(TIMEOUT_POLL_MS);
      const now = clock.now();
      this.#pending.expire(now, this.term);
      this.waiters.expire(now);
      this.membership.expire(now);
      this.watches.expire(now);
    }
  }

  /** Stops permanently, for example because the member was removed from the cluster. */
  leave(reason: RaftkvError): void {
    this.ports.logger.warn(
      { memberId: this.memberId.toString(16), code: reason.code },
      reason.message,
    );
    this.node.raft.stop();
    this.#onFailure(reason);
  }

  async measure(): Promise<void> {
    this.#dbSizeBytes = await this.disk.keySpace.sizeBytes();
    await this.measureFreeSpace();
  }

  async measureFreeSpace(): Promise<void> {
    this.#freeBytes = await this.#reclaimer.freeBytes();
  }

  /**
   * Stops, fails pending requests, and closes the disk, even if it rejects. All acknowledged writes
   * are durable. Idempotent.
   */
  stop(): Promise<void> {
    return (this.#stopping ??= this.#stop());
  }

  async #stop(): Promise<void> {
    this.node.raft.stop();
    this.#releaseClients();
    try {
      await this.node.stop();
      await this.#tasks;
      if (!this.node.raft.failure && !this.applier.isDamaged) await this.applier.flush();
    } finally {
      await this.disk.close();
    }
  }

  /** Fails all pending requests and closes the watches, so that clients use another member. */
  #releaseClients(): void {
    this.#pending.failAll();
    this.waiters.failAll();
    this.#leases.failAll();
    this.watches.close();
  }
}
