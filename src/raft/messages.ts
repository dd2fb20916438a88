import type * as wire from '../rpc/generated/raftkv.raft.js';
import type { EntryId } from '../rpc/generated/raftkv.store.js';
import { MalformedMessageError } from '../rpc/wire.js';

/**
 * A period with at most one leader (§5.1). Terms are numbered from 1. The term is 0 before the
 * first election.
 */
export type Term = number;
/**
 * A position in the log, always below 2^53. The first entry has index 1, and the last index of an
 * empty log is 0.
 */
export type LogIndex = number;
/**
 * A 64-bit id that is never 0. It is a hash that uses all 64 bits, so a JavaScript number cannot
 * hold it.
 */
export type MemberId = bigint;

/**
 * One entry of the log. `record` is its encoding, which is the same on disk and on the wire
 * (entry-codec.ts). `payload` is a view into `record`.
 */
export interface LogEntry {
  readonly index: LogIndex;
  readonly term: Term;
  /**
   * The command for the state machine. It is empty in the no-op entry of a new leader (§8), and in
   * the entry that ends a joint change.
   */
  readonly payload: Buffer;
  /**
   * The membership that takes effect with this entry, whether or not the entry is committed (thesis
   * 4.1). Null unless the entry is a membership change.
   */
  readonly configuration: Configuration | null;
  readonly record: Buffer;
  /** The CRC-32 in the record. It is a signed integer, so that V8 stores it without allocating. */
  readonly checksum: number;
  /**
   * The location of the record in memory. Reading `memory`, `offset` and `sizeBytes` is cheaper
   * than reading `record` or `payload`, because each access to those two creates a view. Other
   * entries share the memory, so it must not be modified or transferred.
   */
  readonly memory: ArrayBufferLike;
  readonly offset: number;
  readonly sizeBytes: number;
}

/** The state that must be on disk before a member sends a vote or an acknowledgement (§5.1). */
export interface HardState {
  readonly currentTerm: Term;
  readonly votedFor: MemberId | null;
}

/** The members. The lists are sorted, and no id is both in `voters` and in `learners`. */
export interface Configuration {
  /** Empty only on a member that has joined and has not received its first snapshot. */
  readonly voters: readonly MemberId[];
  /** Learners receive the log, but do not count towards any majority (thesis 4.2.1). */
  readonly learners: readonly MemberId[];
  /**
   * The voters before a joint change (§6). This list is present only during the joint change, when
   * each decision also needs a majority of these voters. Each of these voters also appears in
   * `voters` or in `learners`, depending on its role after the change.
   */
  readonly outgoingVoters?: readonly MemberId[];
}

/**
 * Builds a Configuration from a decoded message or record. The decoder returns an empty list for an
 * absent `outgoingVoters`, so an empty `outgoingVoters` is left out of the result.
 */
export function configurationFrom({
  voters,
  learners,
  outgoingVoters = [],
}: Configuration): Configuration {
  return outgoingVoters.length > 0 ? { voters, learners, outgoingVoters } : { voters, learners };
}

/** The ids of all members, the voters first. */
export function allMemberIds({ voters, learners }: Configuration): MemberId[] {
  return [...voters, ...learners];
}

/** The configuration that ends a joint change. */
export function withoutOutgoing({ voters, learners }: Configuration): Configuration {
  return { voters, learners };
}

/**
 * Whether a configuration has voters and satisfies the invariants documented on `Configuration`.
 */
export function isWellFormed({ voters, learners, outgoingVoters = [] }: Configuration): boolean {
  const members = new Set([...voters, ...learners]);
  return (
    voters.length > 0 &&
    [voters, learners, outgoingVoters].every(isAscending) &&
    members.size === voters.length + learners.length &&
    outgoingVoters.every((id) => members.has(id))
  );
}

function isAscending(ids: readonly MemberId[]): boolean {
  return ids.every((id, at) => id > (ids[at - 1] ?? 0n));
}

/**
 * Marks the start of the log. The state machine has stored the effects of all entries through
 * `index` (§7).
 */
export interface SnapshotMarker {
  readonly index: LogIndex;
  readonly term: Term;
  readonly configuration: Configuration;
  /** The part of `LogSummary.termHistory` through `index`. Absent if it is not known. */
  readonly termHistory?: readonly EntryId[];
  /** The checksum of the entry at `index`. Absent or 0 if it is not known. */
  readonly checksum?: number;
}

/**
 * The maximum number of entries in `LogSummary.termHistory`. That list has up to two entries for
 * each term that had a leader.
 */
export const MAX_TERM_HISTORY = 64;

// The messages of proto/raft.proto, in the form in which the consensus code uses them.
export type AppendEntriesArgs = Omit<wire.AppendEntriesArgs, 'records'> & {
  readonly entries: readonly LogEntry[];
};
export type InstallSnapshotArgs = Omit<wire.InstallSnapshotArgs, 'snapshot'> & {
  readonly snapshot: SnapshotMarker;
};
export type {
  AppendEntriesReply,
  ForwardProposalsArgs,
  ForwardedRequest,
  ForwardedResponse,
  ForwardProposalsReply,
  InstallSnapshotReply,
  LogSummary,
  ReadIndexArgs,
  ReadIndexReply,
  RequestVoteArgs,
  RequestVoteReply,
  TimeoutNowArgs,
  TimeoutNowReply,
} from '../rpc/generated/raftkv.raft.js';
export type { EntryId };

/** A peer's request for the status of a member. The fields that are not given are off. */
export function statusRequest(fields?: Partial<wire.StatusRequest>): wire.PeerRequest['request'] {
  const value = {
    healthMaxAgeMs: 0,
    isRepairing: false,
    isStopping: false,
    asksAboutWork: false,
    callsVoters: false,
    ...fields,
  };
  return { case: 'status', value };
}

/** A pre-candidate asks for pre-votes before it increments its term (thesis 9.6). */
export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader';

/**
 * The largest plausible jump between terms. Each election raises the term by one, so even at a
 * thousand elections per second, a member would have to be absent for fifty days to miss this many
 * terms.
 */
export const MAX_TERM_LEAP = 2 ** 32;

/**
 * Rejects a `term` that is more than MAX_TERM_LEAP ahead of `ownTerm`.
 *
 * @param ownTerm When a request is checked, this is the receiver's current term. When a reply is
 *   checked, it is the term of the request that the reply answers.
 * @throws MalformedMessageError
 */
export function checkTerm(term: Term, ownTerm: Term): void {
  if (term - ownTerm <= MAX_TERM_LEAP) return;
  throw new MalformedMessageError(`term ${term} is implausibly far ahead of term ${ownTerm}`);
}
