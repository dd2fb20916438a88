import type { MemberRecord } from '../../kv/members.js';
import { MAX_HAND_OVER_MS } from '../../lib/limits.js';
import { hasQuorum, hasVote, type RaftNode } from '../../raft/node.js';
import type { Transport } from '../../raft/ports.js';
import type { Management } from '../../rpc/generated/raftkv.store.js';
import type { MemberContext } from '../context.js';
import { type Membership, transferToBest } from '../membership/membership.js';
import type { SelfManagementOptions } from '../options.js';
import type { StatusReporter } from '../status/cluster-status.js';
import { currentVoterSettings } from './voter-count.js';
import { assumeHealthy, movedVotes, wantedVoters } from './wanted-voters.js';

/**
 * A stopping member waits for the leader to demote it. If the leader has made no membership change
 * for this many election timeouts, a member with a persistent directory stops anyway. Members with
 * a temporary directory keep waiting, because their vote and their data are lost when they stop.
 */
const HAND_OVER_TIMEOUTS = 5;
/** How often a stopping member checks whether it has given up its vote, in ms. */
const HAND_OVER_POLL_MS = 20;
const INCOMPLETE_REMEDY =
  'Give the replicas enough CPU time. If the others have lost their majority, start this replica ' +
  'again with its files, or run `raftkv repair`';
const ONLY_COPY_REMEDY =
  'The data is lost unless this replica starts again with its files. Keep it running until a ' +
  'replacement has joined, or use persistent volumes or backups';

/**
 * The part of self-management that runs on every member. The member announces in the member list
 * that the autopilot may manage it, and later announces its own shutdown there too. The member
 * never promotes or demotes anyone itself, but waits for the leader's autopilot to do so.
 *
 * Invariant: an announcement is a membership change, so the leader processes it in sequence with
 * all other membership changes. Once a learner has applied its own announcement that it is
 * stopping, it will not be promoted.
 */
