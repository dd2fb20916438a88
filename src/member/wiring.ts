import type { Command } from '../kv/commands.js';
import type { RaftkvError } from '../lib/errors.js';
import type { ForwardedRequest, ForwardedResponse } from '../raft/messages.js';
import { RaftNode } from '../raft/node.js';
import type { PeerRequest, PeerResponse } from '../rpc/generated/raftkv.raft.js';
import { Applier } from './apply/applier.js';
import { Flusher } from './apply/flusher.js';
import { MemberAuth, Tokens } from './auth.js';
import { Autopilot } from './autopilot/autopilot.js';
import { ChangeReporter } from './autopilot/change-reporter.js';
import { SelfManagement } from './autopilot/self-management.js';
import type { Propose } from './calls.js';
import { requireSupported } from './command-version.js';
import type { LocalContext, MemberContext } from './context.js';
import type { Environment } from './environment.js';
import { stoppedError } from './errors.js';
import { KnownMembers } from './identity/known-members.js';
import { MemberIdentity } from './identity/member-identity.js';
import { keepPublished, runPublisher } from './identity/publisher.js';
import { Checkpoints } from './leases/checkpoints.js';
import { Leases } from './leases/leases.js';
import { Lessor } from './leases/lessor.js';
import { AutoCompactor } from './maintenance/auto-compactor.js';
import { CorruptionChecker } from './maintenance/corruption-check.js';
import { Maintenance } from './maintenance/maintenance.js';
import { runMaintenance } from './maintenance/periodic.js';
import type { MemberDisk } from './member-disk.js';
import { Membership } from './membership/membership.js';
import { ReconfigurationQueue } from './membership/reconfiguration.js';
import { Repair } from './repair.js';
import { PendingProposals } from './requests/proposals.js';
import { Proposer } from './requests/proposer.js';
import { ReadBarrier } from './requests/read-barrier.js';
import { Queries } from './requests/reads.js';
import { RequestDurations } from './requests/request-durations.js';
import { runRequestTimeouts } from './requests/timeouts.js';
import { DiskSpace } from './space/disk-space.js';
import { NoSpaceAlarm } from './space/no-space-alarm.js';
import { SpaceReclaimer } from './space/space-reclaimer.js';
import type { ConfirmMajority } from './status/checks.js';
import { StatusReporter } from './status/cluster-status.js';
import { HealthCheck } from './status/health-check.js';
import { runMajorityCheck } from './status/majority-check.js';
import { runWatchCatchUp } from './watches/catch-up.js';
import { WatchHub } from './watches/hub.js';

export type MemberParts = ReturnType<typeof wire>;

/**
 * Creates the parts of a member and passes each part its dependencies. This is the only function
 * that knows all the parts, so it is written as one list to be read from top to bottom.
 *
 * A part receives a dependency directly if the dependency is created first. Otherwise it receives a
 * callback. None of those callbacks is called before `wire` has returned.
 *
 * @param onFailure called when consensus has stopped because of an error
 * @param leave stops the member permanently
 */
