import { backoffMs } from '../lib/backoff.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import { onAbort } from '../lib/on-abort.js';
import { Resources } from '../lib/resources.js';
import { MemberError } from '../member/errors.js';
import { Member } from '../member/member.js';
import { RestartForRepair } from '../member/repair.js';
import { isDamage, LogElsewhereError, retryIfDamaged } from '../storage/errors.js';
import { assertNoData, readMemberMarker } from '../storage/member-store.js';
import {
  AbandonedClusterError,
  AddressChangedError,
  isSupersededError,
  type NewIdentity,
  RemovedWithOwnLogError,
} from './decision.js';
import { JoiningMember, randomId } from './joining-member.js';
import { decideForUnusableData } from './member-rules.js';
import { MemberMonitor } from './monitor.js';
import type { LifecyclePorts, Site } from './ports.js';
import { markFlagAsUsed, repairIfDue, type RepairTrigger } from './repair.js';
import { setDataAside } from './set-aside.js';
import { survey } from './survey.js';
import { SURVEY_BACKOFF } from './survey-pacing.js';

/** The states of a process. docs/contributing/design/lifecycle.md has their diagram. */
type State<Served = never> =
  /** Opens the data directory, and repairs the cluster if an operator has asked for it. */
  | { readonly name: 'opening'; readonly repair: RepairTrigger | null }
  /** Has no data, and looks for a cluster to join, bootstrap or restore. */
  | { readonly name: 'joining'; readonly site: Site<Served> }
  /** Loads or creates the data of a member, and opens the ports. */
  | {
      readonly name: 'starting';
      readonly site: Site<Served>;
      readonly identity: NewIdentity;
      readonly hasData: boolean;
    }
  /** Runs a member. When the member ends, `stateAfter` chooses the next state. */
  | { readonly name: 'running' }
  /**
   * The member's data is damaged or superseded. The process keeps the data until the cluster no
   * longer needs it.
   */
  | { readonly name: 'unusable'; readonly error: Error }
  /** Empties the data directory. */
  | { readonly name: 'emptying'; readonly reason: MemberError; readonly isKept: boolean }
  | { readonly name: 'failed'; readonly error: unknown };

const REPAIR_CANCELLED =
  'cancelled the repair, because the process is stopping; the data is unchanged. ' +
  'Start the member, and run `raftkv repair` again';

export interface Failure {
  readonly error: unknown;
  /**
   * The stage that the member had reached when the error occurred. `empty` means that the member
   * was running, but had not received its first snapshot yet.
   */
  readonly member: 'starting' | 'running' | 'empty';
  readonly isStatic: boolean;
  readonly hasWalDir: boolean;
}

/** Returns the state that the process enters after a member has ended or has failed to start. */
export function stateAfter({ error, member, isStatic, hasWalDir }: Failure): State {
  const failed = { name: 'failed', error } as const;
  if (error instanceof RestartForRepair) return { name: 'opening', repair: 'command' };
  if (error instanceof AddressChangedError) return { name: 'opening', repair: null };
  // A member of a static cluster cannot rejoin as a new member without an operator.
  if (isStatic) return failed;

  // With --wal-dir, a missing log does not count as lost, because the disk with that directory is
  // probably just not mounted.
  const isLogLost = error instanceof LogElsewhereError && !hasWalDir;
  if (isDamage(error) || isLogLost) {
    return member === 'starting' ? { name: 'unusable', error } : failed;
  }
  if (!(error instanceof MemberError)) return failed;
  const emptying = (isKept: boolean) => ({ name: 'emptying', reason: error, isKept }) as const;
  if (error instanceof AbandonedClusterError) return emptying(false);
  // If the member never received any data, discard its databases. Setting them aside would
  // overwrite the data of an earlier member in the folder `set-aside`.
  const isEmpty = member === 'empty';
  if (isSupersededError(error)) return isEmpty ? emptying(false) : { name: 'unusable', error };
  const hasEnded = error.code === 'MEMBER_REMOVED' || error.code === 'MEMBER_REPLACED';
  return hasEnded ? emptying(!isEmpty) : failed;
}

/**
 * Runs the members of a process, one after the other. The daemon, embedded nodes and the simulator
 * all use this class.
 *
 * Invariant: at most one member runs at a time, and no member runs after `stop` has resolved.
 */
export class Lifecycle<Served> {
  /**
   * The value that `MemberHost.serve` returned for the member that this process started most
   * recently. During a restart, this is still the value for the member that has stopped.
   */
  current!: Served;
  /** Everything that the current state has opened. */
  readonly #resources = new Resources();
  readonly #stopping = new AbortController();
  #restart: Promise<void> = Promise.resolve();
  #stop: Promise<void> | undefined;
  /**
   * The URLs of the previous member's peers. Surveys ask these URLs as well as the discovered ones,
   * because discovery may not find the new leader after a repair.
   */
  #formerPeerUrls: readonly string[] = [];
  /**
   * The member that this process started most recently. `stop` uses it to log that a repair was
   * accepted but never began. The field is cleared just before a repair begins, so that `stop` does
   * not report that repair as cancelled.
   */
  #member: Member | null = null;