export class SelfManagement {
  /** See `MemberApi.isAwaitingVote`. */
  isAwaitingVote: boolean;
  /** Whether `handOver` has ended and confirmed that the cluster does not need this member. */
  hasLeft = false;
  #handedOver: Promise<void> | null = null;
  hasBegunHandOver = false;
  #staysMember = false;
  #isAnnouncing = false;

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'transferLeadership'>,
    private readonly transport: Transport,
    private readonly membership: Membership,
    private readonly reporter: Pick<StatusReporter, 'ask'>,
  ) {
    this.isAwaitingVote = context.selfManagement !== undefined;
  }

  /**
   * Updates this member's announcement in the member list whenever it is out of date. Call this
   * when the member has caught up. A manually managed member announces nothing. It only withdraws
   * any announcement that remains from an earlier run in which it was self-managed.
   */
  async run(): Promise<void> {
    const { selfManagement, clock, consensus, heartbeatIntervalMs } = this.context;
    while (!consensus.isStopped && (selfManagement || this.#own?.management)) {
      await this.#announce();
      if (this.isAwaitingVote) this.isAwaitingVote = await this.#mayGetVote();
      await clock.sleep(heartbeatIntervalMs);
    }
  }

  /**
   * Transfers the leadership and, in a self-managed cluster, also gives up this member's vote. Call
   * this before `Member.stop`. The member keeps serving during and after the hand-over. With
   * `leavesOnStop`, the leader removes the member once the member has stopped.
   *
   * The promise never rejects, and the hand-over is abandoned after MAX_HAND_OVER_MS. If this
   * method is called again, it returns the promise of the first call.
   *
   * @param staysMember whether another process is expected to restart this member from its data
   *   directory. If so, a member with `leavesOnStop` still gives up its vote, but the leader keeps
   *   it as a learner instead of removing it
   */
  handOver(staysMember = false): Promise<void> {
    return (this.#handedOver ??= this.#handOver(staysMember));
  }

  async #handOver(staysMember: boolean): Promise<void> {
    const { selfManagement, kv, consensus, logger } = this.context;
    this.hasBegunHandOver = true;
    this.#staysMember = staysMember;
    if (selfManagement && this.#own) await this.#waitForAutopilot(selfManagement);
    const isStaying = (voter: bigint) => !kv().member(voter)?.management?.isStopping;
    const isAmongLastVoters = consensus.isVoter && !consensus.otherVoters.some(isStaying);
    if (isAmongLastVoters && selfManagement?.leavesOnStop && !staysMember) {
      logger.warn(
        { remedy: ONLY_COPY_REMEDY },
        'this stop leaves the only copy of the data in a temporary directory',
      );
    }
    await transferToBest(this.context, this.node, isStaying);
  }

  get #own(): MemberRecord | undefined {
    return this.context.kv().member(this.context.memberId);
  }

  get #announcement(): Management | undefined {
    const { selfManagement } = this.context;
    if (selfManagement === undefined) return undefined;
    // With `staysMember`, a temporary member announces itself as persistent so that it is not
    // removed. It does so only after it has become a learner, because a persistent member may keep
    // its vote when it stops. If this member kept its vote and the expected restart never happened,
    // the cluster would be left with a voter that never returns.
    const isKept = this.#staysMember && this.#own?.isLearner === true;
    return {
      isTemporary: selfManagement.leavesOnStop && !isKept,
      isStopping: this.hasBegunHandOver,
    };
  }

  get #isAnnounced(): boolean {
    const [known, wanted] = [this.#own?.management, this.#announcement];
    const isSame =
      known?.isTemporary === wanted?.isTemporary && known?.isStopping === wanted?.isStopping;
    return isSame && !this.#isAnnouncing;
  }

  /** Makes one attempt to update the announcement. Never rejects; the caller tries again later. */
  async #announce(): Promise<void> {
    if (this.#isAnnouncing || this.#isAnnounced || !this.#own) return;
    const { memberId: id, logger } = this.context;
    this.#isAnnouncing = true;
    try {
      await this.membership.change({ kind: 'announce', id, management: this.#announcement });
    } catch (err) {
      logger.debug({ err }, 'announcement failed, trying again');
    } finally {
      this.#isAnnouncing = false;
    }
  }

  /** Whether this member is still waiting to be promoted. Also true while the answer is unknown. */
  async #mayGetVote(): Promise<boolean> {
    const { consensus } = this.context;
    if (!this.#own) return false;
    if (!this.#isAnnounced) return true;
    if (!this.#own.isLearner) return false;
    const leader =
      consensus.leaderId === null ? undefined : await this.reporter.ask(consensus.leaderId);
    return leader?.role !== 'leader' || leader.hasVacancy;
  }

  /**
   * Waits until the autopilot has demoted this member. A voter that stops too early can cost the
   * cluster its majority, perhaps permanently. The member therefore keeps waiting even while there
   * is no leader. It gives up early if too few voters are running to form a majority.
   */
  async #waitForAutopilot({ leavesOnStop }: SelfManagementOptions): Promise<void> {
    const { clock, consensus, electionTimeoutMs, logger } = this.context;
    const deadline = clock.now() + MAX_HAND_OVER_MS;
    const timeoutMs = leavesOnStop ? Infinity : HAND_OVER_TIMEOUTS * electionTimeoutMs;
    let configurationIndex = 0;
    let unchangedSince = clock.now();
    while (!consensus.isStopped && !this.#hasHandedOver()) {
      const now = clock.now();
      const hasLeader = consensus.hasActiveLeader();
      if (!hasLeader || consensus.log.configurationIndex !== configurationIndex) {
        configurationIndex = consensus.log.configurationIndex;
        unchangedSince = now;
      }
      const isLate = now >= Math.min(deadline, unchangedSince + timeoutMs);
      if (isLate || (!hasLeader && (await this.#isMajorityDown()))) {
        const reason = hasLeader ? 'no member took over in time' : 'there is no leader';
        logger.warn({ reason, remedy: INCOMPLETE_REMEDY }, 'stopping without a complete hand-over');
        return;
      }
      void this.#announce();
      await clock.sleep(HAND_OVER_POLL_MS);
    }
    const isOut = !consensus.isStopped && !consensus.isVoter;
    this.hasLeft = isOut && leavesOnStop && !this.#staysMember;
  }

  async #isMajorityDown(): Promise<boolean> {
    const { consensus } = this.context;
    const { configuration, otherVoters } = consensus;
    const areDown = await Promise.all(otherVoters.map((id) => this.transport.isDown(id)));
    return !hasQuorum(configuration, (id) => areDown[otherVoters.indexOf(id)] !== true);
  }

  /**
   * Whether this member may stop now. A voter must keep running while the autopilot may still
   * promote or demote any member, because each such change needs a majority. To predict those
   * changes, this method assumes that all members are healthy, because only the leader knows their
   * real health.
   */
  #hasHandedOver(): boolean {
    const { consensus, members, memberId, lastApplied } = this.context;
    const { log, commitIndex, leaderId, isVoter, configuration } = consensus;
    if (this.#own === undefined) return true;
    if (!this.#isAnnounced || leaderId === null) return false;
    // A demoted member's vote still counts until the entry that ends the joint change is committed.
    if (!isVoter) return !hasVote(log.configurationAt(commitIndex), memberId);
    if (configuration.outgoingVoters || log.configurationIndex > lastApplied()) return false;
    const all = members().map((member) => assumeHealthy(member, member.id === leaderId));
    // A manually managed leader has no autopilot, so there is no change to wait for.
    if (all.some(({ isLeader, management }) => isLeader && !management)) return true;
    const wanted = wantedVoters(all, currentVoterSettings(this.context));
    return wanted.length === 0 || movedVotes(all, wanted).length === 0;
  }
}
