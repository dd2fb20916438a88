import { LimitedLog } from '../lib/logger.js';
import type { Member } from '../member/member.js';
import { AddressChangedError } from './decision.js';
import { MemberHandshake } from './handshake.js';
import { MemberAnswers } from './member-answers.js';
import { MemberSurveys } from './member-surveys.js';
import { PeerAddresses } from './peer-addresses.js';
import type { MemberEnvironment } from './ports.js';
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
 * Runs beside a member, and decides when a survey is due. Depending on the result, the monitor then
 * either stops the member or keeps the member connected to its peers.
 */
export class MemberMonitor {
  readonly answers: MemberAnswers;
  readonly handshake: MemberHandshake;
  readonly addresses: PeerAddresses;
  readonly surveys: MemberSurveys;
  readonly #isSelfManaged: boolean;
  readonly #log: LimitedLog;
  readonly #report: SurveyReport;
  #isRepairClaimed = false;

  constructor(
    private readonly member: Member,
    private readonly parts: MemberEnvironment,
  ) {
    const { clock, logger, policy, peerURLs, setPeers } = parts;
    const { memberId, identity } = member;
    this.answers = new MemberAnswers(member, parts);
    this.#log = new LimitedLog(logger, () => clock.now());
    this.#report = new SurveyReport(member, this.#log);
    this.#isSelfManaged = policy().kind === 'selfManaged';
    const own = this.#isSelfManaged ? { id: memberId, peerURLs } : null;
    this.addresses = new PeerAddresses(member, own, setPeers);
    this.surveys = new MemberSurveys(member, parts, this.answers, this.addresses);
    member.reporter.askUndiscovered = () => this.surveys.askUndiscovered();
    this.handshake = new MemberHandshake({
      memberId,
      peerURLs,
      identity,
      clock,
      isStopped: () => member.isStopped,
      isRemoved: (id) => member.kv().removedMembers.has(id),
      peers: () => this.addresses.current,
      askForMembers: () => this.surveys.askForMembers(),
      onRepairClaimed: () => (this.#isRepairClaimed = true),
      onOutdatedPeer: (reason) => member.reporter.onOutdatedPeer(reason),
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
    const { member, addresses, surveys } = this;
    const { clock, network, logger } = this.parts;
    let routineAt = clock.now();
    let wasLeader = false;
    for (; !member.isStopped; await clock.sleep(POLL_MS)) {
      const { isLeader } = member;
      const isSettled = surveys.observeLeader() && !addresses.hasMoved;
      if (isSettled) addresses.useMemberList();
      if (!isLeader) member.reporter.secondClusterUrl = '';
      const isNewLeader = isLeader && !wasLeader;
      const timeouts = this.#report.isCalm && !isLeader ? CALM_TIMEOUTS : SECOND_CLUSTER_TIMEOUTS;
      const isDue = isNewLeader || clock.now() >= routineAt + timeouts * member.electionTimeoutMs;
      const isRoutine = this.#isSelfManaged && isDue;
      wasLeader = isLeader;
      if (isSettled && !isRoutine && !this.#isRepairClaimed) continue;

      this.#isRepairClaimed = false;
      const found = await surveys.survey();
      if ((await network.hasNewAddress(found)) && !member.isStopped) {
        return member.leave(new AddressChangedError());
      }
      const stay = surveys.decide(found);
      if (stay === null) return;
      this.#report.onSurvey(stay, found.gaps);
      if (isRoutine) {
        this.#report.onRoutineSurvey(stay, found.gaps);
        routineAt = clock.now();
      }
      if (!isSettled) await addresses.reconnect(stay, logger, this.#log);
    }
  }
}
