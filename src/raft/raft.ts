import { Condition } from '../lib/condition.js';
import { formatId } from '../lib/ids.js';
import { RoutineWarning } from '../lib/logger.js';
import {
  commitsAlone,
  committedAlone,
  hasQuorum,
  hasVote,
  quorumReached,
} from './configuration.js';
import { RaftCounts } from './counts.js';
import { makeEntry } from './entry-codec.js';
import { EntryTimes } from './entry-times.js';
import { InvariantError } from './errors.js';
import { committedWithLeader } from './follower-commit.js';
import type { IncomingInstall, PartialSnapshot } from './incoming-snapshot.js';
import { LeadershipTransfer, type Progress, ReadRounds, trackMembers } from './leader-state.js';
import { LocalDisk } from './local-disk.js';
import { RaftLog } from './log.js';
import type {
  Configuration,
  HardState,
  LogEntry,
  LogIndex,
  MemberId,
  Role,
  SnapshotMarker,
  Term,
} from './messages.js';
import type { RaftOptions } from './options.js';
import type { Loaded, RaftPorts } from './ports.js';
import { WaitingRequests } from './waiting-requests.js';

/**
 * The consensus state of one member. The fields follow the "State" box in Figure 2 of the Raft
 * paper, in the same order. The methods implement the "Rules for Servers" box.
 *
 * Every method is synchronous, so one turn of the event loop acts as the lock. An `await` releases
 * the lock. Code that resumes after an `await` must therefore check term and role again, which it
 * does by calling a method of this class or a function in rpc/.
 */
export class Raft {
  // Persistent state. It is on disk before the member sends anything that depends on it (§5.1).
  /** Latest term seen. Starts at 0 and never decreases. */
  currentTerm: Term;
  /**
   * The candidate that got this member's vote in currentTerm, or null. Kept when the member steps
   * down within a term.
   */
  votedFor: MemberId | null;
  /** Entries after the last snapshot. Indexes start at 1. The last index of an empty log is 0. */
  readonly log: RaftLog;

  // Volatile state on every member.
  role: Role = 'follower';
  /**
   * The leader of currentTerm, or null if it is not known. That leader may have been deposed
   * without this member knowing.
   */
  leaderId: MemberId | null = null;
  /**
   * The time (in ms, from `ports.clock`) at which this member lost its leader, was started, or was
   * stopped. Null while it runs and knows a leader.
   */
  leaderlessSince: number | null;
  /**
   * Highest index known to be committed. Invariant: lastApplied <= commitIndex <= log.lastIndex.
   */
  commitIndex: LogIndex;
  /**
   * The index through which all members have stored the log, according to the latest message from a
   * leader.
   */
  leaderReplicatedIndex: LogIndex = 0;
  /**
   * On a follower: the index through which the leader has reported its log to be on disk. It is the
   * highest `leaderSavedIndex` received in currentTerm.
   */
  leaderSavedIndex: LogIndex = 0;
  /** Highest index applied to the state machine. Only the applier changes it. */
  lastApplied: LogIndex;
  /**
   * Set while the state machine's data is damaged. The data must be replaced by a snapshot that
   * includes at least the entries through this index.
   */
  neededSnapshot: LogIndex | null = null;
  /** Tracks how much of the persistent state is on this member's disk. */
  readonly disk: LocalDisk;
  /**
   * The time (in ms, from `ports.clock`) at which the member last heard from a leader, granted a
   * vote or started an election. runElection polls this value instead of using a timer.
   */
  lastHeardFromLeader: number;
  /**
   * The time (in ms, from `ports.clock`) at which runElection last checked whether the process of a
   * silent leader has ended.
   */
  leaderCheckedAt = -Infinity;
  /**
   * How long (ms) the member waits without a leader before it starts an election. Chosen at random
   * for each election.
   */
  randomizedElectionTimeoutMs = 0;
  /**
   * A complete snapshot that the applier is about to install. While it is set, the member
   * acknowledges no entries.
   */
  pendingInstall: IncomingInstall | null = null;
  /** A snapshot that is being received. */
  partialSnapshot: PartialSnapshot | null = null;
  /**
   * True while a snapshot chunk is being written. If the leader resends a chunk meanwhile, the
   * member only replies with the offset that it expects next.
   */
  isReceivingSnapshot = false;
  /** Settles when the latest snapshot chunk has been written or discarded. */
  chunkWrite: Promise<void> = Promise.resolve();

