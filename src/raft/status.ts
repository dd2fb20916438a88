import type { RaftCounts } from './counts.js';
import type { EntryTimesView } from './entry-times.js';
import { type Health, healthOf } from './health.js';
import type { Progress } from './leader-state.js';
import type { RaftLog } from './log.js';
import { changeRefusal } from './membership.js';
import type { Configuration, LogIndex, MemberId, Role, Term } from './messages.js';
import type { Raft } from './raft.js';
import { bestSuccessor } from './rpc/timeout-now.js';

/** What the leader knows about one peer. */
export type FollowerStatus = Readonly<Pick<Progress, 'matchIndex' | 'lastAckAt' | 'needsSnapshot'>>;

/** The entries after the last snapshot, committed or not. */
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
>;

/**
 * What code outside this folder may know about consensus. Nothing here changes the state.
 *
 * It is a view, not a copy, so that a request can consult it without an allocation. Values that are
 * read in one turn of the event loop belong together. After an `await`, read them again.
 */
export class RaftStatus {
  readonly #raft: Raft;

  constructor(raft: Raft) {
    this.#raft = raft;
  }

  get term(): Term {
    return this.#raft.currentTerm;
  }

  /** A member that has stopped keeps its last role. */
  get role(): Role {
    return this.#raft.role;
  }

  get isLeader(): boolean {
    return this.#raft.role === 'leader';
  }

  /** The leader of `term`, or null if it is not known. It may have been deposed in the meantime. */
  get leaderId(): MemberId | null {
    return this.#raft.leaderId;
  }

  get commitIndex(): LogIndex {
    return this.#raft.commitIndex;
  }

  /** On the leader: followers may have committed through this index, beyond `commitIndex`. */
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

  /** An error has stopped consensus. */
  get hasFailed(): boolean {
    return this.#raft.failure !== null;
  }

  /** The data of the state machine are damaged, and no snapshot has replaced them yet. */
  get needsSnapshot(): boolean {
    return this.#raft.neededSnapshot !== null;
  }

  /** The latest configuration in the log, committed or not. */
  get configuration(): Configuration {
    return this.#raft.configuration;
  }

  /** Like `otherVoters`, it covers both sets of voters during a joint change. */
  get isVoter(): boolean {
    return this.#raft.isVoter;
  }

  get otherVoters(): readonly MemberId[] {
    return this.#raft.peers;
  }

  /** The peers that receive the log of this member. Empty unless it leads. */
  get followers(): ReadonlyMap<MemberId, FollowerStatus> {
    return this.#raft.progress;
  }

  /** Whether a member stores entries in time. No member is healthy unless this one leads. */
  healthOf(id: MemberId): Health {
    return healthOf(this.#raft, id);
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

  /** Whether this member leads, or has heard from a leader within an election timeout. */
  hasActiveLeader(): boolean {
    return this.#raft.hasActiveLeader();
  }

  /** Whether an entry of `term` is committed. Only then a leader knows all that is committed. */
  hasCommittedInTerm(): boolean {
    return this.#raft.hasCommittedInTerm();
  }

  /** Whether this member leads, and knows all that was committed until an election timeout ago. */
  knowsRecentCommits(): boolean {
    return this.#raft.knowsRecentCommits();
  }

  /** On the leader: the candidate that could take over soonest. Null: none can. */
  bestSuccessor(isCandidate: (voter: MemberId) => boolean): MemberId | null {
    return bestSuccessor(this.#raft, isCandidate);
  }

  /** Resolves when the role, the term or the leader changes next, or when consensus stops. */
  leadershipChange(): Promise<void> {
    return this.#raft.leadershipChanged.wait();
  }
}