  private constructor(private readonly ports: LifecyclePorts<Served>) {}

  /**
   * Starts this process's member, and resolves when it is running. If the start fails, this method
   * closes everything that it has opened, and then rejects.
   *
   * @param signal cancels the start
   */
  static async start<Served>(
    ports: LifecyclePorts<Served>,
    signal: AbortSignal = new AbortController().signal,
  ): Promise<Lifecycle<Served>> {
    const lifecycle = new Lifecycle(ports);
    const repair = ports.settings.forceNewCluster ? 'flag' : null;
    await lifecycle.#run({ name: 'opening', repair }, signal);
    return lifecycle;
  }

  /** Can be called several times. */
  stop(): Promise<void> {
    this.#stopping.abort();
    return (this.#stop ??= this.#restart.then(() => {
      if (this.#member?.repair.isAccepted) this.ports.logger.error({}, REPAIR_CANCELLED);
      return this.#resources.close();
    }));
  }

  /** Moves from state to state until a member runs. */
  async #run(state: State<Served>, signal: AbortSignal): Promise<void> {
    const { logger, waiting } = this.ports;
    const advance = async (): Promise<State<Served>> => {
      try {
        while (state.name !== 'running' && state.name !== 'failed') {
          signal.throwIfAborted();
          state = await this.#step(state, signal);
        }
        return state;
      } catch (error) {
        await this.#resources.close().catch((thrown: unknown) => {
          logger.error({ err: asError(thrown) }, 'failed to clean up after a failed start');
        });
        if (state.name === 'unusable') return { name: 'failed', error };
        // A second attempt opens the data again, but does not repeat a completed repair.
        if (state.name !== 'opening') state = { name: 'opening', repair: null };
        throw error;
      }
    };
    while (state.name !== 'failed') {
      if (state.name === 'running') return;
      state = await retryIfDamaged(advance, logger).catch((error: unknown) =>
        this.#stateAfter(error, 'starting'),
      );
    }
    await waiting.closeProbes();
    throw state.error;
  }

  /** Does the work of a state, and resolves to the next state. */
  #step(
    state: Exclude<State<Served>, { name: 'running' | 'failed' }>,
    signal: AbortSignal,
  ): Promise<State<Served>> {
    switch (state.name) {
      case 'opening':
        return this.#open(state.repair, signal);
      case 'joining':
        return this.#join(state.site, signal);
      case 'starting':
        return this.#start(state.site, state.identity, state.hasData, signal);
      case 'unusable':
        return this.#awaitReplacement(state.error, signal);
      case 'emptying':
        return this.#empty(state.reason, state.isKept);
    }
  }

  #stateAfter(error: unknown, member: Failure['member']): State {
    const { policy, settings } = this.ports;
    const isStatic = policy().kind === 'static';
    return stateAfter({ error, member, isStatic, hasWalDir: settings.hasWalDir });
  }

  async #open(repair: RepairTrigger | null, signal: AbortSignal): Promise<State<Served>> {
    const { logger, wallClock, random, network, settings } = this.ports;
    const site = await this.ports.open(this.#resources, signal);
    signal.throwIfAborted();
    const { disk } = site;
    this.#member = null;
    await repairIfDue(repair, {
      disk,
      logger,
      hasFlag: settings.forceNewCluster,
      newId: randomId(random),
      wallClock,
      describe: (url) => network.describePeer(url, signal),
    });
    const marker = await readMemberMarker(disk);
    if (marker?.created) {
      const { memberId, clusterId } = marker;
      const identity = { memberId, clusterId, initialMembers: [], joinedMembers: [] };
      return { name: 'starting', site, identity, hasData: true };
    }
    await assertNoData(disk);
    return { name: 'joining', site };
  }

  async #join(site: Site<Served>, signal: AbortSignal): Promise<State<Served>> {
    signal.throwIfAborted();
    const { waiting } = this.ports;
    const joining = new JoiningMember({
      ...this.ports,
      ...site,
      restorer: site.restorer(),
      signal,
      formerPeerUrls: this.#formerPeerUrls,
      onWait: (reason) => waiting.report(reason),
    });
    try {
      await waiting.openPeerPort(joining);
      return { name: 'starting', site, identity: await joining.run(), hasData: false };
    } finally {
      await waiting.closePeerPort();
    }
  }

  async #start(
    site: Site<Served>,
    identity: NewIdentity,
    hasData: boolean,
    signal: AbortSignal,
  ): Promise<State> {
    const { logger, settings } = this.ports;
    const ids = { memberId: formatId(identity.memberId), clusterId: formatId(identity.clusterId) };
    logger.info(ids, 'starting as member of a cluster');
    const host = await site.prepare(identity, hasData);
    const stopped = new AbortController();
    this.#resources.add(() => stopped.abort());
    const failed = new AbortController();
    let monitor!: MemberMonitor;
    const member = await Member.start(host.options, {
      ...host.ports,
      wallClock: this.ports.wallClock,
      onPeers: (peers) => monitor.setListed(peers),
      onFailure: (error) => failed.abort(error),
      beforeBootstrap: () => monitor.surveys.awaitInitialMembers(),
      beforeStart: async (loaded) => {
        if (settings.forceNewCluster) await markFlagAsUsed(site.disk);
        monitor = new MemberMonitor(loaded, {
          ...this.ports,
          clock: host.ports.clock,
          peerURLs: site.peerURLs,
          dataPath: site.disk.path,
          setPeers: (peers) => host.setPeers(peers),
          signal: stopped.signal,
        });
        await host.attach(loaded, monitor.handshake);
        await monitor.surveys.beforeStart(signal);
        signal.throwIfAborted();
        monitor.setListed();
        if (settings.initialCorruptCheck && !loaded.isDamaged) {
          await loaded.corruption.checkBeforeStart();
        }
      },
    });
    this.#resources.add(() => member.stop());
    signal.throwIfAborted();
    const stopping = new AbortController();
    const signals = { failed: failed.signal, stopping: stopping.signal };
    const served = await host.serve(member, monitor.answers, signals);
    this.#resources.add(() => member.selfManagement.handOver());
    this.#resources.add(() => stopping.abort());
    signal.throwIfAborted();
    this.current = served;
    this.#member = member;
    void monitor.run();
    onAbort(failed.signal, () => this.#onMemberEnded(member, monitor, failed.signal.reason));
    return { name: 'running' };
  }

  #onMemberEnded(member: Member, monitor: MemberMonitor, error: unknown): void {
    const { onRestarted, onFailure } = this.ports;
    const { signal } = this.#stopping;
    const isEmpty = member.consensus.configuration.voters.length === 0;
    const next = this.#stateAfter(error, isEmpty ? 'empty' : 'running');
    // Report the failure without closing anything first, because closing can hang on a failed disk.
    if (next.name === 'failed') return onFailure(asError(error));
    // Do not start another member if the process is stopping. A member can end during a shutdown if
    // `leavesOnStop` is set: it is removed from the cluster, and ends as soon as it applies that
    // removal.
    if (signal.aborted) return;
    // Forget the peers' URLs if the member stopped because its data has been superseded. This
    // replica might then be a clone of another replica, and a clone is allowed to join the
    // original's cluster only if the clone's own discovery finds that cluster.
    this.#formerPeerUrls = isSupersededError(error) ? [] : monitor.addresses.confirmedUrls;
    this.#restart = this.#restart
      .then(() => this.#resources.close())
      .then(() => this.#run(next, signal))
      .then(onRestarted, (thrown: unknown) => {
        if (thrown !== signal.reason) onFailure(asError(thrown));
      });
  }

  /**
   * Waits until the unusable data can be set aside. Meanwhile this replica answers no surveys.
   * Otherwise the other replicas could mistake it for an empty replica and bootstrap a cluster.
   */
  async #awaitReplacement(error: Error, signal: AbortSignal): Promise<State> {
    const { clock, logger, network, waiting, folders, policy, settings } = this.ports;
    const isDamaged = !isSupersededError(error);
    logger.error(
      { err: error },
      `the data of this member is ${isDamaged ? 'damaged' : 'superseded'}`,
    );
    await waiting.report(error.message);
    const marker = await folders.readMarker('current');
    const state = { marker, memberName: settings.name, error };
    let leaderUrls: readonly string[] = [];
    for (let retries = 0; ; retries++) {
      const found = await survey(network.discovery(signal), marker?.memberId ?? 0n, leaderUrls);
      signal.throwIfAborted();
      const decision = decideForUnusableData(state, found, policy());
      if (decision.kind === 'fail') return { name: 'failed', error };
      if (decision.kind !== 'wait') break;
      ({ leaderUrls } = decision);
      await waiting.report(decision.reason);
      await clock.sleep(backoffMs(SURVEY_BACKOFF, retries), signal);
    }
    const text = 'the data of this member is damaged, and the other members have a leader';
    const reason = error instanceof MemberError ? error : new MemberError('MEMBER_DATA_LOST', text);
    return { name: 'emptying', reason, isKept: true };
  }

  async #empty(reason: MemberError, isKept: boolean): Promise<State> {
    const { logger, folders, wallClock } = this.ports;
    const fields = { code: reason.code, reason: reason.message };
    logger.warn(fields, 'this member cannot continue; rejoining the cluster as a new member');
    // A member that has applied its own removal has a prefix of the cluster's log.
    const isRedundant =
      reason.code === 'MEMBER_REMOVED' && !(reason instanceof RemovedWithOwnLogError);
    await (isKept ? setDataAside(folders, wallClock(), isRedundant) : folders.discard());
    return { name: 'opening', repair: null };
  }
}