  /**
   * The latest leader that this member has rejected because that leader's log has diverged from
   * this member's log.
   */
  divergedLeader: { readonly term: Term; readonly leaderId: MemberId } | null = null;
  /**
   * The time (in ms, from `ports.clock`) at which this member learned of a cluster whose log has
   * diverged from this member's log. Reset to null when this member has a leader again.
   */
  divergedSince: number | null = null;

  // Volatile state on a candidate: the members that granted their vote.
  readonly votes = new Set<MemberId>();

  // Volatile state on a leader, rebuilt after each election.
  readonly progress = new Map<MemberId, Progress>();
  /**
   * The snapshots that are being sent to peers. Compaction keeps the entries that follow each
   * snapshot, because the receiving peer needs those entries next.
   */
  readonly outgoingSnapshots = new Set<SnapshotMarker>();
  /**
   * The highest `leaderSavedIndex` that this leader has sent. A follower may have committed entries
   * through this index on its own, before the leader did (follower-commit.ts).
   */
  announcedIndex: LogIndex = 0;
  readonly readRounds = new ReadRounds();
  readonly leadershipTransfer = new LeadershipTransfer();
  /**
   * Whether a message with the new commit index is about to be sent to the peers: see
   * announceCommitIndex.
   */
  isCommitMessageDue = false;

  isCompacting = false;

  /**
   * The proposals and reads that are waiting for the leader. They come from this member's clients.
   */
  readonly waiting = new WaitingRequests();
  /** The number of ReadIndex requests to the leader that are in flight. */
  openReadIndexRequests = 0;
  /**
   * Holds one function for each request to the leader that is in flight. Calling the function
   * cancels the wait for the reply.
   */
  readonly #leaderRequests = new Set<() => void>();

  /**
   * Notified when commitIndex or disk.savedIndex grows, when a snapshot is ready to install, and
   * when consensus stops.
   */
  readonly commitAdvanced = new Condition();
  /** Notified when lastApplied grows, and when consensus stops. */
  readonly applied = new Condition();
  /** Notified when the role, the term or the leader changes, and when consensus stops. */
  readonly leadershipChanged = new Condition();

  readonly counts = new RaftCounts();
  readonly entryTimes = new EntryTimes();
  /**
   * While false, the member starts no election, and postpones requests from its peers. See
   * RaftNode.abstainDuring.
   */
  isParticipating = true;
  /** Notified when isParticipating becomes true, and when consensus stops. */
  readonly participating = new Condition();
  stopped = false;
  /** The error that stopped the member, or null. */
  failure: Error | null = null;

  #turnIsDue = false;

  constructor(
    readonly id: MemberId,
    loaded: Loaded,
    readonly options: RaftOptions,
    readonly ports: RaftPorts,
    /** Runs once at the end of a turn of the event loop: see loops.ts. */
    private readonly endTurn: (raft: Raft) => void,
  ) {
    this.currentTerm = loaded.hardState.currentTerm;
    this.votedFor = loaded.hardState.votedFor;
    this.log = new RaftLog(loaded.snapshot, loaded.entries);
    this.lastApplied = ports.stateMachine.lastApplied;
    this.commitIndex = Math.max(this.lastApplied, committedAlone(this.log, id));
    this.disk = new LocalDisk(this);
    this.log.onConfiguration = () => this.#onConfiguration();
    this.lastHeardFromLeader = ports.clock.now() - headStartMs(options, this.peers.length > 0);
    this.leaderlessSince = ports.clock.now();
    this.drawElectionTimeout();
    this.check(
      this.lastApplied >= this.log.marker.index && this.lastApplied <= this.log.lastIndex,
      () =>
        `the state machine has applied entries through index ${this.lastApplied}, ` +
        `but the log holds entries ${this.log.firstIndex} to ${this.log.lastIndex}`,
    );
  }

