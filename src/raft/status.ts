import type { RaftCounts } from './counts.js';
import type { EntryTimesView } from './entry-times.js';
import { type FollowerHealth, judgeHealth } from './health.js';
import type { RaftLog } from './log.js';
import { changeRefusal } from './membership.js';
import type { Configuration, LogIndex, MemberId, Role, Term } from './messages.js';
import type { Raft } from './raft.js';
import { bestSuccessor } from './rpc/timeout-now.js';

/**
 * A member is in an outage after this many election timeouts without a leader. That is enough for
 * an election in which the first vote is split.
 */
const OUTAGE_TIMEOUTS = 3;

/** What the leader knows about one peer. See `Progress`. */
export interface FollowerStatus {
  readonly matchIndex: LogIndex;
  readonly isDamaged: boolean;
  readonly liveness: { readonly lastAckAt: number };
}

/** A view of the log entries that follow the last snapshot, including uncommitted ones. */
export type LogView = Pick<
  RaftLog,
  | 'firstIndex'
  | 'lastIndex'
  | 'lastTerm'
  | 'configuration'
  | 'configurationIndex'
  | 'at'
  | 'termAt'
  | 'configurationAt'
  | 'changesAfter'
  | 'summary'
>;

/**
 * A read-only view of the Raft state, for code outside this folder.
 *
 * It is a live view and not a copy, so that a request can consult it without allocating memory.
 * Values that are read in the same turn of the event loop are consistent with each other. After an
 * `await`, read them again.
 */
export class RaftStatus {
  readonly #raft: Raft;

  constructor(raft: Raft) {
    this.#raft = raft;
  }

  get term(): Term {
    return this.#raft.currentTerm;
  }

  /** The role of this member. After the member has stopped, this remains its last role. */
  get role(): Role {
    return this.#raft.role;
  }

  get isLeader(): boolean {
    return this.#raft.role === 'leader';
  }

  /**
   * The leader of the current term, or null if this member knows of none. That leader may have been
   * deposed since this member last heard from it.
   */
  get leaderId(): MemberId | null {
    return this.#raft.leaderId;
  }

  /** For how long (ms) this member has known no leader, or has been stopped. Otherwise 0. */
  get leaderlessMs(): number {
    const { leaderlessSince, ports } = this.#raft;
    return leaderlessSince === null ? 0 : ports.clock.now() - leaderlessSince;
  }

  /**
   * Whether this member has been without a leader for longer than an election takes. It is probably
   * cut off, so its clients should try another member instead of waiting.
   */
  get isInOutage(): boolean {
    return this.msUntilOutage <= 0;
  }

  /** `isInOutage` stays false for at least this long. Zero or negative during an outage. */
  get msUntilOutage(): number {
    return OUTAGE_TIMEOUTS * this.#raft.options.electionTimeoutMs - this.leaderlessMs;
  }

  get commitIndex(): LogIndex {
    return this.#raft.commitIndex;
  }

  /**
   * On the leader, this is an upper bound on the index that any member has committed in this term.
   * It can exceed `commitIndex`, because a follower may commit an entry before the leader does (see
   * follower-commit.ts).
   */
  get readIndex(): LogIndex {
    return this.#raft.readIndex;
  }

  get lastApplied(): LogIndex {
    return this.#raft.lastApplied;
  }

  get log(): LogView {
    return this.#raft.log;
  }

  get isStopped(): boolean {
    return this.#raft.stopped;
  }

  /** Whether Raft has stopped on this member because of an error. */
  get hasFailed(): boolean {
    return this.#raft.failure !== null;
  }

  /** Whether the state machine's data is damaged and has not been replaced by a snapshot yet. */
  get isDamaged(): boolean {
    return this.#raft.neededSnapshot !== null;
  }

  /** The latest configuration in the log, committed or not. */
  get configuration(): Configuration {
    return this.#raft.configuration;
  }

  /**
   * Whether this member is a voter. During a joint configuration change, a member counts as a voter
   * if it votes in the old or in the new configuration. The same applies to `otherVoters`.
   */
  get isVoter(): boolean {
    return this.#raft.isVoter;
  }

  get otherVoters(): readonly MemberId[] {
    return this.#raft.peers;
  }

  /** The peers to which this member replicates its log. Empty unless this member is the leader. */
  get followers(): ReadonlyMap<MemberId, FollowerStatus> {
    return this.#raft.progress;
  }

  /**
   * Reports whether the member `id` stores new entries promptly. Only the leader can tell, so on
   * any other member this method reports every member as unhealthy.
   */
  memberHealth(id: MemberId): FollowerHealth {
    return judgeHealth(this.#raft, id);
  }

  /** Whether `RaftNode.changeConfiguration` would append a change now. */
  get canChangeConfiguration(): boolean {
    return changeRefusal(this.#raft) === null;
  }

  get counts(): Readonly<Omit<RaftCounts, 'onLeader'>> {
    return this.#raft.counts;
  }

  get entryTimes(): EntryTimesView {
    return this.#raft.entryTimes;
  }

  /**
   * Whether this member is the leader or has heard from a leader within the last election timeout.
   */
  hasActiveLeader(): boolean {
    return this.#raft.hasActiveLeader();
  }

  /**
   * Whether an entry of the current term has been committed. Until that happens, a new leader may
   * not know which of the earlier entries are committed.
   */
  hasCommittedInTerm(): boolean {
    return this.#raft.hasCommittedInTerm();
  }

  /**
   * Whether this member is the leader and knows of every commit that happened at least one election
   * timeout ago.
   */
  knowsRecentCommits(): boolean {
    return this.#raft.knowsRecentCommits();
  }

  /**
   * Returns the voter that could take over leadership soonest. Only voters for which `isCandidate`
   * returns true are considered. Returns null if there is none, or if this member is not the
   * leader.
   */
  bestSuccessor(isCandidate: (voter: MemberId) => boolean): MemberId | null {
    return bestSuccessor(this.#raft, isCandidate);
  }

  /** Resolves the next time that the role, the term or the leader changes, or when Raft stops. */
  leadershipChange(): Promise<void> {
    return this.#raft.leadershipChanged.wait();
  }
}