export function wire(
  local: LocalContext,
  environment: Environment,
  { keySpace, raftStore, loaded, requirePresent }: MemberDisk,
  onFailure: (error: Error) => void,
  leave: (reason: RaftkvError) => void,
) {
  const { memberId, clock, scheduler, random, logger, peerClient, tuning } = local;
  const { transport } = environment;
  const kv = () => keySpace.kv;
  const fail = (error: unknown): void => node.fail(error);
  const propose: Propose = (kind, request, call, done) =>
    proposer.propose(kind, request, call, done);

  // Consensus, and the parts that apply committed entries

  const pending = new PendingProposals(random.below(2 ** 48 - 1));
  const watches = new WatchHub(kv(), {
    random,
    clock,
    slice: scheduler,
    turnChanges: tuning.watchTurnChanges,
  });
  const tokens = new Tokens(clock, local.tokenTtlMs, (): number => barrier.caughtUpAt);
  kv().auth.listener = tokens;
  const applier = new Applier(local, keySpace, pending, watches, { onMembers, onCommandVersion });
  const node: RaftNode = new RaftNode(memberId, loaded, local.raft, {
    clock,
    random,
    store: raftStore,
    transport,
    stateMachine: applier,
    onForwardedRequest: answerForwarded,
    onDivergence,
    onConfiguration: () => knownMembers.refreshAddresses(),
    logger: logger.child({ component: 'raft' }),
    onFailure,
  });
  const context: MemberContext = {
    ...local,
    consensus: node.status,
    kv,
    members: () => kv().members(),
    lastApplied: () => applier.lastApplied,
  };

  // Space

  const reclaimer = new SpaceReclaimer(context, keySpace, () => environment.disk.freeBytes());
  const updateAlarm = (): Promise<void> => noSpaceAlarm.update();
  const confirmMajority: ConfirmMajority = (sets, ids) => reporter.confirmMajority(sets, ids);
  const diskSpace = new DiskSpace(
    context,
    node,
    keySpace,
    reclaimer,
    updateAlarm,
    confirmMajority,
    leave,
  );
  const noSpaceAlarm = new NoSpaceAlarm(context, diskSpace, propose);

  // Writes and reads

  const durations = new RequestDurations(clock);
  const proposer = new Proposer(context, node, pending, noSpaceAlarm, durations);
  const barrier = new ReadBarrier(context, node, applier.waiters);
  const queries = new Queries(context, applier, barrier, durations);
  const auth = new MemberAuth(context, tokens);

  // Leases

  const checkpoints = new Checkpoints(context, propose);
  const lessor = new Lessor(context, barrier, auth, checkpoints, propose);
  kv().leases.onGranted = (lease) => lessor.onGranted(lease);
  const leases = new Leases(context, node, lessor, barrier, queries, propose);

  // Membership

  const knownMembers = new KnownMembers(context, raftStore, fail, environment.onPeers);
  const isMovingVotes = (): boolean => autopilot?.isMovingVotes ?? false;
  const queue = new ReconfigurationQueue(
    context,
    node,
    applier,
    auth,
    isMovingVotes,
    confirmMajority,
  );
  const isStopping = (): boolean => selfManagement.hasBegunHandOver;
  const membership = new Membership(context, node, pending, barrier, queue, isStopping, leave);
  const identity = new MemberIdentity(context, raftStore, node, knownMembers, leave, onDivergence);
  const autopilot = local.selfManagement && new Autopilot(context, node, queue);
  const changes = new ChangeReporter(context);

  // Maintenance

  const flusher = new Flusher(context, applier, diskSpace);
  const maintenance = new Maintenance(context, applier, flusher, reclaimer, diskSpace, propose);
  const { autoCompaction } = local;
  const compactor =
    autoCompaction && new AutoCompactor(context, autoCompaction, environment, propose);
  const hashKV = (revision: number) => maintenance.hashKV(revision);
  const corruption = new CorruptionChecker(context, hashKV, propose);

  // Status, and the parts that ask other members for their status

  const hasVacancy = () => autopilot?.hasVacancy ?? false;
  const healthCheck = new HealthCheck(context, node);
  const reporter = new StatusReporter(context, maintenance, healthCheck, hasVacancy, applier);
  const selfManagement = new SelfManagement(context, node, transport, membership, reporter);
  const repair = new Repair(context, node, reporter, leave);

  // Event handlers, which pass each event to the parts that need it

  /** @param command the membership change that was applied, or null if a snapshot was installed */
  function onMembers(command: Command | null): void {
    // The watch hub is closed while the key space is damaged. A snapshot replaces the damaged data,
    // so reopen the hub.
    if (command === null && !node.status.isStopped) watches.reopen();
    if (command === null) lessor.onReplaced();
    identity.saveTimeline();
    knownMembers.onChanged();
    membership.onApplied(command);
    changes.onApplied(command);
    identity.onMembers();
  }

  function onDivergence(peer: bigint): void {
    corruption.reportDiverged(peer);
  }

  function onCommandVersion(used: number): void {
    if (!kv().removedMembers.has(memberId)) requireSupported(used, local.commandVersion);
    logger.info({ commandVersion: used }, 'enabled the features that all members support');
  }

  /** Answers a request that a peer has forwarded here because this member is the leader. */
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

  /** Answers a peer's request for information about this member. */
  async function callPeer({ originId, request }: PeerRequest): Promise<PeerResponse | null> {
    switch (request?.case) {
      case 'status': {
        if (request.value.isRepairing) repair.onAnnounced(originId);
        if (request.value.asksAboutWork && reporter.describeWork) {
          return { memberId, response: { case: 'work', value: await reporter.describeWork() } };
        }
        const { callsVoters, healthMaxAgeMs } = request.value;
        const value = await (callsVoters ? reporter.callVoters() : reporter.answer(healthMaxAgeMs));
        return { memberId, response: { case: 'status', value } };
      }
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
  function start(): Promise<unknown> {
    // Defer the failure, because `onDamage` is called in the middle of a read, and `fail` would
    // synchronously run the callbacks of all waiting clients.
    keySpace.onDamage = (error) => clock.defer(() => fail(error));
    if (keySpace.damage) {
      logger.error(
        { err: keySpace.damage.error },
        'the data of this member is damaged, waiting for a snapshot from the leader',
      );
      watches.close();
      node.requestSnapshot();
    }
    identity.saveTimeline();
    knownMembers.onChanged();
    node.start();
    const published = runPublisher(context, identity, barrier, propose);
    const tasks = [
      flusher.run(),
      runRequestTimeouts(context, [
        local.admission,
        pending,
        applier.waiters,
        knownMembers,
        watches,
      ]),
      published.then(() => selfManagement.run()),
      published.then(() => keepPublished(context, identity, propose)),
      ...(autopilot ? [autopilot.run()] : []),
      ...(compactor ? [compactor.run(published)] : []),
      runMajorityCheck(context, reporter),
      leases.run(),
      runWatchCatchUp(context, watches),
      runMaintenance(context, applier, async () => {
        corruption.step();
        await requirePresent();
        await diskSpace.step();
        noSpaceAlarm.step();
        await keySpace.views.limit(clock.now(), diskSpace.isLow);
      }),
      // Reclaiming space is a separate task, because the steps above must not wait for it.
      runMaintenance(context, applier, async () => {
        if (await reclaimer.reclaim()) await diskSpace.measure();
        await reclaimer.limitManifest();
      }),
      peerClient
        ? identity.connectToPeers(peerClient, environment.beforeBootstrap)
        : Promise.resolve(),
    ];
    return Promise.all(tasks.map((task) => task.catch(fail)));
  }

  /** Fails all pending requests and closes the watches, so that clients use another member. */
  function releaseClients(): void {
    local.admission.failAll(stoppedError());
    pending.failAll();
    applier.waiters.failAll();
    leases.failAll();
    watches.close();
  }

  // The parts that Member uses. Tests reach them through `Member.inspect`.
  return {
    context,
    environment,
    node,
    applier,
    watches,
    proposer,
    barrier,
    queries,
    leases,
    checkpoints,
    knownMembers,
    membership,
    selfManagement,
    identity,
    maintenance,
    corruption,
    repair,
    reporter,
    auth,
    peerHandler: { ...node.peerHandler, callPeer },
    meters: {
      requests: durations,
      proposals: proposer,
      applies: applier.slowApplies,
      readIndexes: barrier.counts,
      leases: lessor.counts,
      watches,
      automaticChanges: changes.counts,
      compactions: flusher.durations,
    },
    start,
    releaseClients,
  };
}
