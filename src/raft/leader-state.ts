import { formatId } from '../lib/ids.js';
import { TransferError } from './errors.js';
import type { Configuration, LogIndex, MemberId, Term } from './messages.js';

/*
 * State that only a leader keeps: the "volatile state on leaders" of Figure 2, and the reads and
 * leadership transfer in progress. The class `Raft` in raft.ts owns the instances.
 */

/**
 * What a leader knows about one peer. Created at each election (§5.3).
 * Invariant: matchIndex < nextIndex.
 */
export class Progress {
  /** The next index to send. It may decrease. */
  nextIndex: LogIndex;
  /**
   * The highest index through which the log on the peer's disk matches this log. It only grows
   * within a term, unless the peer's disk loses entries.
   */
  matchIndex: LogIndex = 0;
  /**
   * As in etcd's raft. `probe`: nextIndex is a guess, so one message is sent at a time.
   * `replicate`: the logs match up to nextIndex, so several messages are sent without waiting for
   * replies. `snapshot`: the peer needs entries that were compacted, and gets a snapshot.
   */
  mode: 'probe' | 'replicate' | 'snapshot' = 'probe';
  /**
   * The peer's state machine is damaged. It stores entries, but cannot lead until it has installed
   * a snapshot.
   */
  needsSnapshot = false;
  isSendingSnapshot = false;
  /** The number of AppendEntries requests with entries that have no reply yet. */
  inflight = 0;
  /** When (clock, ms) the peer last replied in this term. Used by the quorum check. */
  lastAckAt: number;
  /**
   * When (clock, ms) the peer last stored entries or a snapshot chunk, or confirmed that it has the
   * whole log. See health.ts.
   */
  advancedAt: number;
  /** When (clock, ms) a message with entries or a snapshot chunk last went unanswered. */
  lostAt = -Infinity;
  /**
   * The latest time (clock, ms) for which the peer is known to have stored everything that was
   * committed by then.
   */
  caughtUpAt = -Infinity;
  /**
   * The commit index that the peer must reach for `caughtUpAt` to advance, and the time (clock, ms)
   * at which the leader had that commit index.
   */
  #goal: LogIndex = 0;
  #goalAt = -Infinity;
  /**
   * When (clock, ms) the last heartbeat was sent. A message with entries does not replace a
   * heartbeat, because it may take a long time on a slow link.
   */
  heartbeatAt = -Infinity;
  /**
   * When (clock, ms) the leader sent the latest message that the peer has accepted. Unlike
   * lastAckAt, this time does not look recent when the leader reads an old reply late.
   */
  acceptedAt = -Infinity;
  /** Highest confirmation round that the peer has replied to: see ReadRounds. */
  ackedRound = 0;
  /**
   * The peer has been told that it may commit through this index. The index never exceeds that of
   * the last entry that was sent to the peer.
   */
  sentCommitIndex: LogIndex = 0;
  /**
   * A client of the peer waits until the peer has applied this index. So the leader informs the
   * peer at once of each commit up to this index.
   */
  awaitedCommitIndex: LogIndex = 0;
  /** Whether clients are watching keys on the peer, according to its latest reply. */
  isWatched = false;
  /**
   * Whether the peer has accepted a LogSummary. A lost message resets the flag, because the next
   * message may reach a different process with different data.
   */
  isLogCompared = false;

  /**
   * Index of the entry that removed the peer, or null. A removed peer does not count towards any
   * majority. It keeps receiving the log until it knows that this entry is committed, so that it
   * learns of its removal (thesis 4.2.2).
   */
  leftAt: LogIndex | null = null;
  /** When (clock, ms) the leader stops sending the log to a removed peer. */
  leaveDeadline = Infinity;

  /** @param maxInflight limit of `inflight` in the state `replicate` */
  constructor(
    nextIndex: LogIndex,
    now: number,
    private readonly maxInflight: number,
  ) {
    this.nextIndex = nextIndex;
    this.lastAckAt = this.advancedAt = now;
  }

  /** Whether no more entries may be sent until the peer replies. */
  get isPaused(): boolean {
    if (this.mode === 'snapshot') return true;
    return this.inflight >= (this.mode === 'probe' ? 1 : this.maxInflight);
  }

  /** Whether the peer knows which of its entries are committed. */
  knowsCommitIndex(commitIndex: LogIndex): boolean {
    return this.sentCommitIndex >= Math.min(commitIndex, this.matchIndex);
  }

  /**
   * Whether a request or a watch on the peer may be waiting for a commit that the peer has not
   * learned of.
   */
  get isAwaitingCommit(): boolean {
    return this.isWatched || this.sentCommitIndex < this.awaitedCommitIndex;
  }

  /** Makes the leader inform the peer at once of commits through `index`. */
  awaitCommit(index: LogIndex): void {
    this.awaitedCommitIndex = Math.max(this.awaitedCommitIndex, index);
  }

  /**
   * Records that the peer has the log through `index` on its disk. Late and repeated replies change
   * nothing.
   */
  raiseMatch(index: LogIndex): void {
    this.matchIndex = Math.max(this.matchIndex, index);
    this.nextIndex = Math.max(this.nextIndex, this.matchIndex + 1);
  }

