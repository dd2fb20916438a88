import type { Command } from '../kv/commands.js';
import type { KeySpaceHash } from '../kv/hash.js';
import type { RaftkvError } from '../lib/errors.js';
import type { ForwardedRequest, ForwardedResponse } from '../raft/messages.js';
import { RaftNode } from '../raft/node.js';
import type { PeerRequest, PeerResponse } from '../rpc/generated/raftkv.raft.js';
import type { MemberStatus } from '../rpc/generated/raftkv.status.js';
import { promised, type Propose } from './api.js';
import { Applier } from './apply/applier.js';
import { Flusher } from './apply/flusher.js';
import { authOf, Tokens } from './auth.js';
import { commandVersionOf, requireUpToDate } from './command-version.js';
import type { Environment } from './environment.js';
import { Checkpoints } from './leases/checkpoints.js';
import { Leases } from './leases/leases.js';
import { Lessor } from './leases/lessor.js';
import { AutoCompactor } from './maintenance/auto-compactor.js';
import { CorruptionChecker } from './maintenance/corruption-check.js';
import { Maintenance } from './maintenance/maintenance.js';
import { runMaintenance } from './maintenance/periodic.js';
import type { MemberDisk } from './member-disk.js';
import { Autopilot } from './membership/autopilot.js';
import { ChangeReporter } from './membership/change-reporter.js';
import { KnownMembers } from './membership/known-members.js';
import { runMajorityCheck } from './membership/lost-majority.js';
import { MemberTimeline } from './membership/member-timeline.js';
import { MemberIncarnations } from './membership/member-incarnations.js';
import { Membership } from './membership/membership.js';
import { PeerAddresses } from './membership/peer-addresses.js';
import { runPublisher } from './membership/publisher.js';
import { ReconfigurationQueue } from './membership/reconfiguration.js';
import { SelfManagement } from './membership/self-management.js';
import {
  DEFAULT_MAX_LEARNERS,
  DEFAULT_TOKEN_TTL_MS,
  type MemberOptions,
  requestTimeoutMs,
} from './options.js';
import { PendingProposals } from './requests/proposals.js';
import { Proposer } from './requests/proposer.js';
import { Queries, ReadBarrier, runHash } from './requests/reads.js';
import { RequestDurations } from './requests/request-durations.js';
import { runRequestTimeouts } from './requests/timeouts.js';
import { WriteCosts } from './requests/write-costs.js';
import { DiskSpace } from './space/disk-space.js';
import { DiskUsage } from './space/disk-usage.js';
import { NoSpaceAlarm } from './space/no-space-alarm.js';
import { SpaceReclaimer } from './space/space-reclaimer.js';
import { StatusReporter } from './status/cluster-status.js';
import { MaintenanceMeters, metersOf } from './status/meters.js';
import { runWatchCatchUp } from './watches/catch-up.js';
import { WatchHub } from './watches/hub.js';

/** How the parts end their member. */
interface Lifecycle {
  /** Consensus has stopped because of an error. */
  readonly onFailure: (error: Error) => void;
  /** Stops the member permanently. */
  readonly leave: (reason: RaftkvError) => void;
}

export type Wiring = ReturnType<typeof wire>;

/**
 * Creates the parts of a member, and gives each what it uses. This is the only place that knows all
 * of them, so it is one list, to be read from the top.
 *
 * A part receives the parts above it directly, and those below it as functions. None of these is
 * called before this function has returned.
 */
