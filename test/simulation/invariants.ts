import { isDeepStrictEqual } from 'node:util';
import type { Member } from '../../src/member/member.js';
import type {
  AppendEntriesArgs,
  Configuration,
  HardState,
  LogEntry,
  LogIndex,
  MemberId,
  RequestVoteArgs,
  Term,
} from '../../src/raft/messages.js';
import type { Raft } from '../../src/raft/raft.js';
import type { RpcName, Rpcs } from '../../src/transport/messages.js';
import { assertInvariant, type InvariantName, InvariantViolation } from './violation.js';

interface Observed {
  readonly id: MemberId;
  readonly name: string;
  /** What a power cut at this moment would leave of the member's term, vote and log. */
  readonly disk: {
    readonly hardState: HardState;
    /** Whether the entry is synced, in the log or in the compacted part before it. */
    holds(index: LogIndex, term: Term): boolean;
  };
}

/** A process at the previous check. */
class Seen {
  term = 0;
  commitIndex = 0;
  lastApplied = 0;
  markerIndex = 0;
  /** The term in which it led, or 0. */
  leaderTerm = 0;
  configuration: Configuration | null = null;
  /** By index. */
  readonly entries: LogEntry[] = [];
}

type Position = Pick<LogEntry, 'index' | 'term'>;
type Change = { readonly index: LogIndex; readonly configuration: Configuration };

/**
 * Checks the properties of Figure 3 of the Raft paper, and that a member sends nothing that a power
 * cut could take back. The simulator and the tests of consensus alone (test/unit/raft) call it
 * after each event, and with each message.
 */
export class Invariants {
  /** Highest commit index of any member so far. */
  highestCommit: LogIndex = 0;
  /** All changes of the members that were ever in a log, and those that are committed. */
  readonly changes: Change[] = [];
  readonly committedChanges: Change[] = [];
  /** The name of the leader of each term. */
  readonly leaders = new Map<Term, string>();
  readonly #seen = new WeakMap<Raft, Seen>();
  /** All entries that were ever in a log, by index and term. */
  readonly #entries = new Map<
    string,
    { readonly record: Buffer; readonly previousTerm: Term | null }
  >();
  readonly #committed = new Map<LogIndex, { readonly term: Term; readonly inTerm: Term }>();
  /** The changes that a lone voter has appended, by index and term. */
  readonly #loneChanges = new Set<string>();
  /** By voter and term. */
  readonly #votes = new Map<string, MemberId>();
  /** The highest index that was acknowledged, by member and term of the leader. */
  readonly #acknowledged = new Map<string, LogIndex>();
  /** How far the leader of each term has said that its disk has the log. */
  readonly #announced = new Map<Term, { readonly leaderId: MemberId; readonly index: LogIndex }>();

  /** @param report is called instead of throwing, because a member could catch the exception */
  constructor(private readonly report: (violation: InvariantViolation) => void) {}

  check(member: Observed, raft: Raft): void {
    const seen = this.#seen.get(raft) ?? new Seen();
    this.#seen.set(raft, seen);
    this.#checkOrder(member, raft, seen);
    this.#checkLog(member, raft, seen);
    this.#checkCommitted(member, raft, seen);
    if (raft.role === 'leader') this.#checkLeader(member, raft, seen);
    seen.term = raft.currentTerm;
    seen.commitIndex = raft.commitIndex;
    seen.lastApplied = raft.lastApplied;
    seen.markerIndex = raft.log.marker.index;
    seen.leaderTerm = raft.role === 'leader' ? raft.currentTerm : 0;
    seen.configuration = raft.log.configuration;
  }

