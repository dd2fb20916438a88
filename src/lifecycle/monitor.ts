import { FIRST_ENTRY } from '../backup/format/reader.js';
import type { Clock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import { LimitedLog, type Logger } from '../lib/logger.js';
import { isSameCluster } from '../member/identity/cluster-identity.js';
import type { Member } from '../member/member.js';
import type { PeerAddress } from '../raft/ports.js';
import type { AdmitArgs } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import { decide } from './decide.js';
import { AddressChangedError, type MemberState, type Policy, type Stay } from './decision.js';
import { MemberHandshake } from './handshake.js';
import { hasMoved } from './member-rules.js';
import type { Network } from './ports.js';
import { addedMembers, isRunning } from './static-rules.js';
import { ask, hasAnswers, hasCluster, NO_ANSWER, type Survey, survey } from './survey.js';

/** How often a member checks whether a survey is due. Without a leader, a survey is always due. */
const POLL_MS = 500;
/** The interval of routine surveys, in election timeouts. */
const SECOND_CLUSTER_TIMEOUTS = 10;
/**
 * The interval of routine surveys for a follower that has found nothing new, in election timeouts.
 */
const CALM_TIMEOUTS = 60;
/** How long the first election waits for initial members, in election timeouts. */
const BOOTSTRAP_TIMEOUTS = 2;
const BOOTSTRAP_PAUSE_MS = 50;
const MAX_REPORTED_GAPS = 8;

export interface MonitorParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly network: Network;
  readonly policy: () => Policy;
  /** Where this member can be reached now. */
  readonly peerURLs: readonly string[];
  readonly dataPath: string;
  /** Gives the transport the addresses of all peers. */
  readonly setPeers: (peers: readonly PeerAddress[]) => void;
  /** Aborted when the member has stopped. */
  readonly signal: AbortSignal;
}

/**
 * Surveys the other processes on behalf of a member, and does what `decide` says: it stops the
 * member, or keeps it connected. It also answers their surveys.
 *
 * A replica uses the addresses that discovery shows until it has a leader and the member list has
 * its present URLs. So of any two members, either one finds the other by discovery, or both are in
 * the list. A connection in one direction is enough.
 */
export class MemberMonitor {
  readonly handshake: MemberHandshake;
  readonly #log: LimitedLog;
  readonly #isSelfManaged: boolean;
  /** The peers in the member list, and in the log. */
  #listed: readonly PeerAddress[];
  /** The peers that surveys have found. Their URLs replace the listed ones. */
  readonly #found = new Map<bigint, PeerAddress>();
  /** See MemberState. */
  #unconfirmedPeers: readonly PeerAddress[];
  #hasHadLeader = false;
  readonly #startedAt: number;
  #isRepairClaimed = false;
  /** The last routine survey had no gaps, and nothing that the next one must confirm. */
  #isCalm = false;
  /** The problems of the last routine survey. Undefined before the first. */
  #problems: { gaps: readonly string[]; undiscovered: readonly bigint[] } | undefined;

