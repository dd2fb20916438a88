import { FIRST_ENTRY } from '../backup/format/reader.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import { LimitedLog } from '../lib/logger.js';
import { isSameCluster } from '../member/identity/cluster-identity.js';
import type { Member } from '../member/member.js';
import type { PeerAddress } from '../raft/ports.js';
import type { AdmitArgs } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import { AddressChangedError, type MemberState, type Stay } from './decision.js';
import { MemberHandshake } from './handshake.js';
import { decideForMember, peersIn } from './member-rules.js';
import { PeerAddresses } from './peer-addresses.js';
import type { Environment } from './ports.js';
import { addedMembers, isRunning } from './static-rules.js';
import { allUrls, ask, hasCluster, NO_ANSWER, type Survey, survey } from './survey.js';
import { SurveyReport } from './survey-report.js';

/** How often a member checks whether a survey is due. Without a leader, a survey is always due. */
const POLL_MS = 500;
/** The interval of routine surveys, in election timeouts. */
const SECOND_CLUSTER_TIMEOUTS = 10;
/**
 * The longer interval between routine surveys, in election timeouts. A follower uses it if its last
 * routine survey got an answer from every address and found no new problem.
 */
const CALM_TIMEOUTS = 60;
/**
 * How long a member delays the first election while it waits for the other initial members to
 * answer, in election timeouts.
 */
const BOOTSTRAP_TIMEOUTS = 2;
const BOOTSTRAP_POLL_MS = 50;

interface MonitorParts extends Environment {
  /** Where this member can be reached now. */
  readonly peerURLs: readonly string[];
  readonly dataPath: string;
  /** Gives the transport the addresses of all peers. */
  readonly setPeers: (peers: readonly PeerAddress[]) => void;
  /** Aborted when the member has stopped. */
  readonly signal: AbortSignal;
}

/**
 * Asks the other processes to describe themselves (a survey), on behalf of a member. Depending on
 * what member-rules.ts decides, the monitor then either stops the member or keeps the member
 * connected to its peers. The monitor also answers when other processes run a survey.
 */
export class MemberMonitor {
  readonly handshake: MemberHandshake;
  readonly addresses: PeerAddresses;
  readonly #log: LimitedLog;
  readonly #report: SurveyReport;
  readonly #isSelfManaged: boolean;
  readonly #startedAt: number;
  #hasHadLeader = false;
  #isRepairClaimed = false;

