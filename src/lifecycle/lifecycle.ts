import { backoffMs } from '../lib/backoff.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import { onAbort } from '../lib/on-abort.js';
import { Resources } from '../lib/resources.js';
import { MemberError } from '../member/errors.js';
import { Member } from '../member/member.js';
import { isDamage } from '../member/member-disk.js';
import { RestartForRepair } from '../member/repair.js';
import { LogElsewhereError } from '../storage/errors.js';
import { assertNoData, readMemberMarker } from '../storage/member-store.js';
import { decide } from './decide.js';
import {
  AbandonedClusterError,
  AddressChangedError,
  isSupersededError,
  type NewIdentity,
} from './decision.js';
import { JoiningMember, randomId, SURVEY_BACKOFF } from './joining-member.js';
import { MemberMonitor } from './monitor.js';
import type { LifecyclePorts, Site } from './ports.js';
import { markFlagAsUsed, repairIfDue, type RepairTrigger } from './repair.js';
import { setDataAside } from './set-aside.js';
import { survey } from './survey.js';

/** docs/design/lifecycle.md draws these states. */
type State<Served> =
  /** Opens the data directory, and repairs the cluster if an operator has asked for it. */
  | { readonly name: 'opening'; readonly repair: RepairTrigger | null }
  /** Has no data, and looks for a cluster to join, bootstrap or restore. */
  | { readonly name: 'joining'; readonly site: Site<Served> }
  /** Loads or creates the data of its member, and opens the ports. */
  | {
      readonly name: 'starting';
      readonly site: Site<Served>;
      readonly identity: NewIdentity;
      readonly hasData: boolean;
    }
  /** Its member runs, and a MemberMonitor checks whether it may stay. */
  | { readonly name: 'running' }
  /** Its data are damaged or superseded, and are kept until the cluster can do without them. */
  | { readonly name: 'unusable'; readonly error: Error }
  /** Empties the data directory. */
  | { readonly name: 'emptying'; readonly reason: MemberError; readonly isKept: boolean }
  | { readonly name: 'failed'; readonly error: unknown };

export interface Failure {
  readonly error: unknown;
  /** `empty` is a running member that has not received its first snapshot yet. */
  readonly member: 'starting' | 'running' | 'empty';
  readonly isStatic: boolean;
  readonly hasWalDir: boolean;
}

/** The state that follows when a member ends, or cannot start. */
export function stateAfter({ error, member, isStatic, hasWalDir }: Failure): State<never> {
  const failed = { name: 'failed', error } as const;
  if (error instanceof RestartForRepair) return { name: 'opening', repair: 'command' };
  if (error instanceof AddressChangedError) return { name: 'opening', repair: null };
  // A member of a static cluster cannot join by itself.
  if (isStatic) return failed;

  // With --wal-dir, a missing log is more likely a disk that is not mounted.
  const isLogLost = error instanceof LogElsewhereError && !hasWalDir;
  if (isDamage(error) || isLogLost) {
    return member === 'starting' ? { name: 'unusable', error } : failed;
  }
  if (!(error instanceof MemberError)) return failed;
  const emptying = (isKept: boolean) => ({ name: 'emptying', reason: error, isKept }) as const;
  if (error instanceof AbandonedClusterError) return emptying(false);
  // Empty databases must not replace data that were set aside earlier.
  const isEmpty = member === 'empty';
  if (isSupersededError(error)) return isEmpty ? emptying(false) : { name: 'unusable', error };
  const hasEnded = error.code === 'MEMBER_REMOVED' || error.code === 'MEMBER_REPLACED';
  return hasEnded ? emptying(!isEmpty) : failed;
}

/**
 * The members that a process runs, one after the other. The daemon, embedded nodes and the
 * simulator all use this class.
 *
 * Invariant: at most one member runs, and none after `stop` has resolved.
 */
export class Lifecycle<Served> {
  /**
   * What `MemberHost.serve` has returned for the latest member. During a restart, that member has
   * already stopped.
   */
  current!: Served;
  /** Everything that the current state has opened. */
  readonly #resources = new Resources();
  readonly #stopping = new AbortController();
  #restart: Promise<void> = Promise.resolve();
  #stop: Promise<void> | undefined;
  /** The URLs of the last member's peers. After a repair, discovery may not show the new leader. */
  #formerPeerUrls: readonly string[] = [];

  private constructor(private readonly ports: LifecyclePorts<Served>) {}