export function wire(
  options: MemberOptions,
  environment: Environment,
  { keySpace, raftStore, loaded }: MemberDisk,
  { onFailure, leave }: Lifecycle,
) {
  const { clock, random, logger, peerClient = null, onPeers = () => undefined } = environment;
  const { memberId, clusterId, quotaBytes, maxMemoryBytes, tuning = {} } = options;
  const { electionTimeoutMs, heartbeatIntervalMs } = options.raft;
  const timeoutMs = requestTimeoutMs(options);
  const commandVersion = commandVersionOf(options);

  // A snapshot replaces the state machine, so the parts ask for it each time.
  const kv = () => keySpace.kv;
  const members = () => keySpace.kv.members();
  const lastApplied = () => applier.lastApplied;
  const propose: Propose = (kind, request, call, done) =>
    proposer.propose(kind, request, call, done);
  const linearizableRead = (): Promise<void> => promised((done) => barrier.pass(done));
  const hashKV = (revision: number): Promise<KeySpaceHash> =>
    promised((done) => applier.read((current) => runHash(current, clock, revision, done)));

  // Consensus, and what it applies

  const pending = new PendingProposals(random.below(2 ** 48 - 1));
  const watches = new WatchHub(keySpace.kv, {
    random,
    clock,
    turnChanges: tuning.watchTurnChanges,
  });
  const tokens = new Tokens(clock, options.tokenTtlMs ?? DEFAULT_TOKEN_TTL_MS);
  keySpace.kv.auth.listener = tokens;
  const applier = new Applier({
    clock,
    logger,
    tuning,
    slowApplyMs: options.slowApplyMs,
    keySpace,
    pending,
    watches,
    events: { onMembers, onTimeline: () => timeline.save(), onCommandVersion },
  });
  const node: RaftNode = new RaftNode(memberId, loaded, options.raft, {
    clock,
    random,
    store: raftStore,
    transport: environment.transport,
    stateMachine: applier,
    onForwardedRequest: answerForwarded,
    onConfiguration: () => peerAddresses.refresh(),
    logger: logger.child({ component: 'raft' }),
    onFailure,
  });
  const consensus = node.status;
  const { log } = consensus;

  // Space

  const reserveBytes = options.leastFreeBytes ?? 0;
  const reclaimer = new SpaceReclaimer({
    consensus,
    keySpace,
    measureFreeBytes: () => environment.disk.freeBytes(),
  });
  const usage = new DiskUsage({
    sizeBytes: () => keySpace.sizeBytes(),
    freeBytes: () => reclaimer.freeBytes(),
    kv,
  });
  const diskSpace = new DiskSpace({
    memberId,
    clock,
    logger,
    electionTimeoutMs,
    reserveBytes,
    consensus,
    node,
    peerClient,
    usage,
    updateAlarm: () => noSpaceAlarm.update(),
    leave,
  });
  const noSpaceAlarm: NoSpaceAlarm = new NoSpaceAlarm({
    memberId,
    clock,
    logger,
    electionTimeoutMs,
    quotaBytes,
    maxMemoryBytes,
    reserveBytes,
    consensus,
    diskSpace,
    usage,
    kv,
    propose,
  });

  // Writes and reads

  const durations = new RequestDurations(clock);
  const costs = new WriteCosts(consensus);
  const proposer = new Proposer({
    clock,
    timeoutMs,
    maxRequestBytes: options.maxRequestBytes,
    consensus,
    node,
    pending,
    costs,
    noSpaceAlarm,
    durations,
    kv,
  });
  const barrier = new ReadBarrier({
    clock,
    timeoutMs,
    consensus,
    node,
    applier,
    waiters: applier.waiters,
  });
  const queries = new Queries({ clock, applier, barrier, durations });

  // Leases

  const checkpoints = new Checkpoints({ clock, logger, tuning, kv, propose });
  const lessor = new Lessor({
    clock,
    logger,
    electionTimeoutMs,
    consensus,
    barrier,
    checkpoints,
    leaseTable: () => keySpace.kv.leases,
    appliedTerm: () => keySpace.kv.appliedTerm,
    propose,
  });
  keySpace.kv.leases.onGranted = (lease) => lessor.start(lease);
  const leases = new Leases({
    clock,
    random,
    electionTimeoutMs,
    timeoutMs,
    consensus,
    node,
    lessor,
    queries,
    kv,
    propose,
    linearizableRead,
  });

  // Membership

  const { strictReconfigCheck: isStrict = true, maxLearners = DEFAULT_MAX_LEARNERS } = options;
  const knownMembers = new KnownMembers({
    members,
    store: raftStore,
    fail: (error) => node.fail(error),
  });
  const peerAddresses = new PeerAddresses({
    memberId,
    clock,
    electionTimeoutMs,
    log,
    knownMembers,
    lastApplied,
    onChange: onPeers,
  });
  const queue = new ReconfigurationQueue({
    memberId,
    clock,
    electionTimeoutMs,
    policy: { isStrict, maxLearners },
    consensus,
    node,
    applier,
    kv,
  });
  const membership = new Membership({
    memberId,
    clock,
    electionTimeoutMs,
    timeoutMs,
    isStrict,
    consensus,
    node,
    pending,
    barrier,
    queue,
    kv,
    leave,
  });
  const timeline = new MemberTimeline({
    commandVersion,
    logger,
    random,
    store: raftStore,
    kv,
    fail: (error) => node.fail(error),
  });
  const incarnations = new MemberIncarnations({
    memberId,
    clock,
    logger,
    random,
    heartbeatIntervalMs,
    store: raftStore,
    consensus,
    node,
    log,
    knownMembers,
    timeline,
    members,
    lastApplied,
    leave,
  });
  const autopilot =
    options.selfManagement &&
    new Autopilot({
      memberId,
      bootId: random.below(2 ** 48 - 1),
      voters: options.selfManagement.voters,
      clock,
      logger,
      electionTimeoutMs,
      heartbeatIntervalMs,
      consensus,
      node,
      queue,
      members,
    });
  const selfManagement = new SelfManagement({
    memberId,
    options: options.selfManagement,
    clock,
    logger,
    electionTimeoutMs,
    heartbeatIntervalMs,
    consensus,
    node,
    transport: environment.transport,
    membership,
    kv,
    statusOf: (peer): Promise<MemberStatus | undefined> => reporter.ask(peer),
  });
  const changes = new ChangeReporter({
    logger,
    members,
    onChange: environment.onMembershipChange,
  });

  // Maintenance

  const maintenanceMeters = new MaintenanceMeters();
  const flusher = new Flusher({
    clock,
    tuning,
    consensus,
    applier,
    usage,
    kv,
    onCompactionStep: (...step) => maintenanceMeters.onCompactionStep(...step),
  });
  const maintenance = new Maintenance({
    clock,
    quotaBytes,
    maxMemoryBytes,
    applier,
    flusher,
    reclaimer,
    usage,
    diskSpace,
    defragmentations: maintenanceMeters.defragmentations,
    kv,
    propose,
  });
  const { autoCompaction: policy } = options;
  const compactor = policy && new AutoCompactor({ policy, clock, logger, consensus, kv, propose });
  const corruption = new CorruptionChecker({
    memberId,
    clock,
    logger,
    timeoutMs,
    intervals: options.comparison,
    consensus,
    peerClient,
    kv,
    members,
    hashKV,
    propose,
  });

  // Status and metrics

  const reporter = new StatusReporter({
    memberId,
    clusterId,
    clock,
    electionTimeoutMs,
    quotaBytes,
    consensus,
    peerClient,
    membership,
    hasVacancy: () => autopilot?.hasVacancy ?? false,
    maintenance,
    usage,
    kv,
  });
  const meters = () =>
    metersOf({
      clock,
      electionTimeoutMs,
      changes,
      consensus,
      applier,
      slowApplies: applier.slowApplies,
      durations,
      proposer,
      barrier,
      lessor,
      watches,
      maintenance,
      maintenanceMeters,
      membership,
      kv,
    });

  // Events, and the parts that they concern

  /** @param command the applied change of members; null after a snapshot was installed */
  function onMembers(command: Command | null): void {
    // They are closed while the key space is damaged.
    if (command === null && !consensus.isStopped) watches.reopen();
    timeline.save();
    knownMembers.save();
    peerAddresses.refresh();
    membership.onApplied(command);
    changes.onApplied(command);
    incarnations.onMembers();
  }

  function onCommandVersion(used: number): void {
    if (!membership.isRemoved(memberId)) requireUpToDate(used, commandVersion);
    logger.info({ commandVersion: used }, 'enabled the features that all members support');
  }

  /** Answers a request that a peer has forwarded to this member as leader. */
  async function answerForwarded(
    request: ForwardedRequest['request'],
  ): Promise<ForwardedResponse['response']> {
    if (request?.case === 'leaseTimes') {
      const ttlSeconds = await lessor.answer(request.value.leases);
      return ttlSeconds && { case: 'leaseTimes', value: { ttlSeconds } };
    }
    const value = request && (await membership.answer(request.value));
    return value ? { case: 'memberChange', value } : undefined;
  }

  /** Answers a question of a peer about this member. */
  async function callPeer({ request }: PeerRequest): Promise<PeerResponse | null> {
    switch (request?.case) {
      case 'status':
        return { memberId, response: { case: 'status', value: reporter.describe() } };
      case 'diskSpace':
        return { memberId, response: { case: 'diskSpace', value: await diskSpace.answer() } };
      case 'hash':
        return {
          memberId,
          response: { case: 'hash', value: await corruption.answer(request.value) },
        };
      default:
        return null;
    }
  }

  /** Starts consensus and the long-running tasks. They end when consensus has stopped. */
  function start(): Promise<void>[] {
    timeline.save();
    knownMembers.save();
    peerAddresses.refresh();
    node.start();
    const self = {
      id: memberId,
      name: options.name,
      clientURLs: options.clientURLs,
      commandVersion,
    };
    const majorityCheck = {
      clock,
      logger,
      electionTimeoutMs,
      heartbeatIntervalMs,
      consensus,
      reporter,
    };
    const publisher = { self, clock, logger, consensus, incarnations, members, propose };
    return [
      flusher.run(),
      runRequestTimeouts({
        clock,
        consensus,
        expiring: [pending, applier.waiters, peerAddresses, watches],
      }),
      runPublisher({ ...publisher, timeline, linearizableRead }).then(() => selfManagement.run()),
      ...(autopilot ? [autopilot.run(), runMajorityCheck(majorityCheck)] : []),
      leases.run(),
      runWatchCatchUp({ clock, consensus, watches }),
      runMaintenance({ clock, consensus, applier }, async () => {
        compactor?.step();
        corruption.step();
        await diskSpace.step();
        noSpaceAlarm.step();
        await keySpace.views.limit(clock.now(), diskSpace.isLow);
      }),
      // A task of its own, because the steps above must not wait for it.
      runMaintenance({ clock, consensus, applier }, async () => {
        if (await reclaimer.reclaim()) await usage.measure();
      }),
      peerClient
        ? incarnations.introduce(peerClient, environment.beforeBootstrap)
        : Promise.resolve(),
    ];
  }

  /** Fails all pending requests and closes the watches, so that clients use another member. */
  function releaseClients(): void {
    pending.failAll();
    applier.waiters.failAll();
    leases.failAll();
    watches.close();
  }

  // What Member uses. Tests reach the same through `Member.inspect`.
  return {
    environment,
    node,
    applier,
    watches,
    usage,
    proposer,
    barrier,
    queries,
    leases,
    checkpoints,
    knownMembers,
    membership,
    selfManagement,
    incarnations,
    maintenance,
    corruption,
    reporter,
    auth: authOf(kv, tokens),
    peerHandler: { ...node.peerHandler, callPeer },
    linearizableRead,
    hashKV,
    meters,
    start,
    releaseClients,
  };
}
