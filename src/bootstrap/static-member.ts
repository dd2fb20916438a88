import type { Bootstrap } from '../config/server-config.js';
import { hasSameUrls } from '../config/urls.js';
import type { MemberRecord } from '../kv/members.js';
import type { Clock } from '../lib/clock.js';
import { formatPaddedId } from '../lib/ids.js';
import { MemberError } from '../member/errors.js';
import type { Member } from '../member/member.js';
import { OtherMemberError } from '../storage/errors.js';
import { isRunning, lacksMajority, requireNoOtherCluster } from './static-cluster.js';
import { type Discovery, hasCluster, listOf, type MemberAnswer, survey } from './survey.js';

/** How long the first election waits for members that do not answer, in election timeouts. */
const BOOTSTRAP_TIMEOUTS = 2;
const BOOTSTRAP_PAUSE_MS = 50;
/** Without a leader for this many election timeouts, a member asks its peers for their cluster. */
const LEADERLESS_TIMEOUTS = 5;

/** Looks for other clusters on behalf of a member of a static cluster that has a data directory. */
export class StaticMember {
  constructor(
    private readonly member: Member,
    private readonly describe: Discovery['describe'],
    private readonly clock: Clock,
  ) {}

  /**
   * Waits until the other initial members have answered, or for BOOTSTRAP_TIMEOUTS. One that has
   * data of another cluster may be restarting just now.
   *
   * @throws MemberError MEMBER_CANNOT_JOIN
   */
  async awaitInitialMembers(): Promise<void> {
    const { member, clock } = this;
    const deadline = clock.now() + BOOTSTRAP_TIMEOUTS * member.electionTimeoutMs;
    let silent = member.members().filter(({ id }) => id !== member.memberId);
    while (silent.length > 0 && clock.now() < deadline && !member.isStopped) {
      const answers = await this.#ask(silent);
      requireNoOtherCluster(answers, member.clusterId);
      if (isRunning(answers, member.clusterId)) return;
      silent = silent.filter(({ peerURLs }) => !answers.some(({ url }) => peerURLs.includes(url)));
      if (silent.length > 0) await clock.sleep(BOOTSTRAP_PAUSE_MS);
    }
  }

  /**
   * If `--initial-cluster` has been extended: checks that the additional members have not
   * bootstrapped a second cluster while they could not reach the first one.
   *
   * @throws MemberError MEMBER_CANNOT_JOIN
   */
  async requireNoSecondCluster(listed: Bootstrap): Promise<void> {
    const { clusterId } = this.member;
    const members = this.member.members();
    const added = listed.members.filter(
      (one) => !members.some(({ peerURLs }) => hasSameUrls(peerURLs, one.peerURLs)),
    );
    const isExtended = members.length > 0 && members.length + added.length <= listed.members.length;
    if (listed.clusterId === clusterId || !isExtended) return;
    const answers = await this.#ask(added);
    // After a repair, the former cluster knows the name of this member.
    const second = answers.find(({ cluster }) =>
      cluster.members.some(({ id, name }) => id === listed.memberId && name === ''),
    );
    if (second === undefined || !isRunning(answers, listed.clusterId)) return;
    throw new MemberError(
      'MEMBER_CANNOT_JOIN',
      `--initial-cluster has more members than cluster ${formatPaddedId(clusterId)} of this data ` +
        `directory, and they have bootstrapped a second cluster at ${second.url}. Stop them, ` +
        'empty their data directories, start this member, and add them with `raftkv member add`',
    );
  }

  /**
   * Runs until the member has a leader. Stops it if so many of its peers belong to another cluster
   * that it can never have a majority: it was started with the wrong data directory.
   */
  async requireOwnCluster(dataDir: string, signal: AbortSignal): Promise<void> {
    const { member, clock } = this;
    const { memberId, clusterId } = member;
    const isLeaderless = () =>
      !signal.aborted && !member.isStopped && member.consensus.leaderId === null;
    for (;;) {
      await clock.sleep(LEADERLESS_TIMEOUTS * member.electionTimeoutMs, signal);
      if (!isLeaderless()) return;
      const voters = member.members().filter(({ isLearner }) => !isLearner);
      const answers = await this.#ask(voters.filter(({ id }) => id !== memberId));
      const other = answers.find(({ cluster }) => cluster.clusterId !== clusterId);
      if (!other || !lacksMajority(voters, answers, clusterId) || !isLeaderless()) continue;
      const otherId = formatPaddedId(other.cluster.clusterId);
      const text =
        `data directory ${dataDir} belongs to member ${formatPaddedId(memberId)} of cluster ` +
        `${formatPaddedId(clusterId)}, but the other members' ` +
        `addresses, such as ${other.url}, belong to cluster ${otherId}; ` +
        `start this member with its data directory of cluster ${otherId}, ` +
        'or add a new member with `raftkv member add` and start it with an empty data directory';
      return member.leave(new OtherMemberError(text));
    }
  }

  async #ask(members: readonly Pick<MemberRecord, 'peerURLs'>[]): Promise<MemberAnswer[]> {
    const urls = members.flatMap(({ peerURLs }) => peerURLs);
    const { answers } = await survey(listOf(urls, this.describe), this.member.memberId);
    return answers.filter(hasCluster);
  }
}