  constructor(
    private readonly member: Member,
    private readonly parts: MonitorParts,
  ) {
    const { clock, logger, policy } = parts;
    const { memberId, identity } = member;
    this.#log = new LimitedLog(logger, () => clock.now());
    this.#isSelfManaged = policy().kind === 'selfManaged';
    this.#startedAt = clock.now();
    this.#listed = member.knownMembers.peerAddresses();
    this.#unconfirmedPeers = this.#hasMoved ? this.#listed : [];
    this.handshake = new MemberHandshake({
      memberId,
      identity,
      clock,
      isRemoved: (id) => member.kv().removedMembers.has(id),
      peers: () => this.#peers,
      askForMembers: () => this.#askForMembers(),
      onRepairClaimed: () => (this.#isRepairClaimed = true),
    });
  }

  /** The URLs in the member list, unless this member may be a copy. */
  get confirmedUrls(): string[] {
    return this.#unconfirmedPeers.length > 0 ? [] : urlsIn(this.member.knownMembers.list());
  }

  /** Called with the peers in the member list at the start, and after each change. */
  setListed(peers = this.#listed): void {
    // Discovery may lack a new member.
    if (peers.length > this.#listed.length) this.#isCalm = false;
    this.#listed = peers;
    this.parts.setPeers(this.#peers);
  }

  // Answers to other processes

  describe(): MemberState['own'] {
    const { member } = this;
    const { memberId, consensus, identity, revision } = member;
    const isNew = consensus.lastApplied === 0 && member.members().length > 0;
    return {
      ...NO_ANSWER,
      id: memberId,
      peerURLs: this.parts.peerURLs,
      cluster: {
        clusterId: member.clusterId,
        memberId,
        members: member.knownMembers.list(),
        removedIds: [...member.kv().removedMembers],
        commandVersion: member.kv().commandVersion,
        timeline: identity.timeline,
        ancestorAuthVersions: member.kv().timeline.ancestorAuthVersions,
        isLeaderless: !consensus.hasActiveLeader(),
      },
      leaderId: consensus.leaderId ?? 0n,
      firstRevision: isNew ? revision : 0,
      revision,
      incarnationId: identity.incarnation.id,
      configuration: { outgoingVoters: [], ...consensus.configuration },
    };
  }

  /** Adds a replica that asks for it, if it answers at its URLs. This check catches a wrong URL. */
  async admit(args: AdmitArgs): Promise<ClusterDescription> {
    const { network, signal } = this.parts;
    for (const url of args.peerURLs) {
      const { id } = await network.describePeer(url, signal).catch((thrown: unknown) => {
        throw new Error(`it cannot be reached at ${url}: ${asError(thrown).message}`);
      });
      if (id !== args.id) throw new Error(`${formatId(id)} answers at its URL ${url}`);
    }
    await this.member.membership.admit(args);
    return this.describe().cluster;
  }

  // Surveys

  /**
   * Call this before the member starts. A sole voter needs no peer to lead, so a copy of its data
   * or old temporary files would accept writes until the first survey.
   *
   * @throws the reason why the member must not start
   */
  async checkBeforeStart(signal: AbortSignal): Promise<void> {
    const { memberId, consensus } = this.member;
    const policy = this.parts.policy();
    const state = this.#state();
    let found: Survey;
    if (policy.kind === 'static') {
      found = await this.#ask(urlsIn(addedMembers(state, policy)), signal);
    } else if (consensus.isVoter && consensus.otherVoters.length === 0) {
      const former = this.#listedUrls.filter((url) => !state.own.peerURLs.includes(url));
      found = await (policy.leavesOnStop
        ? survey(this.parts.network.discovery(signal), memberId, former)
        : this.#ask(former, signal));
    } else {
      return;
    }
    const decision = decide(state, found, policy);
    if (decision.kind === 'leave') throw decision.reason;
  }

  /**
   * Delays the first election of a static cluster until the other initial members have answered. A
   * member with data of another cluster may be restarting at this moment.
   */
  async awaitInitialMembers(): Promise<void> {
    const { member } = this;
    const { clock } = this.parts;
    const deadline = clock.now() + BOOTSTRAP_TIMEOUTS * member.electionTimeoutMs;
    let silent = this.#isSelfManaged ? [] : this.#listed;
    while (silent.length > 0 && clock.now() < deadline) {
      const found = await this.#ask(urlsIn(silent));
      const answers = found.answers.filter(hasCluster);
      if (!this.#decide(found) || isRunning(answers, member.clusterId)) return;
      silent = silent.filter(({ peerURLs }) => !answers.some(({ url }) => peerURLs.includes(url)));
      if (silent.length > 0) await clock.sleep(BOOTSTRAP_PAUSE_MS);
    }
  }

  /** Runs until the member stops. */
  async run(): Promise<void> {
    const { member } = this;
    const { clock, network } = this.parts;
    let routineAt = clock.now();
    let wasLeader = false;
    for (; !member.isStopped; await clock.sleep(POLL_MS)) {
      const { isLeader } = member;
      const isSettled = this.#observeLeader() && !this.#hasMoved;
      if (isSettled) this.#useMemberList();
      if (!isLeader) member.reporter.secondClusterUrl = '';
      const isNewLeader = isLeader && !wasLeader;
      const isDue = isNewLeader || clock.now() >= routineAt + this.#routineIntervalMs;
      const isRoutine = this.#isSelfManaged && isDue;
      wasLeader = isLeader;
      if (isSettled && !isRoutine && !this.#isRepairClaimed) continue;

      this.#isRepairClaimed = false;
      const found = await this.#survey();
      if (hasAnswers(found) && (await network.hasNewAddress()) && !member.isStopped) {
        return member.leave(new AddressChangedError());
      }
      const stay = this.#decide(found);
      if (stay === null) return;
      this.#logWarnings(stay);
      member.repair.removalKnownBy = stay.removalKnownBy;
      if (isRoutine) {
        this.#report(stay, found);
        routineAt = clock.now();
      }
      if (this.#isSelfManaged && !isSettled) await this.#reconnect(stay);
    }
  }

  #survey(): Promise<Survey> {
    const { member } = this;
    const { network, signal } = this.parts;
    if (!this.#isSelfManaged) return this.#ask(urlsIn(this.#peers));
    const known = [...this.confirmedUrls, ...this.#listedUrls, ...urlsIn(this.#peers)];
    return survey(network.discovery(signal), member.memberId, known);
  }

  #ask(urls: readonly string[], signal = this.parts.signal): Promise<Survey> {
    return ask(urls, (url) => this.parts.network.describePeer(url, signal), this.member.memberId);
  }

  /** Stops the member if it must leave. Returns null if the member has stopped for any reason. */
  #decide(found: Survey): Stay | null {
    if (this.member.isStopped) return null;
    const decision = decide(this.#state(), found, this.parts.policy());
    if (decision.kind === 'stay') return decision;
    this.member.leave(decision.reason);
    return null;
  }

  #state(): MemberState {
    const { member } = this;
    const { auth, consensus, identity, electionTimeoutMs } = member;
    const { lastIndex } = consensus.log;
    // An automatic restore can be repeated. A manual one creates members without `management`.
    const isRestored =
      identity.timeline.origin !== 0n && member.members().some(({ management }) => management);
    this.#observeLeader();
    return {
      name: 'member',
      own: this.describe(),
      dataPath: this.parts.dataPath,
      authVersion: auth.view.isEnabled ? auth.view.version : 0,
      hasNothingToLose: lastIndex === 0 || (isRestored && lastIndex === FIRST_ENTRY.index),
      hasHadLeader: this.#hasHadLeader,
      runningTimeouts: (this.parts.clock.now() - this.#startedAt) / electionTimeoutMs,
      unconfirmedPeers: this.#unconfirmedPeers.map(({ id }) => id),
    };
  }

  /** Returns whether the member has a leader. */
  #observeLeader(): boolean {
    if (this.member.consensus.leaderId === null) return false;
    this.#hasHadLeader = true;
    return true;
  }

  // Addresses

  /** The URLs of this member in the member list. */
  get #listedUrls(): string[] {
    return urlsIn(this.member.knownMembers.list().filter(({ id }) => id === this.member.memberId));
  }

  get #hasMoved(): boolean {
    const own = { id: this.member.memberId, peerURLs: this.parts.peerURLs };
    return this.#isSelfManaged && hasMoved(own, this.member.knownMembers.list());
  }

  /** The unconfirmed peers that discovery has not shown yet. The member does not call them. */
  get #missingPeers(): bigint[] {
    const removedIds = this.member.kv().removedMembers;
    const listed = this.#unconfirmedPeers.length > 0 ? this.#listed.map(({ id }) => id) : [];
    return listed.filter((id) => !this.#found.has(id) && !removedIds.has(id));
  }

  get #peers(): PeerAddress[] {
    const missing = this.#missingPeers.map((id) => ({ id, peerURLs: [] }));
    const all = [...this.#listed, ...missing, ...this.#found.values()];
    return [...new Map(all.map((peer) => [peer.id, peer])).values()];
  }

  #useMemberList(): void {
    const hasList = this.member.members().some(({ id }) => id === this.member.memberId);
    if (!hasList || this.#found.size + this.#unconfirmedPeers.length === 0) return;
    // A URL that has not changed since the start may lead to the original of a cloned peer.
    const isStillListed = (peer: PeerAddress) =>
      this.#listed.some(({ id }) => id === peer.id) && !hasMoved(peer, this.#listed);
    if (this.#unconfirmedPeers.some(isStillListed)) return;
    this.#found.clear();
    this.#unconfirmedPeers = [];
    this.setListed();
  }

  /** Connects to the peers that a survey has found, and records a new address of this member. */
  async #reconnect({ peers, isConfirmed }: Stay): Promise<void> {
    const { member } = this;
    const { peerURLs, logger } = this.parts;
    for (const peer of peers) this.#found.set(peer.id, peer);
    if (isConfirmed) this.#unconfirmedPeers = [];
    this.setListed();
    const missing = this.#missingPeers.map(formatId);
    if (missing.length > 0) {
      // The old address stays in the member list for now, so that the member still treats its peers
      // as unconfirmed after a restart.
      const text = 'this member has a new address, and --join does not show all of its peers';
      return this.#log.warn('moved', { missing }, text);
    }
    if (!this.#hasMoved || member.consensus.leaderId === null) return;
    try {
      // Its own address comes last, because after a restart it would use all listed URLs.
      for (const peer of this.#unconfirmedPeers.length > 0 ? this.#found.values() : []) {
        if (!hasMoved(peer, member.knownMembers.list())) continue;
        await member.membership.change({ kind: 'update', ...peer });
      }
      await member.membership.change({ kind: 'update', id: member.memberId, peerURLs });
      logger.info({ peerURLs }, 'changed the peer URLs of this member');
    } catch (thrown) {
      const fields = { peerURLs, reason: asError(thrown).message };
      this.#log.warn('update', fields, 'failed to change the peer URLs of this member');
    }
  }

  /** The most recent of the peers' member lists. */
  async #askForMembers(): Promise<readonly PeerAddress[] | null> {
    const { answers } = await this.#ask(urlsIn(this.#peers));
    // Each membership change adds a member or a removed ID.
    const changes = ({ members, removedIds }: ClusterDescription) =>
      members.length + 2 * removedIds.length;
    const [latest] = answers
      .flatMap(({ cluster }) => cluster ?? [])
      .filter((cluster) => isSameCluster(this.member.identity, cluster))
      .sort((a, b) => changes(b) - changes(a));
    return latest?.members ?? null;
  }

  // Reports

  get #routineIntervalMs(): number {
    const { isLeader, electionTimeoutMs } = this.member;
    return (
      (this.#isCalm && !isLeader ? CALM_TIMEOUTS : SECOND_CLUSTER_TIMEOUTS) * electionTimeoutMs
    );
  }

  /**
   * Each member reports the problems with its own `--join`, which matter only at the next
   * bootstrap. The leader reports a split brain. Both clusters keep running, because only an
   * operator can choose one.
   */
  #report({ undiscovered, secondCluster }: Stay, { gaps }: Survey): void {
    const { member } = this;
    const before = this.#problems;
    // A member that did not answer may be one of the gaps.
    this.#problems = { gaps, undiscovered: gaps.length === 0 ? undiscovered : [] };
    // One survey is not enough, because a replica may just be starting.
    member.reporter.discoveryGaps = before?.gaps.length ? gaps.slice(0, MAX_REPORTED_GAPS) : [];
    const lacking = this.#problems.undiscovered.filter((id) => before?.undiscovered.includes(id));
    member.reporter.undiscoveredIds = lacking;
    this.#isCalm = gaps.length === 0 && lacking.length === undiscovered.length;
    if (lacking.length > 0) {
      const fields = { members: lacking.map(formatId) };
      this.#log.warn('undiscovered', fields, '--join does not show all members; add them to it');
    }
    if (!member.isLeader) return;
    member.reporter.secondClusterUrl = secondCluster?.url ?? '';
    if (secondCluster === undefined) return;
    this.#log.error(
      'second cluster',
      { url: secondCluster.url, otherClusterId: formatId(secondCluster.cluster.clusterId) },
      'discovery shows a second cluster; see docs/how-to/self-managed.md, "A second cluster"',
    );
  }

  #logWarnings({ outdatedRepair, otherLeader }: Stay): void {
    if (outdatedRepair) {
      const remedy = 'see docs/how-to/runbooks.md, "A repair with outdated users"';
      this.#log.error(
        'outdated repair',
        { url: outdatedRepair.url, remedy },
        'ignoring a repair by a member that had missed changes of users and roles',
      );
    }
    if (otherLeader) {
      this.#log.error(
        'other cluster',
        { url: otherLeader.url, clusterId: formatId(this.member.clusterId) },
        'the cluster of this member has no majority, and a replica belongs to another one. ' +
          'To join that one, restart this member with an empty data directory',
      );
    }
  }
}

function urlsIn(members: readonly Pick<PeerAddress, 'peerURLs'>[]): string[] {
  return members.flatMap(({ peerURLs }) => peerURLs);
}
