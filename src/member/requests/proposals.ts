import { KvError } from '../../kv/errors.js';
import type { ApplyOutcome, KvResult } from '../../kv/results.js';
import { SeededMap } from '../../lib/seeded-map.js';
import type { ProposalOutcome } from '../../raft/node.js';
import type { RaftStatus } from '../../raft/status.js';
import type { Done } from '../calls.js';
import { MemberError, stoppedError } from '../errors.js';

/** The result of commands that return nothing. */
const EMPTY_RESULT: KvResult = { revision: 0, body: Buffer.alloc(0) };

/**
 * A proposal that times out sooner than this after it was appended has spent its time elsewhere,
 * for example in admission control, and says nothing about the log.
 */
const MIN_OVERDUE_MS = 2_500;

interface Pending {
  readonly done: Done<KvResult>;
  /** The clock reading (ms) at which the proposal times out. */
  deadline: number;
  /**
   * The term in which the command was proposed. If the proposal times out in a later term, the
   * error says that the leader failed.
   */
  readonly term: number;
  /**
   * The term of the leader that has appended the proposal, or may have appended it. 0 if the
   * proposal has not been sent yet.
   */
  sentTerm: number;
  /** The index of its entry, and the clock reading (ms) at which the member learned it. */
  index: number;
  appendedAt: number;
  /** Sends the proposal again. Null if it must not be sent again. */
  resend: (() => void) | null;
}

/**
 * Tracks this member's proposals until their outcome is known. Each command carries a sequence
 * number and a boot id. The boot id is a random number that the member chooses each time it starts.
 * When the command is applied, these two numbers identify the proposal.
 *
 * Invariant: a proposal is applied at most once. The transport delivers it at most once, and a
 * leader appends it only in the term in which it was sent. Terms never decrease along a log. So if
 * an entry of a later term is applied while the proposal is still pending, the proposal is
 * permanently lost. Only then is it sent again.
 */
export class PendingProposals {
  /** The number of proposals that were rejected, were lost, or timed out. */
  failed = 0;
  /** The entry of the latest proposal that timed out while it was waiting in the log. */
  overdue = { index: 0, term: 0 };
  #nextSequence = 1;
  readonly #pending = new SeededMap<number, Pending>();
  /**
   * A command whose sequence number is below this value may be included in a snapshot that this
   * member has installed. In that case, the member never sees the command's log entry.
   */
  #unseenBefore = 0;
  /** The term of the last applied entry. */
  #appliedTerm = 0;

  constructor(readonly bootId: number) {}

  get size(): number {
    return this.#pending.size;
  }