  /** The latest configuration in the log, committed or not. */
  get configuration(): Configuration {
    return this.log.configuration;
  }

  get isVoter(): boolean {
    return hasVote(this.configuration, this.id);
  }

  /**
   * Whether this member may start an election. Every voter may. A voter that was removed or demoted
   * may also start one until it learns that this change is committed, because it might be the only
   * member with a complete log. Its own vote does not count in such an election (thesis 4.2.2).
   */
  get mayCampaign(): boolean {
    if (this.isVoter) return true;
    const change = this.log.configurationIndex;
    return change > this.commitIndex && hasVote(this.log.configurationAt(change - 1), this.id);
  }

  /** Whether the member has joined the cluster but has not received its first snapshot yet. */
  get isAwaitingFirstSnapshot(): boolean {
    return this.configuration.voters.length === 0;
  }

  /** Whether this member already has everything that a snapshot at `index` would contain. */
  hasStateThrough(index: LogIndex): boolean {
    return (
      index <= this.commitIndex && !this.isAwaitingFirstSnapshot && this.neededSnapshot === null
    );
  }

  /** The index through which all members have stored the log, as far as this member knows. */
  get replicatedIndex(): LogIndex {
    if (this.role !== 'leader') return this.leaderReplicatedIndex;
    let index = this.commitIndex;
    for (const { matchIndex } of this.progress.values()) index = Math.min(index, matchIndex);
    return index;
  }

  /**
   * On a leader: the highest index that any member could have committed so far in currentTerm.
   * Linearizable reads wait until this index is applied.
   */
  get readIndex(): LogIndex {
    return Math.max(this.commitIndex, this.announcedIndex);
  }

  /**
   * Whether committed but unapplied entries have reached `maxLogBytes`. If so, accepting more
   * entries could exhaust memory.
   */
  get isApplyingTooSlowly(): boolean {
    return this.log.bytesBetween(this.lastApplied, this.commitIndex) >= this.options.maxLogBytes;
  }

  /** The other voters. During a joint change, this includes both the old and the new voters. */
  get peers(): MemberId[] {
    const { voters, outgoingVoters } = this.configuration;
    const all = outgoingVoters ? [...new Set([...voters, ...outgoingVoters])] : voters;
    return all.filter((voter) => voter !== this.id);
  }

  // The rules for all servers (Figure 2).

  /** Becomes a follower when `term` is higher than currentTerm. @returns whether it is higher */
  observeTerm(term: Term): boolean {
    if (term <= this.currentTerm) return false;
    this.becomeFollower(term, null);
    return true;
  }

  /** Called for each message from the leader of `term`. `term` must be at least currentTerm. */
  followLeader(term: Term, leaderId: MemberId): void {
    this.check(
      !(term === this.currentTerm && this.leaderId !== null && this.leaderId !== leaderId),
      () => `two leaders in term ${term}: ${this.leaderId} and ${leaderId}`,
    );
    if (term > this.currentTerm || this.role !== 'follower' || this.leaderId !== leaderId) {
      this.becomeFollower(term, leaderId);
    }
    this.divergedSince = null;
    this.lastHeardFromLeader = this.ports.clock.now();
  }

  becomeFollower(term: Term, leaderId: MemberId | null): void {
    const wasLeader = this.role === 'leader';
    this.role = 'follower';
    this.leaderId = leaderId;
    if (term > this.currentTerm) this.#beginTerm(term, null);
    this.votes.clear();
    if (wasLeader) this.#onLeadershipLost();
    this.ports.logger.info(
      { term, leaderId: hexOrNull(leaderId) },
      leaderId === null ? 'became follower' : 'following leader',
    );
    this.#announceLeadership();
  }

  /** Begins a pre-vote, which changes neither the term nor the vote (thesis 9.6). */
  becomePreCandidate(): void {
    this.#startCampaign('preCandidate');
  }

  /**
   * Starts a new term in which this member votes for itself. The vote counts once it is on disk.
   */
  becomeCandidate(): void {
    this.#beginTerm(this.currentTerm + 1, this.id);
    this.#startCampaign('candidate');
  }

