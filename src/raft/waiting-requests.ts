import { MAX_WAITING_REQUESTS } from '../lib/limits.js';
import { StoppedError } from './errors.js';
import type { LogIndex, Term } from './messages.js';

/**
 * What happened to a proposal:
 * - `appended`: It is in the leader's log, but it is not necessarily committed.
 * - `refused`: It was certainly not appended.
 * - `unknown`: The leader of `term` may or may not have appended it.
 * - `expired`: Its deadline passed before it was sent.
 */
export type ProposalOutcome =
  | { readonly kind: 'appended'; readonly index: LogIndex; readonly term: Term }
  | { readonly kind: 'refused'; readonly error: Error }
  | { readonly kind: 'unknown'; readonly term: Term }
  | { readonly kind: 'expired' };

export interface WaitingProposal {
  readonly payload: Buffer;
  /** The proposal expires if it has not been sent to a leader by this clock time (in ms). */
  readonly deadline: number;
  readonly done: (outcome: ProposalOutcome) => void;
}

export interface WaitingRead {
  readonly deadline: number;
  /**
   * @param confirmedAt the clock time (in ms) at which the read was confirmed. It is passed only on
   *   success. Passing it avoids a separate clock lookup for each read in a batch.
   */
  readonly done: (readIndex: LogIndex | null, confirmedAt?: number) => void;
}

/**
 * Holds the proposals and reads of this member's clients until a leader can handle them. At the end
 * of each turn of the event loop, this member processes them if it is the leader, and otherwise
 * forwards them to the leader.
 */
export class WaitingRequests {
  #proposals: WaitingProposal[] = [];
  #reads: WaitingRead[] = [];
  /**
   * No proposals or reads are forwarded to the leader until the clock reaches this value (ms). The
   * value is set when the leader has rejected a message, so that this member waits before it tries
   * again.
   */
  backoffUntil = -Infinity;

  get isEmpty(): boolean {
    return this.#proposals.length === 0 && this.#reads.length === 0;
  }

  addProposal(proposal: WaitingProposal): void {
    this.#proposals.push(proposal);
  }

  addRead(read: WaitingRead): void {
    if (this.#reads.length >= MAX_WAITING_REQUESTS) read.done(null);
    else this.#reads.push(read);
  }

  takeProposals(): WaitingProposal[] {
    const taken = this.#proposals;
    this.#proposals = [];
    return taken;
  }

  /** Removes and returns the oldest reads. */
  takeReads(maxCount = Infinity): WaitingRead[] {
    return this.#reads.splice(0, maxCount);
  }

  expire(now: number): void {
    if (this.#proposals.some((proposal) => proposal.deadline <= now)) {
      for (const proposal of this.takeProposals()) {
        if (proposal.deadline > now) this.addProposal(proposal);
        else proposal.done({ kind: 'expired' });
      }
    }
    if (this.#reads.some((read) => read.deadline <= now)) {
      for (const read of this.takeReads()) {
        if (read.deadline > now) this.addRead(read);
        else read.done(null);
      }
    }
  }

  failAll(): void {
    const error = new StoppedError('the member is stopping');
    for (const proposal of this.takeProposals()) proposal.done({ kind: 'refused', error });
    for (const read of this.takeReads()) read.done(null);
  }
}