  /** @returns the sequence number of the proposal */
  add(done: Done<KvResult>, deadline: number, term: number): number {
    const sequence = this.#nextSequence++;
    this.#pending.set(sequence, {
      done,
      deadline,
      term,
      sentTerm: 0,
      index: 0,
      appendedAt: Infinity,
      resend: null,
    });
    return sequence;
  }

  /**
   * Stores the function `send`, so that the command can be sent again if it is lost. `send` is kept
   * until a leader confirms that it has appended the command. `send` must check the deadline
   * itself.
   */
  keep(sequence: number, send: () => void): void {
    const pending = this.#pending.get(sequence);
    if (pending) pending.resend = send;
  }

  has(sequence: number): boolean {
    return this.#pending.get(sequence) !== undefined;
  }

  /** Ends a proposal whose outcome was learned by some other means than applying its entry. */
  settle(sequence: number, error: MemberError | null): void {
    const pending = this.#pending.get(sequence);
    if (pending) this.#end(sequence, pending, error, EMPTY_RESULT);
  }

  /**
   * Called with the result of sending the proposal to the leader. The result says that the proposal
   * was appended, was rejected or has expired, or that its fate is unknown.
   *
   * @param now the clock reading (ms). Without it, the proposal never counts as `overdue`
   */
  onAppendResult(sequence: number, outcome: ProposalOutcome, now = Infinity): void {
    const pending = this.#pending.get(sequence);
    if (!pending) return;
    if (outcome.kind === 'refused') {
      this.#end(sequence, pending, refusal(outcome.error));
    } else if (outcome.kind === 'expired') {
      // The proposal will never be sent. Let the next call of `expire` fail it, so that it does not
      // keep its place in admission control until the request timeout.
      pending.deadline = -Infinity;
    } else {
      if (outcome.kind === 'appended') {
        pending.resend = null;
        pending.index = outcome.index;
        pending.appendedAt = now;
      }
      pending.sentTerm = outcome.term;
      this.#retryOrFailIfLost(sequence, pending);
    }
  }

  /**
   * Called when a snapshot was installed. The member cannot tell whether the snapshot includes the
   * pending proposals.
   */
  onSnapshot(): void {
    this.#unseenBefore = this.#nextSequence;
  }

  /** Called when the state machine has applied an entry. */
  onApplied(
    { term }: { readonly term: number },
    command: { readonly bootId: number; readonly sequence: number } | null,
    outcome: ApplyOutcome | null,
  ): void {
    const sequence = command?.bootId === this.bootId ? command.sequence : undefined;
    const pending = sequence === undefined ? undefined : this.#pending.get(sequence);
    if (sequence !== undefined && pending && outcome !== null) {
      if (outcome instanceof KvError) this.#end(sequence, pending, outcome);
      else this.#end(sequence, pending, null, outcome);
    }
    if (term > this.#appliedTerm) this.#onTerm(term);
  }

  /** Called when the first entry of a term was applied. */
  #onTerm(term: number): void {
    this.#appliedTerm = term;
    for (const [sequence, pending] of this.#pending) this.#retryOrFailIfLost(sequence, pending);
  }

  /**
   * Checks whether it is certain that the proposal was not committed and never will be. If so,
   * sends the proposal again, or fails it if it must not be sent again.
   */
  #retryOrFailIfLost(sequence: number, pending: Pending): void {
    if (
      pending.sentTerm === 0 ||
      pending.sentTerm >= this.#appliedTerm ||
      sequence < this.#unseenBefore
    ) {
      return;
    }
    if (!pending.resend) {
      const text = 'the leader changed before the proposal was committed';
      this.#end(sequence, pending, new MemberError('MEMBER_LEADER_CHANGED', text));
    } else {
      pending.sentTerm = 0;
      pending.resend();
    }
  }

  /** Fails proposals that have timed out. They may still be applied. */
  expire(now: number, currentTerm: number): void {
    for (const [sequence, pending] of this.#pending) {
      if (pending.deadline > now) continue;
      if (now - pending.appendedAt > MIN_OVERDUE_MS) {
        this.overdue = { index: pending.index, term: pending.sentTerm };
      }
      const code =
        pending.term === currentTerm ? 'MEMBER_TIMEOUT' : 'MEMBER_TIMEOUT_LEADER_FAILURE';
      this.#end(sequence, pending, new MemberError(code, 'the proposal was not applied in time'));
    }
  }

  failAll(): void {
    for (const [sequence, pending] of this.#pending) {
      this.#end(
        sequence,
        pending,
        new MemberError('MEMBER_STOPPED', 'the member has stopped; the write may still be applied'),
      );
    }
  }

  #end(sequence: number, pending: Pending, error: Error | null, result?: KvResult): void {
    this.#pending.delete(sequence);
    if (error instanceof MemberError) this.failed++;
    if (error || !result) pending.done(error);
    else pending.done(null, result);
  }
}

function refusal(error: Error): MemberError {
  const isOverload = 'code' in error && error.code === 'RAFT_OVERLOADED';
  return new MemberError(isOverload ? 'MEMBER_TOO_MANY_REQUESTS' : 'MEMBER_STOPPED', error.message);
}

/** etcd counts the envelope and the request id toward the size of a request. */
const PROPOSAL_ENVELOPE_BYTES = 18;

/** The reason to reject a write before it is appended, or null if there is none. */
export function writeRefusal(
  consensus: RaftStatus,
  requestBytes: number,
  maxRequestBytes: number,
): MemberError | null {
  if (consensus.isStopped) return stoppedError();
  if (consensus.isDamaged) {
    return new MemberError('MEMBER_DATA_UNAVAILABLE', 'the data of this member is being replaced');
  }
  if (requestBytes + PROPOSAL_ENVELOPE_BYTES > maxRequestBytes) {
    return new MemberError(
      'MEMBER_REQUEST_TOO_LARGE',
      `the request has ${requestBytes} bytes; together with the protocol overhead, ` +
        `this exceeds the limit of ${maxRequestBytes} bytes`,
    );
  }
  return null;
}