  /**
   * Called when a majority has voted for this member. The new leader appends a no-op entry, which
   * lets it commit the entries of earlier terms at once (§8).
   */
  becomeLeader(): void {
    this.check(
      this.role === 'candidate',
      () => `only a candidate can become leader, but this member is a ${this.role}`,
    );
    this.role = 'leader';
    this.leaderId = this.id;
    this.divergedSince = null;
    this.votes.clear();
    this.progress.clear();
    trackMembers(this, this.log.lastIndex + 1, this.ports.clock.now());
    this.appendToLog(Buffer.alloc(0));
    this.ports.logger.info({ term: this.currentTerm, index: this.log.lastIndex }, 'became leader');
    this.#announceLeadership();
  }

  /**
   * Whether a majority has replied within the last election timeout. If not, the cluster may have
   * elected another leader.
   */
  hasFreshQuorum(): boolean {
    return commitsAlone(this) || this.#hasRecentQuorum('lastAckAt');
  }

  /**
   * Whether this leader knows of every entry that was committed at least one election timeout ago.
   * `hasFreshQuorum` does not prove this, because a process that resumes after a suspension reads
   * old replies as if they had just arrived.
   */
  knowsRecentCommits(): boolean {
    if (this.role !== 'leader' || !this.hasCommittedInTerm()) return false;
    return this.#hasRecentQuorum('acceptedAt');
  }