  /** Called after each reply that has confirmed `matchIndex`. */
  trackCatchUp(commitIndex: LogIndex): void {
    if (this.matchIndex < this.#goal) return;
    this.caughtUpAt = this.matchIndex >= commitIndex ? this.lastAckAt : this.#goalAt;
    this.#goal = commitIndex;
    this.#goalAt = this.lastAckAt;
  }

  /** Searches again for the point where the logs match. */
  backToProbe(nextIndex: LogIndex): void {
    this.mode = 'probe';
    this.nextIndex = Math.max(nextIndex, this.matchIndex + 1);
  }
}

/** How long, in election timeouts, a leader tries to inform a removed peer of its removal. */
export const REMOVED_PEER_TIMEOUTS = 10;

interface Leader {
  readonly id: MemberId;
  readonly progress: Map<MemberId, Progress>;
  readonly log: {
    readonly configuration: Configuration;
    readonly configurationIndex: LogIndex;
  };
  readonly options: { readonly electionTimeoutMs: number; readonly maxInflightAppends: number };
}

/**
 * Creates a Progress for each new member, and marks removed members as leaving.
 *
 * @param nextIndex the initial nextIndex of the new members
 */
export function trackMembers(
  { id, progress, log, options }: Leader,
  nextIndex: LogIndex,
  now: number,
): void {
  const { voters, learners } = log.configuration;
  const others = [...voters, ...learners].filter((member) => member !== id);
  for (const peer of others) {
    const known = progress.get(peer);
    if (known) known.leftAt = null;
    else progress.set(peer, new Progress(nextIndex, now, options.maxInflightAppends));
  }
  for (const [peer, known] of progress) {
    if (others.includes(peer) || known.leftAt !== null) continue;
    known.leftAt = log.configurationIndex;
    known.leaveDeadline = now + REMOVED_PEER_TIMEOUTS * options.electionTimeoutMs;
  }
}

/**
 * Whether a removed peer has replied with a higher term. That happens when the peer has started
 * elections. Such a term does not depose the leader (thesis 4.2.3).
 */
export function isHigherTermOfRemovedPeer(
  {
    currentTerm,
    progress,
  }: { readonly currentTerm: Term; readonly progress: ReadonlyMap<MemberId, Progress> },
  peer: MemberId,
  term: Term,
): boolean {
  return term > currentTerm && (progress.get(peer)?.leftAt ?? null) !== null;
}

/**
 * The maximum number of confirmation rounds, or of a follower's ReadIndex requests, in flight at
 * once. Reads that arrive while the limit is reached share the next round.
 */
export const MAX_READ_ROUNDS = 4;
/** Limits the reads per round, because they all complete in one turn of the event loop. */
export const MAX_READS_PER_ROUND = 20_000;

/**
 * Called with the index that the read must wait for, or with null when no majority confirmed the
 * leader.
 */
export type ReadIndexDone = (readIndex: LogIndex | null) => void;

interface Round {
  readonly number: number;
  readonly readIndex: LogIndex;
  readonly done: ReadIndexDone;
}

/**
 * The linearizable reads of a leader (ReadIndex, thesis 6.4). One confirmation round serves all
 * waiting reads. The round records `Raft.readIndex`, and is complete when a majority has replied to
 * messages that were sent after it began. Each AppendEntries carries the number of the latest
 * round.
 */
export class ReadRounds {
  /** The latest round since this member became leader. */
  current = 0;
  readonly #inFlight: Round[] = [];

  get areInFlight(): boolean {
    return this.#inFlight.length > 0;
  }

  get hasRoom(): boolean {
    return this.#inFlight.length < MAX_READ_ROUNDS;
  }

  /** Begins a round. The caller sends its number to every peer. */
  begin(readIndex: LogIndex, done: ReadIndexDone): void {
    this.#inFlight.push({ number: ++this.current, readIndex, done });
  }

  /** Called when a majority has replied to messages of round `confirmed` or later. */
  confirm(confirmed: number): void {
    while (this.#inFlight[0] && this.#inFlight[0].number <= confirmed) {
      const round = this.#inFlight.shift();
      round?.done(round.readIndex);
    }
  }

  failAll(): void {
    this.current = 0;
    for (const { done } of this.#inFlight.splice(0)) done(null);
  }
}

interface ActiveTransfer {
  readonly target: MemberId;
  /** When (clock, ms) the transfer is aborted. */
  readonly deadline: number;
  isTimeoutNowSent: boolean;
  readonly settle: (error: Error | null) => void;
}

/** The leadership transfer in progress, if any (thesis 3.10). */
export class LeadershipTransfer {
  active: ActiveTransfer | null = null;

  begin(target: MemberId, deadline: number, settle: (error: Error | null) => void): void {
    if (this.active) {
      settle(new TransferError('another leadership transfer is in progress'));
      return;
    }
    this.active = { target, deadline, isTimeoutNowSent: false, settle };
  }

  /**
   * Called when this member is no longer the leader. The transfer counts as successful even if the
   * new leader is not the target.
   */
  end(): void {
    const ended = this.active;
    this.active = null;
    ended?.settle(null);
  }

  /** Aborts the transfer after its deadline. The leader then accepts proposals again. */
  expire(now: number): void {
    const late = this.active;
    if (!late || late.deadline > now) return;
    this.active = null;
    late.settle(new TransferError(`member ${formatId(late.target)} did not take over in time`));
  }
}