  /**
   * Resolves when the first member runs. When it rejects, everything is closed again.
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
    return (this.#stop ??= this.#restart.then(() => this.#resources.close()));
  }

  /** Moves from state to state until a member runs. */
  async #run(first: State<Served>, signal: AbortSignal): Promise<void> {
    const { logger, waiting } = this.ports;
    let state = first;
    while (state.name !== 'running') {
      if (state.name === 'failed') {
        await waiting.closeProbes();
        throw state.error;
      }
      const isUnusable = state.name === 'unusable';
      try {
        signal.throwIfAborted();
        state = await this.#step(state, signal);
      } catch (error) {
        await this.#resources.close().catch((thrown: unknown) => {
          logger.error({ err: asError(thrown) }, 'failed to clean up after a failed start');
        });
        state = isUnusable ? { name: 'failed', error } : this.#stateAfter(error, 'starting');
      }
    }
  }

  #step(state: State<Served>, signal: AbortSignal): Promise<State<Served>> | State<Served> {
    switch (state.name) {
      case 'opening':
        return this.#open(state.repair, signal);
      case 'joining':
        return this.#join(state.site, signal);
      case 'starting':
        return this.#start(state, signal);
      case 'unusable':
        return this.#awaitReplacement(state.error, signal);
      case 'emptying':
        return this.#empty(state.reason, state.isKept);
      case 'running':
      case 'failed':
        return state;
    }
  }

  #stateAfter(error: unknown, member: Failure['member']): State<Served> {
    const { policy, settings } = this.ports;
    const isStatic = policy().kind === 'static';
    return stateAfter({ error, member, isStatic, hasWalDir: settings.hasWalDir });
  }

  async #open(repair: RepairTrigger | null, signal: AbortSignal): Promise<State<Served>> {
    const { logger, wallClock, random, network, settings } = this.ports;
    const site = await this.ports.open(this.#resources, signal);
    signal.throwIfAborted();
    const { disk } = site;
    await repairIfDue(repair, {
      disk,
      logger,
      hasFlag: settings.forceNewCluster,
      newId: randomId(random),
      wallClock,
      describe: (url) => network.describePeer(url, signal),
    });
    const marker = await readMemberMarker(disk);
    if (!marker?.created) {
      await assertNoData(disk);
      return { name: 'joining', site };
    }
    const { memberId, clusterId } = marker;
    const identity = { memberId, clusterId, initialMembers: [], joinedMembers: [] };
    return { name: 'starting', site, identity, hasData: true };
  }

  async #join(site: Site<Served>, signal: AbortSignal): Promise<State<Served>> {
    const { network, waiting, policy, settings } = this.ports;
    const restorer = site.restorer();
    const openPeerPort = () => waiting.openPeerPort(() => joining.describe());
    const joining = new JoiningMember({
      ...this.ports,
      ...settings,
      ...site,
      restorer,
      formerPeerUrls: this.#formerPeerUrls,
      discovery: network.discovery(signal),
      admit: (url, args) => network.admit(url, args, signal),
      hasNewAddress: () => network.hasNewAddress(),
      onWait: async (reason) => {
        await openPeerPort();
        await waiting.report(reason);
      },
    });
    try {
      // Do not open the ports yet for a static member that restores nothing. It usually starts at
      // once, and clients would find a port without gRPC.
      if (policy().kind === 'selfManaged' || restorer) await openPeerPort();
      return { name: 'starting', site, identity: await joining.run(signal), hasData: false };
    } finally {
      await waiting.closePeerPort();
    }
  }

  async #start(
    { site, identity, hasData }: State<Served> & { readonly name: 'starting' },
    signal: AbortSignal,
  ): Promise<State<Served>> {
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
      onPeers: (peers) => monitor.setListed(peers),
      onFailure: (error) => failed.abort(error),
      beforeBootstrap: () => monitor.awaitInitialMembers(),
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
        await monitor.checkBeforeStart(signal);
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
    const served = await host.serve(member, monitor, signals);
    this.#resources.add(() => member.selfManagement.handOver());
    this.#resources.add(() => stopping.abort());
    signal.throwIfAborted();
    this.current = served;
    void monitor.run();
    onAbort(failed.signal, () => this.#onMemberEnded(member, monitor, failed.signal.reason));
    return { name: 'running' };
  }

  #onMemberEnded(member: Member, monitor: MemberMonitor, error: unknown): void {
    const { onRestarted, onFailure } = this.ports;
    const { signal } = this.#stopping;
    const isEmpty = member.consensus.configuration.voters.length === 0;
    const next = this.#stateAfter(error, isEmpty ? 'empty' : 'running');
    // Nothing is closed first, because a disk that has failed may hang.
    if (next.name === 'failed') return onFailure(asError(error));
    // The process is stopping. A member that leaves its cluster on stop is removed during that
    // time.
    if (signal.aborted) return;
    // A copy must not join the cluster of its original, unless its own discovery shows that
    // cluster.
    this.#formerPeerUrls = isSupersededError(error) ? [] : monitor.confirmedUrls;
    this.#restart = this.#restart
      .then(() => this.#resources.close())
      .then(() => this.#run(next, signal))
      .then(onRestarted, (thrown: unknown) => {
        if (thrown !== signal.reason) onFailure(asError(thrown));
      });
  }

  /**
   * The replica answers no surveys in this state, so that no other replica assumes it is empty and
   * bootstraps a cluster.
   */
  async #awaitReplacement(error: Error, signal: AbortSignal): Promise<State<Served>> {
    const { clock, logger, network, waiting, folders, policy, settings } = this.ports;
    const isDamaged = !isSupersededError(error);
    logger.error(
      { err: error },
      `the data of this member are ${isDamaged ? 'damaged' : 'refused'}`,
    );
    await waiting.report(error.message);
    const memberId = (await folders.readMarker('current'))?.memberId ?? null;
    const state = { name: 'unusable', memberId, memberName: settings.name, error } as const;
    let leaderUrls: readonly string[] = [];
    for (let retries = 0; ; retries++) {
      const found = await survey(network.discovery(signal), memberId ?? 0n, leaderUrls);
      signal.throwIfAborted();
      const decision = decide(state, found, policy());
      if (decision.kind === 'fail') return { name: 'failed', error };
      if (decision.kind === 'setAside') break;
      ({ leaderUrls } = decision);
      await waiting.report(decision.reason);
      await clock.sleep(backoffMs(SURVEY_BACKOFF, retries), signal);
    }
    const text = 'the data of this member are damaged, and the others have a leader';
    const reason = error instanceof MemberError ? error : new MemberError('MEMBER_DATA_LOST', text);
    return { name: 'emptying', reason, isKept: true };
  }

  async #empty(reason: MemberError, isKept: boolean): Promise<State<Served>> {
    const { logger, folders, wallClock } = this.ports;
    const fields = { code: reason.code, reason: reason.message };
    logger.warn(fields, 'this member has ended, joining again as a new one');
    await (isKept ? setDataAside(folders, wallClock()) : folders.discard());
    return { name: 'opening', repair: null };
  }
}