  /** Called before the state machine, which is at `lastApplied`, applies entries. */
  onApply(member: Observed, raft: Raft, lastApplied: LogIndex, entries: readonly LogEntry[]): void {
    this.check(member, raft);
    for (const [position, { index, term }] of entries.entries()) {
      if (index !== lastApplied + position + 1 || this.#committed.get(index)?.term !== term) {
        this.#violate(
          'state machine safety',
          member,
          `applies ${index}@${term} after ${lastApplied + position}`,
        );
      }
      this.#requireSynced(member, 'applies', { index, term });
    }
  }

  /**
   * Called when a linearizable read gets its index. `atLeast` is the value of `highestCommit` at
   * its start.
   */
  onRead(member: Observed, index: LogIndex, atLeast: LogIndex): void {
    if (index < atLeast) {
      this.#violate('linearizability', member, `reads at ${index}, after ${atLeast} was committed`);
    }
  }

  onRequest(from: Observed, rpc: RpcName, args: object): void {
    // A candidate that requests votes has voted for itself.
    if (rpc === 'requestVote') this.#onVote(from, args as RequestVoteArgs);
    if (rpc !== 'appendEntries') return;
    const { term, leaderId, entries, leaderSavedIndex: index } = args as AppendEntriesArgs;
    for (const entry of entries) {
      if (entry.configuration && this.#loneChanges.has(`${entry.index}@${entry.term}`)) {
        this.#requireSynced(from, 'sends the change of a lone voter', entry);
      }
    }
    if (index <= (this.#announced.get(term)?.index ?? 0)) return;
    this.#announced.set(term, { leaderId, index });
    // Entries of earlier terms do not count.
    if (this.#entries.has(`${index}@${term}`)) {
      this.#requireSynced(from, 'announces', { index, term });
    }
  }

  onReply(from: Observed, rpc: RpcName, request: object, response: object): void {
    const call = { args: request, reply: response };
    if (rpc === 'requestVote') {
      const { args, reply } = call as Rpcs['requestVote'];
      if (reply.voteGranted) this.#onVote(from, args);
    } else if (rpc === 'appendEntries') {
      const { args, reply } = call as Rpcs['appendEntries'];
      const last = args.entries.at(-1) ?? { index: args.prevLogIndex, term: args.prevLogTerm };
      if (from.disk.hardState.currentTerm < reply.term) {
        this.#violate('durability', from, `sends term ${reply.term} before it is synced`);
      }
      if (reply.success) this.#onAcknowledged(from, last, args.term);
    } else if (rpc === 'installSnapshot') {
      const { args, reply } = call as Rpcs['installSnapshot'];
      if (reply.installed) this.#onAcknowledged(from, args.snapshot, args.term);
    }
  }

  #requireSynced(member: Observed, action: string, { index, term }: Position): void {
    if (member.disk.holds(index, term)) return;
    this.#violate('durability', member, `${action} ${index}@${term} before it is synced`);
  }

  #onVote(voter: Observed, { term, candidateId, preVote }: RequestVoteArgs): void {
    if (preVote) return;
    const earlier = this.#votes.get(`${voter.id}/${term}`) ?? candidateId;
    if (earlier !== candidateId) {
      this.#violate(
        'one vote per term',
        voter,
        `voted for ${earlier} and for ${candidateId} in term ${term}`,
      );
    }
    this.#votes.set(`${voter.id}/${term}`, candidateId);
    const { currentTerm, votedFor } = voter.disk.hardState;
    if (currentTerm < term || (currentTerm === term && votedFor !== candidateId)) {
      this.#violate('durability', voter, `sends its vote of term ${term} before it is synced`);
    }
  }

  #onAcknowledged(member: Observed, last: Position, leaderTerm: Term): void {
    this.#requireSynced(member, 'acknowledges', last);
    const index = Math.max(last.index, this.#acknowledgedBy(member.id, leaderTerm));
    this.#acknowledged.set(`${member.id}/${leaderTerm}`, index);
  }

  #acknowledgedBy(id: MemberId, leaderTerm: Term): LogIndex {
    return this.#acknowledged.get(`${id}/${leaderTerm}`) ?? 0;
  }

  #checkOrder(
    member: Observed,
    { currentTerm, votedFor, commitIndex, lastApplied, log, disk }: Raft,
    seen: Seen,
  ): void {
    const ascending = (names: string, ...values: number[]): void => {
      if (values.some((value, at) => value < (values[at - 1] ?? 0))) {
        this.#violate('index order', member, `has ${names}: ${values.join(', ')}`);
      }
    };
    ascending('terms', seen.term, currentTerm);
    ascending('commit indexes', seen.commitIndex, commitIndex);
    ascending('applied indexes', seen.lastApplied, lastApplied);
    ascending(
      'compacted, applied, committed, last',
      log.marker.index,
      lastApplied,
      commitIndex,
      log.lastIndex,
    );
    ascending('saved, saving, last', disk.savedIndex, disk.savingIndex, log.lastIndex);
    const synced = member.disk.hardState;
    if (
      synced.currentTerm === currentTerm &&
      synced.votedFor !== null &&
      synced.votedFor !== votedFor
    ) {
      this.#violate('one vote per term', member, `has forgotten its vote of term ${currentTerm}`);
    }
  }

  /**
   * Compares the entries themselves with the entries at the previous check, because a member may
   * fail to report a truncation.
   */
  #checkLog(member: Observed, raft: Raft, { entries, commitIndex, leaderTerm, term }: Seen): void {
    const { log } = raft;
    let kept = Math.max(log.marker.index, Math.min(entries.length - 1, log.lastIndex));
    while (kept > log.marker.index && entries[kept] !== log.at(kept)) kept--;
    if (kept < entries.length - 1) {
      const text = `truncated its log after ${kept} in term ${term}`;
      if (kept < commitIndex) this.#violate('state machine safety', member, text);
      if (leaderTerm === raft.currentTerm) this.#violate('leader append-only', member, text);
      if (
        kept < this.#acknowledgedBy(member.id, raft.currentTerm) &&
        entries[kept + 1]?.term === raft.currentTerm
      ) {
        this.#violate('durability', member, text);
      }
    }
    entries.length = kept + 1;
    for (let index = kept + 1; index <= log.lastIndex; index++) {
      entries.push(log.at(index));
      this.#onEntry(member, raft, log.at(index));
    }
  }

  /**
   * If entries with equal index and term are equal and follow equal terms, then so are the logs
   * before them.
   */
  #onEntry(member: Observed, raft: Raft, { index, term, record, configuration }: LogEntry): void {
    const previousTerm = raft.log.termAt(index - 1);
    const known = this.#entries.get(`${index}@${term}`);
    if (known === undefined) {
      this.#entries.set(`${index}@${term}`, { record, previousTerm });
      if (configuration) this.#onChange(member, raft, { index, configuration });
    } else if (known.previousTerm !== previousTerm || !known.record.equals(record)) {
      this.#violate('log matching', member, `has another log through ${index}@${term}`);
    }
  }

  /**
   * A leader changes one voter, or begins or ends a joint change, after it has committed the
   * previous configuration and an entry of its own term.
   */
  #onChange(leader: Observed, { log, commitIndex, currentTerm }: Raft, change: Change): void {
    this.changes.push(change);
    const before = log.configurationAt(change.index - 1);
    const { voters, outgoingVoters } = change.configuration;
    const kept = outgoingVoters ?? voters;
    const changed = [...before.voters, ...kept].filter(
      (id) => before.voters.includes(id) !== kept.includes(id),
    );
    const isJoint = (before.outgoingVoters ?? outgoingVoters) !== undefined;
    const limit = isJoint ? 0 : 1;
    if (!isJoint && before.voters.length === 1) {
      this.#loneChanges.add(`${change.index}@${currentTerm}`);
    }
    const isTooLarge = changed.length > limit || (before.outgoingVoters && outgoingVoters);
    const isEarly = log.configurationAt(Math.min(commitIndex, change.index - 1)) !== before;
    if (isTooLarge || isEarly || log.termAt(commitIndex) !== currentTerm) {
      this.#violate(
        'configurations',
        leader,
        `changes ${changed.length} voters at ${change.index}, committed is ${commitIndex}`,
      );
    }
  }

  /** The first member that commits an index decides its entry permanently. */
  #checkCommitted(member: Observed, raft: Raft, seen: Seen): void {
    const { log, commitIndex, currentTerm } = raft;
    const { marker } = log;
    if (marker.index !== seen.markerIndex) {
      const { configuration } =
        this.committedChanges.findLast(({ index }) => index <= marker.index) ?? marker;
      const { term } = this.#committed.get(marker.index) ?? marker;
      if (term !== marker.term || !isDeepStrictEqual(configuration, marker.configuration)) {
        this.#violate(
          'state machine safety',
          member,
          `has a wrong term or configuration at ${marker.index}`,
        );
      }
    }
    for (let index = Math.max(seen.commitIndex, marker.index) + 1; index <= commitIndex; index++) {
      const { term, configuration } = log.at(index);
      const known = this.#committed.get(index);
      if (known && known.term !== term) {
        this.#violate(
          'state machine safety',
          member,
          `commits ${index}@${term} instead of ${index}@${known.term}`,
        );
      }
      if (known) continue;
      this.#committed.set(index, { term, inTerm: currentTerm });
      if (configuration) this.committedChanges.push({ index, configuration });
    }
    if (
      commitIndex > Math.max(this.highestCommit, marker.index) &&
      !this.#mayCommit(member, raft, seen)
    ) {
      this.#violate(
        'commit rule',
        member,
        `commits ${commitIndex}@${log.termAt(commitIndex)} in term ${currentTerm}`,
      );
    }
    this.highestCommit = Math.max(this.highestCommit, commitIndex);
  }

  #mayCommit({ id, disk }: Observed, raft: Raft, seen: Seen): boolean {
    const { log, commitIndex, currentTerm } = raft;
    const { term } = log.at(commitIndex);
    const isSynced = disk.holds(commitIndex, term);
    // The rule of the lone voter: src/raft/README.md.
    const before = log.configurationAt(commitIndex - 1);
    const isJoint = before.outgoingVoters ?? log.configurationAt(commitIndex).outgoingVoters;
    if (!isJoint && isDeepStrictEqual(before.voters, [id])) return isSynced;
    // The follower commit. It never covers a change of the members.
    if (raft.role !== 'leader' && seen.leaderTerm !== currentTerm) {
      const announced = this.#announced.get(currentTerm);
      const configuration = log.configurationAt(commitIndex);
      const isOfBoth = (voter: MemberId) => voter === id || voter === announced?.leaderId;
      const isChanging =
        configuration.outgoingVoters !== undefined ||
        log.changesAfter(this.highestCommit).some(({ index }) => index <= commitIndex);
      const isOnBoth = isSynced && commitIndex <= (announced?.index ?? 0);
      return isOnBoth && term === currentTerm && !isChanging && isMajority(configuration, isOfBoth);
    }
    const hasEntry = (entry: LogEntry) => (voter: MemberId) =>
      voter === id
        ? disk.holds(entry.index, entry.term)
        : this.#acknowledgedBy(voter, currentTerm) >= entry.index;
    // The same event may have appended the next change of the members.
    const configurations = [log.configuration, seen.configuration ?? log.configuration];
    // But the end of a joint change cannot be the reason why its beginning is committed.
    const begun = log.changesAfter(this.highestCommit).find(({ index }) => index <= commitIndex);
    const joint = begun?.configuration;
    if (joint?.outgoingVoters && !isMajority(joint, hasEntry(begun!))) return false;
    return (
      term === currentTerm &&
      configurations.some((configuration) =>
        isMajority(configuration, hasEntry(log.at(commitIndex))),
      )
    );
  }

  #checkLeader(
    member: Observed,
    { id, currentTerm: term, log, progress, options }: Raft,
    seen: Seen,
  ): void {
    for (const [peer, { matchIndex, nextIndex, inflight }] of progress) {
      const isInOrder = matchIndex < nextIndex && nextIndex <= log.lastIndex + 1;
      if (!isInOrder || inflight < 0 || inflight > options.maxInflightAppends) {
        this.#violate(
          'index order',
          member,
          `has match ${matchIndex}, next ${nextIndex}, ${inflight} in flight to ${peer}`,
        );
      }
    }
    if (seen.leaderTerm === term) return;
    const other = this.leaders.get(term);
    if (other !== undefined) {
      this.#violate('election safety', member, `and ${other} lead in term ${term}`);
    }
    this.leaders.set(term, member.name);
    if (!isDeepStrictEqual(member.disk.hardState, { currentTerm: term, votedFor: id })) {
      this.#violate('durability', member, `leads in term ${term} before its vote is synced`);
    }
    if (
      !isMajority(
        log.configuration,
        (voter) => voter === id || this.#votes.get(`${voter}/${term}`) === id,
      )
    ) {
      this.#violate(
        'election safety',
        member,
        `leads in term ${term} without the votes of a majority`,
      );
    }
    for (const [index, entry] of this.#committed) {
      if (entry.inTerm < term && index >= log.marker.index && log.termAt(index) !== entry.term) {
        this.#violate(
          'leader completeness',
          member,
          `leads in term ${term} without ${index}@${entry.term}`,
        );
      }
    }
  }

  #violate(invariant: InvariantName, { name }: Observed, text: string): void {
    this.report(new InvariantViolation(invariant, `${name} ${text}`));
  }
}

/** During a joint change: of both sets of voters. */
export function isMajority(
  { voters, outgoingVoters = voters }: Configuration,
  agrees: (voter: MemberId) => boolean,
): boolean {
  return [voters, outgoingVoters].every((set) => 2 * set.filter(agrees).length > set.length);
}

/** Checks a member that starts on a disk which no fault has damaged. */
export function assertIntact({ isDamaged, options }: Member): void {
  assertInvariant(!isDamaged, 'intact data', `${options.name} starts with a damaged key space`);
}