  /**
   * Whether a majority of the voters have a timestamp that lies within the last election timeout.
   *
   * @param time the name of the field of Liveness that holds the timestamp
   */
  #hasRecentQuorum(time: 'lastAckAt' | 'acceptedAt'): boolean {
    const oldest = this.ports.clock.now() - this.options.electionTimeoutMs;
    return hasQuorum(
      this.configuration,
      (voter) =>
        voter === this.id || (this.progress.get(voter)?.liveness[time] ?? -Infinity) >= oldest,
    );
  }

  /**
   * Whether this member is the leader, or has heard from one within the shortest election timeout.
   * See handleRequestVote (thesis 4.2.3).
   */
  hasActiveLeader(): boolean {
    if (this.role === 'leader') return true;
    return (
      this.leaderId !== null &&
      this.ports.clock.now() - this.lastHeardFromLeader < this.options.electionTimeoutMs
    );
  }

  /**
   * Chooses a new random election timeout.
   *
   * @param rangeMs the difference between the shortest and the longest timeout
   */
  drawElectionTimeout(rangeMs = this.options.electionTimeoutMs): void {
    this.randomizedElectionTimeoutMs =
      this.options.electionTimeoutMs + this.ports.random.below(Math.max(1, Math.floor(rangeMs)));
  }

  /**
   * Resolves to the leader's reply, or to null if the current term ends first. After a change of
   * term, the old leader may be unreachable, so its reply might never arrive.
   */
  replyInTerm<Reply>(reply: Promise<Reply | null>): Promise<Reply | null> {
    return new Promise((resolve) => {
      const onTermEnd = (): void => resolve(null);
      this.#leaderRequests.add(onTermEnd);
      void reply.then((value) => {
        this.#leaderRequests.delete(onTermEnd);
        resolve(value);
      });
    });
  }

  #beginTerm(term: Term, votedFor: MemberId | null): void {
    this.currentTerm = term;
    this.votedFor = votedFor;
    this.leaderSavedIndex = 0;
    this.disk.saveHardState();
    this.#endLeaderRequests();
  }

  #endLeaderRequests(): void {
    for (const onTermEnd of this.#leaderRequests) onTermEnd();
    this.#leaderRequests.clear();
  }

  // The rules for leaders (Figure 2).

  /**
   * Appends an entry in currentTerm. `endTurn` writes it to disk and sends it to the peers, so the
   * caller must call `scheduleTurn`.
   */
  appendToLog(payload: Uint8Array, configuration: Configuration | null = null): LogEntry {
    const entry = makeEntry(this.log.lastIndex + 1, this.currentTerm, payload, configuration);
    this.log.append(entry);
    return entry;
  }

  /**
   * Finds the last entry that a majority has on disk. If that entry is from the leader's own term,
   * commits the log up to and including it (§5.3, §5.4.2).
   */
  advanceCommitIndex(): void {
    if (this.role !== 'leader') return;
    const index = commitsAlone(this)
      ? Math.min(this.disk.savedIndex, this.log.configurationIndex)
      : quorumReached(this.configuration, (voter) => this.#storedIndex(voter));
    if (index > this.commitIndex && this.log.termAt(index) === this.currentTerm) {
      this.raiseCommitIndex(index);
      // Reads may be waiting for the first commit of the term, and peers may be waiting for this
      // commit index.
      this.scheduleTurn();
      this.advanceCommitIndex(); // later entries may need another majority: see commitsAlone
    }
  }

  /**
   * Raises commitIndex to `index`, if that is higher.
   *
   * @param index On a follower, this must not exceed the index of the last entry that is known to
   *   match the leader's log.
   */
  raiseCommitIndex(index: LogIndex): void {
    if (index <= this.commitIndex) return;
    this.check(
      index <= this.log.lastIndex,
      () => `commit index ${index} is beyond the log, which ends at ${this.log.lastIndex}`,
    );
    this.commitIndex = index;
    this.entryTimes.committed.add(index, this.ports.clock.now());
    this.commitAdvanced.notifyAll();
  }

  /**
   * Whether this leader has committed an entry of its own term. Only then does it know which
   * entries are committed (§8).
   */
  hasCommittedInTerm(): boolean {
    return this.log.termAt(this.commitIndex) === this.currentTerm;
  }

  #storedIndex(voter: MemberId): LogIndex {
    return voter === this.id ? this.disk.savedIndex : (this.progress.get(voter)?.matchIndex ?? 0);
  }

  // The log and the disk.

  /** Deletes entries that conflict with the leader's log. Committed entries never conflict. */
  truncateFrom(index: LogIndex): void {
    this.check(
      index > this.commitIndex,
      () =>
        `entry ${index} conflicts with the leader's log, ` +
        `but all entries through index ${this.commitIndex} are committed`,
    );
    this.ports.logger.warn(
      { fromIndex: index, lastIndex: this.log.lastIndex },
      RoutineWarning.logConflict,
    );
    this.log.truncateFrom(index);
    this.disk.onTruncated(index);
  }

  /**
   * Called after a snapshot was installed. Makes the log start at `marker` (§7). The entries after
   * the marker are kept only if `keepFollowing` is set.
   */
  restartLogAt(marker: SnapshotMarker, keepFollowing: boolean): void {
    this.log.restartAt(marker, keepFollowing);
    this.disk.onRestarted(marker.index, keepFollowing);
    this.lastApplied = marker.index;
    this.commitIndex = Math.max(this.commitIndex, marker.index);
    this.applied.notifyAll();
  }

  get hardState(): HardState {
    return { currentTerm: this.currentTerm, votedFor: this.votedFor };
  }

  onSaved(): void {
    this.advanceCommitIndex();
    this.raiseCommitIndex(committedWithLeader(this));
    this.commitAdvanced.notifyAll();
    // A follower that commits entries on its own (follower-commit.ts) must know that they are on
    // the leader's disk too, so announce the new savedIndex.
    for (const progress of this.progress.values()) {
      if (progress.isAwaitingCommit) this.scheduleTurn();
    }
  }

  /**
   * Schedules `endTurn` to run after all requests that arrive in this turn of the event loop, so
   * that they are committed as a group.
   */
  scheduleTurn(): void {
    if (this.#turnIsDue) return;
    this.#turnIsDue = true;
    this.ports.clock.defer(() => {
      this.#turnIsDue = false;
      if (!this.stopped) this.guard(() => this.endTurn(this));
    });
  }

  /** Makes the member take part in consensus again. */
  participate(): void {
    this.isParticipating = true;
    this.participating.notifyAll();
  }

  // Errors and shutdown.

  /**
   * Runs code that changes the state. If that code throws, the member stops, because the state may
   * be inconsistent.
   */
  guard<T>(decide: () => T): T | undefined {
    try {
      return decide();
    } catch (error) {
      this.fail(error);
      return undefined;
    }
  }

  /** Starts a task that nothing awaits. If it fails, the member stops. */
  spawn(task: () => Promise<void>): void {
    task().catch((error: unknown) => this.fail(error));
  }

  /** @throws InvariantError if `holds` is false */
  check(holds: boolean, message: () => string): void {
    if (!holds) throw new InvariantError(message());
  }

  /** Stops the member because of an error. */
  fail(thrown: unknown): void {
    if (this.stopped) return;
    this.failure = thrown instanceof Error ? thrown : new Error(String(thrown));
    this.ports.logger.fatal({ err: this.failure }, 'consensus stopped');
    this.stop();
    this.ports.onFailure(this.failure);
  }

  /** Ends the loops and all waiting requests. */
  stop(): void {
    if (this.stopped) return;
    this.stopped = true;
    this.leaderlessSince ??= this.ports.clock.now();
    this.#endLeaderRequests();
    this.readRounds.failAll();
    this.leadershipTransfer.end();
    this.waiting.failAll();
    this.pendingInstall?.installed();
    this.commitAdvanced.notifyAll();
    this.applied.notifyAll();
    this.leadershipChanged.notifyAll();
    this.participating.notifyAll();
  }

  #startCampaign(role: 'preCandidate' | 'candidate'): void {
    this.role = role;
    this.leaderId = null;
    this.votes.clear();
    this.lastHeardFromLeader = this.ports.clock.now();
    this.drawElectionTimeout();
    this.ports.logger.info({ term: this.currentTerm, role }, 'campaigning');
    this.#announceLeadership();
  }

  #onLeadershipLost(): void {
    this.progress.clear();
    this.announcedIndex = 0;
    this.readRounds.failAll();
    this.leadershipTransfer.end();
    this.lastHeardFromLeader = this.ports.clock.now();
    this.drawElectionTimeout();
  }

  #onConfiguration(): void {
    if (this.role === 'leader') trackMembers(this, this.log.lastIndex, this.ports.clock.now());
    // Make sure that all peers are told as soon as this change is committed. Any of them may need
    // to know, because a client may have requested the change through any member, and a newly added
    // member may ask any member about the change.
    for (const progress of this.progress.values()) progress.awaitCommit(this.log.lastIndex);
    const { voters, learners, outgoingVoters } = this.configuration;
    this.ports.logger.info(
      {
        voters: voters.map(hexOrNull),
        learners: learners.map(hexOrNull),
        outgoingVoters: outgoingVoters?.map(hexOrNull),
      },
      'using this membership configuration',
    );
    this.ports.onConfiguration?.();
  }

  #announceLeadership(): void {
    const now = this.ports.clock.now();
    this.leaderlessSince = this.leaderId === null ? (this.leaderlessSince ?? now) : null;
    this.counts.onLeader(this.leaderId, this.currentTerm, now);
    this.leadershipChanged.notifyAll();
    this.waiting.backoffUntil = -Infinity;
    this.scheduleTurn();
  }
}

/**
 * After startup, a member with peers waits at least this many heartbeat intervals before it starts
 * an election. A working leader would have sent a heartbeat by then.
 */
export const HEARTBEATS_BEFORE_ELECTION = 3;

/**
 * How much of the first election timeout counts as already elapsed when the member starts. As in
 * etcd, this head start lets a new cluster elect its leader sooner. It applies only if pre-vote is
 * enabled, because pre-vote keeps an early election from disrupting a working leader. A member that
 * is the only voter does not wait at all.
 */
function headStartMs(
  { preVote, electionTimeoutMs, heartbeatIntervalMs }: RaftOptions,
  hasPeers: boolean,
): number {
  if (!hasPeers) return Infinity;
  return preVote
    ? Math.max(0, electionTimeoutMs - HEARTBEATS_BEFORE_ELECTION * heartbeatIntervalMs)
    : 0;
}

function hexOrNull(id: MemberId | null): string | null {
  return id === null ? null : formatId(id);
}
