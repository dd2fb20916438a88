import { FIRST_ENTRY } from '../backup/format/reader.js';
import { LimitedLog } from '../lib/logger.js';
import { isSameCluster } from '../member/identity/cluster-identity.js';
import type { Member } from '../member/member.js';
import type { PeerAddress } from '../raft/ports.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import { AddressChangedError, type MemberState, type Stay } from './decision.js';
import { MemberHandshake } from './handshake.js';
import { MemberAnswers } from './member-answers.js';
import { decideForMember, peersIn } from './member-rules.js';
import { PeerAddresses } from './peer-addresses.js';
import type { MemberEnvironment } from './ports.js';
import { allUrls, ask, type Survey, survey } from './survey.js';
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
 * Asks the other processes to describe themselves (a survey), on behalf of a member. Depending on
 * what member-rules.ts decides, the monitor then either stops the member or keeps the member
 * connected to its peers.
 */
export class MemberMonitor {
  readonly answers: MemberAnswers;
  readonly handshake: MemberHandshake;
  readonly addresses: PeerAddresses;
  readonly isSelfManaged: boolean;
  readonly #log: LimitedLog;
  readonly #report: SurveyReport;
  readonly #startedAt: number;
  #hasHadLeader = false;
  #isRepairClaimed = false;

  constructor(
    readonly member: Member,
    readonly parts: MemberEnvironment,
  ) {
    const { clock, logger, policy, peerURLs, setPeers } = parts;
    const { memberId, identity } = member;
    this.answers = new MemberAnswers(member, parts);
    this.#log = new LimitedLog(logger, () => clock.now());
    this.#report = new SurveyReport(member, this.#log);
    this.isSelfManaged = policy().kind === 'selfManaged';
    this.#startedAt = clock.now();
    const own = this.isSelfManaged ? { id: memberId, peerURLs } : null;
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
      const isRoutine = this.isSelfManaged && isDue;
      wasLeader = isLeader;
      if (isSettled && !isRoutine && !this.#isRepairClaimed) continue;

      this.#isRepairClaimed = false;
      const found = await this.#survey();
      if ((await network.hasNewAddress(found)) && !member.isStopped) {
        return member.leave(new AddressChangedError());
      }
      const stay = this.decide(found);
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
    if (!this.isSelfManaged) return this.ask(peerUrls);
    const known = [...this.addresses.confirmedUrls, ...this.listedUrls, ...peerUrls];
    return survey(network.discovery(signal), this.member.memberId, known);
  }

  ask(urls: readonly string[], signal = this.parts.signal): Promise<Survey> {
    return ask(urls, (url) => this.parts.network.describePeer(url, signal), this.member.memberId);
  }

  async #askUndiscovered(): Promise<bigint[]> {
    const { listed, missing } = this.addresses;
    const { answers } = await this.ask(allUrls(listed.filter(({ id }) => missing.includes(id))));
    return peersIn(this.state(), answers).map(({ id }) => id);
  }

  /** Stops the member if it must leave. Returns null if the member has stopped for any reason. */
  decide(found: Survey): Stay | null {
    if (this.member.isStopped) return null;
    const decision = decideForMember(this.state(), found, this.parts.policy());
    if (decision.kind === 'stay') return decision;
    this.member.leave(decision.reason);
    return null;
  }

  state(): MemberState {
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
      own: this.answers.describe(),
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
  get listedUrls(): string[] {
    return allUrls(this.member.knownMembers.list().filter(({ id }) => id === this.member.memberId));
  }

  /** Asks the peers for their member lists, and returns the most recent list. */
  async #askForMembers(): Promise<readonly PeerAddress[] | null> {
    const { answers } = await this.ask(allUrls(this.addresses.current));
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
