import { formatId } from '../lib/ids.js';
import { TransferError } from './errors.js';
import { Liveness } from './liveness.js';
import type { Configuration, LogIndex, MemberId, Term } from './messages.js';

/*
 * This file holds the state that only a leader keeps: the "volatile state on leaders" of Figure 2,
 * the pending reads, and any leadership transfer that is in progress. Instances of these classes
 * belong to the class `Raft` in raft.ts.
 */

/**
 * What a leader knows about one peer. Created at each election (§5.3).
 * Invariant: matchIndex < nextIndex.
 */
export class Progress {
  /** The next index to send. It may decrease. */
  nextIndex: LogIndex;
  /**
   * The highest index through which the log on the peer's disk matches this log. Within a term, it
   * decreases only if the peer's disk loses entries.
   */
  matchIndex: LogIndex = 0;
  /**
   * The modes are the same as in etcd's raft library:
   * - `probe`: nextIndex is a guess, so one message is sent at a time.
   * - `replicate`: the point at which the logs match is known, so several messages are sent without
   *   waiting for replies.
   * - `snapshot`: the peer needs entries that were compacted, so it is sent a snapshot.
   */
  mode: 'probe' | 'replicate' | 'snapshot' = 'probe';
  /**
   * Whether the peer's state machine is damaged. Such a peer still stores entries, but cannot lead
   * until it has installed a snapshot.
   */
  isDamaged = false;
  isSendingSnapshot = false;
  /** The number of unanswered AppendEntries requests, not counting those that carry no entries. */
  inflight = 0;
  /**
   * The clock reading (ms) at which the last heartbeat was sent. A message with entries does not
   * count as a heartbeat, because such a message may take a long time to arrive over a slow link.
   */
  heartbeatAt = -Infinity;
  /** Highest confirmation round that the peer has replied to: see ReadRounds. */
  ackedRound = 0;
  /**
   * The highest index that the leader has allowed the peer to commit. It never exceeds the index of
   * the last entry that was sent to the peer.
   */
  sentCommitIndex: LogIndex = 0;
  /**
   * The highest index that the peer must apply before it can answer its waiting clients. The leader
   * informs the peer at once of each commit up to this index.
   */
  awaitedCommitIndex: LogIndex = 0;
  /** Whether clients are watching keys on the peer, according to its latest reply. */
  isWatched = false;
  /**
   * Whether the peer has accepted a LogSummary. The flag is reset when a message is lost, because
   * the peer may have restarted with different data by the time the next message arrives.
   */
  isLogCompared = false;

  /**
   * Set if the peer was removed. A removed peer does not count towards any majority. It keeps
   * receiving the log so that it learns of its removal (thesis 4.2.2). The leader stops sending
   * once the peer knows that the entry at `index` is committed, or at the `deadline` (ms).
   */
  removal: { readonly index: LogIndex; readonly deadline: number } | null = null;
  readonly liveness: Liveness;

  /** @param maxInflight the maximum value of `inflight` in the mode `replicate` */
  constructor(
    nextIndex: LogIndex,
    now: number,
    private readonly maxInflight: number,
  ) {
    this.nextIndex = nextIndex;
    this.liveness = new Liveness(now);
  }

  /** Whether the leader must wait for a reply before it sends more entries to the peer. */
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

  /** Makes the leader notify the peer immediately whenever an entry up to `index` is committed. */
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
 * Creates a Progress for each new member, and marks the members that were removed.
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
    if (known) known.removal = null;
    else progress.set(peer, new Progress(nextIndex, now, options.maxInflightAppends));
  }
  for (const [peer, known] of progress) {
    if (others.includes(peer) || known.removal !== null) continue;
    const deadline = now + REMOVED_PEER_TIMEOUTS * options.electionTimeoutMs;
    known.removal = { index: log.configurationIndex, deadline };
  }
}

/**
 * Whether a removed peer has replied with a higher term. That happens if the peer has started
 * elections of its own. Such a term does not make the leader step down (thesis 4.2.3).
 */
export function isHigherTermOfRemovedPeer(
  {
    currentTerm,
    progress,
  }: { readonly currentTerm: Term; readonly progress: ReadonlyMap<MemberId, Progress> },
  peer: MemberId,
  term: Term,
): boolean {
  return term > currentTerm && (progress.get(peer)?.removal ?? null) !== null;
}

/**
 * A leader has at most this many confirmation rounds in flight, and a follower has at most this
 * many ReadIndex requests in flight. Reads that arrive while the limit is reached share the next
 * round or request.
 */
export const MAX_READ_ROUNDS = 4;
/**
 * The number of reads per round is limited, because all reads of a round complete in the same turn
 * of the event loop.
 */
export const MAX_READS_PER_ROUND = 20_000;

/**
 * Called with the index that the read must wait for, or with null if this member's leadership was
 * not confirmed by a majority.
 */
export type ReadIndexDone = (readIndex: LogIndex | null) => void;

interface Round {
  readonly number: number;
  readonly readIndex: LogIndex;
  readonly done: ReadIndexDone;
}

/**
 * Tracks the linearizable reads of a leader (ReadIndex, thesis 6.4). In a confirmation round, the
 * leader checks that it is still the leader, and one round serves all waiting reads. A round
 * records `Raft.readIndex` when it begins. It is complete when a majority has replied to messages
 * that were sent after it began. Each AppendEntries carries the number of the latest round.
 */
export class ReadRounds {
  /** The number of the latest round. The count restarts each time this member becomes leader. */
  current = 0;
  readonly #inFlight: Round[] = [];

  get areInFlight(): boolean {
    return this.#inFlight.length > 0;
  }

  get hasRoom(): boolean {
    return this.#inFlight.length < MAX_READ_ROUNDS;
  }

  /** Begins a round. The caller must then send the round's number to every peer. */
  begin(readIndex: LogIndex, done: ReadIndexDone): void {
    this.#inFlight.push({ number: ++this.current, readIndex, done });
  }

  /**
   * Completes all rounds up to the number `confirmed`. Called when a majority has replied to
   * messages that carry this round number or a higher one.
   */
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
  /** The transfer is aborted if it has not finished by this clock reading (ms). */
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
   * Called when this member is no longer the leader. The election may still be in progress, so a
   * caller that needs to know who wins must wait for the next leader.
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