  constructor(
    private readonly member: Member,
    private readonly parts: MonitorParts,
  ) {
    const { clock, logger, policy, peerURLs, setPeers } = parts;
    const { memberId, identity } = member;
    this.#log = new LimitedLog(logger, () => clock.now());
    this.#report = new SurveyReport(member, this.#log);
    this.#isSelfManaged = policy().kind === 'selfManaged';
    this.#startedAt = clock.now();
    const own = this.#isSelfManaged ? { id: memberId, peerURLs } : null;
    this.addresses = new PeerAddresses(member, own, setPeers);
    member.reporter.askUndiscovered = () => this.#askUndiscovered();
    this.handshake = new MemberHandshake({
      memberId,
      identity,
      clock,
      isRemoved: (id) => member.kv().removedMembers.has(id),
      peers: () => this.addresses.current,
      askForMembers: () => this.#askForMembers(),
      onRepairClaimed: () => (this.#isRepairClaimed = true),
    });
  }

  /**
   * Called when the member starts, and after each change of the member list. `peers` holds the
   * peers in that list.
   */
  setListed(peers = this.addresses.listed): void {
    const { addresses } = this;
    // If a member was added, survey again soon to check that discovery finds the new member.
    if (peers.length > addresses.listed.length) this.#report.onMemberAdded();
    addresses.listed = peers;
    this.parts.setPeers(addresses.current);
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

  /**
   * Adds a replica that asks to join. First checks that the replica answers at each of its peer
   * URLs, to catch a wrong URL.
   */
  async admit(args: AdmitArgs): Promise<ClusterDescription> {
    const { network, signal } = this.parts;
    for (const url of args.peerURLs) {
      const { id } = await network.describePeer(url, signal).catch((thrown: unknown) => {
        throw new Error(`the replica cannot be reached at ${url}: ${asError(thrown).message}`);
      });
      if (id !== args.id) throw new Error(`another process, ${formatId(id)}, answers at ${url}`);
    }
    await this.member.membership.admit(args);
    return this.describe().cluster;
  }

  // Surveys

  /**
   * Call this before the member starts. A sole voter becomes the leader without contacting any
   * peer. Without this check, a sole voter that starts from a cloned data directory, or from the
   * temporary directory of an earlier cluster, would accept writes until its first survey.
   *
   * @throws the reason why the member must not start
   */
  async checkBeforeStart(signal: AbortSignal): Promise<void> {
    const { memberId, consensus } = this.member;
    const policy = this.parts.policy();
    const state = this.#state();
    let found: Survey;
    if (policy.kind === 'static') {
      found = await this.#ask(allUrls(addedMembers(state, policy)), signal);
    } else if (consensus.isVoter && consensus.otherVoters.length === 0) {
      const former = this.#listedUrls.filter((url) => !state.own.peerURLs.includes(url));
      found = await (policy.leavesOnStop
        ? survey(this.parts.network.discovery(signal), memberId, former)
        : this.#ask(former, signal));
    } else {
      return;
    }
    const decision = decideForMember(state, found, policy);
    if (decision.kind === 'leave') throw decision.reason;
  }

  /**
   * Delays the first election of a static cluster until the other initial members have answered.
   * One of them may have the data of another cluster, and may be silent only because it is
   * restarting.
   */
  async awaitInitialMembers(): Promise<void> {
    const { member } = this;
    const { clock } = this.parts;
    const deadline = clock.now() + BOOTSTRAP_TIMEOUTS * member.electionTimeoutMs;
    let silent = this.#isSelfManaged ? [] : this.addresses.listed;
    while (silent.length > 0 && clock.now() < deadline) {
      const found = await this.#ask(allUrls(silent));
      const answers = found.answers.filter(hasCluster);
      if (!this.#decide(found) || isRunning(answers, member.clusterId)) return;
      silent = silent.filter(({ peerURLs }) => !answers.some(({ url }) => peerURLs.includes(url)));
      if (silent.length > 0) await clock.sleep(BOOTSTRAP_POLL_MS);
    }
  }

  /** Runs until the member stops. */
  async run(): Promise<void> {
    const { member, addresses } = this;
    const { clock, network, logger } = this.parts;
    let routineAt = clock.now();
    let wasLeader = false;
    for (; !member.isStopped; await clock.sleep(POLL_MS)) {
      const { isLeader } = member;
      const isSettled = this.#observeLeader() && !addresses.hasMoved;
      if (isSettled) addresses.useMemberList();
      if (!isLeader) member.reporter.secondClusterUrl = '';
      const isNewLeader = isLeader && !wasLeader;
      const timeouts = this.#report.isCalm && !isLeader ? CALM_TIMEOUTS : SECOND_CLUSTER_TIMEOUTS;
      const isDue = isNewLeader || clock.now() >= routineAt + timeouts * member.electionTimeoutMs;
      const isRoutine = this.#isSelfManaged && isDue;
      wasLeader = isLeader;
      if (isSettled && !isRoutine && !this.#isRepairClaimed) continue;

      this.#isRepairClaimed = false;
      const found = await this.#survey();
      if ((await network.hasNewAddress(found)) && !member.isStopped) {
        return member.leave(new AddressChangedError());
      }
      const stay = this.#decide(found);
      if (stay === null) return;
      this.#report.onSurvey(stay, found.gaps);
      if (isRoutine) {
        this.#report.onRoutineSurvey(stay, found.gaps);
        routineAt = clock.now();
      }
      if (!isSettled) await addresses.reconnect(stay, logger, this.#log);
    }
  }

  #survey(): Promise<Survey> {
    const { network, signal } = this.parts;
    const peerUrls = allUrls(this.addresses.current);
    if (!this.#isSelfManaged) return this.#ask(peerUrls);
    const known = [...this.addresses.confirmedUrls, ...this.#listedUrls, ...peerUrls];
    return survey(network.discovery(signal), this.member.memberId, known);
  }

  #ask(urls: readonly string[], signal = this.parts.signal): Promise<Survey> {
    return ask(urls, (url) => this.parts.network.describePeer(url, signal), this.member.memberId);
  }

  async #askUndiscovered(): Promise<bigint[]> {
    const { listed, missing } = this.addresses;
    const { answers } = await this.#ask(allUrls(listed.filter(({ id }) => missing.includes(id))));
    return peersIn(this.#state(), answers).map(({ id }) => id);
  }

  /** Stops the member if it must leave. Returns null if the member has stopped for any reason. */
  #decide(found: Survey): Stay | null {
    if (this.member.isStopped) return null;
    const decision = decideForMember(this.#state(), found, this.parts.policy());
    if (decision.kind === 'stay') return decision;
    this.member.leave(decision.reason);
    return null;
  }

  #state(): MemberState {
    const { member } = this;
    const { auth, consensus, identity, electionTimeoutMs } = member;
    const { lastIndex } = consensus.log;
    // A member that holds only restored data has nothing to lose if the restore was automatic,
    // because an automatic restore can be repeated. The restore was automatic if any member record
    // has the field `management`, which a manual restore never sets.
    const isRestored =
      identity.timeline.origin !== 0n && member.members().some(({ management }) => management);
    this.#observeLeader();
    return {
      own: this.describe(),
      dataPath: this.parts.dataPath,
      authVersion: auth.view.isEnabled ? auth.view.version : 0,
      hasNothingToLose: lastIndex === 0 || (isRestored && lastIndex === FIRST_ENTRY.index),
      hasHadLeader: this.#hasHadLeader,
      runningTimeouts: (this.parts.clock.now() - this.#startedAt) / electionTimeoutMs,
      unconfirmedPeers: this.addresses.unconfirmed.map(({ id }) => id),
    };
  }

  /** Returns whether the member has a leader. */
  #observeLeader(): boolean {
    if (this.member.consensus.leaderId === null) return false;
    this.#hasHadLeader = true;
    return true;
  }

  /** The URLs of this member in the member list. */
  get #listedUrls(): string[] {
    return allUrls(this.member.knownMembers.list().filter(({ id }) => id === this.member.memberId));
  }

  /** Asks the peers for their member lists, and returns the most recent list. */
  async #askForMembers(): Promise<readonly PeerAddress[] | null> {
    const { answers } = await this.#ask(allUrls(this.addresses.current));
    // The most recent list is the one that has gone through the most additions and removals. Each
    // current member counts as one change (its addition), and each removed ID counts as two (its
    // addition and its removal).
    const changes = ({ members, removedIds }: ClusterDescription) =>
      members.length + 2 * removedIds.length;
    const [latest] = answers
      .flatMap(({ cluster }) => cluster ?? [])
      .filter((cluster) => isSameCluster(this.member.identity, cluster))
      .sort((a, b) => changes(b) - changes(a));
    return latest?.members ?? null;
  }
}
