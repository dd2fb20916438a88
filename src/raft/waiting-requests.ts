import { MAX_WAITING_REQUESTS } from '../lib/limits.js';
import { StoppedError } from './errors.js';
import type { LogIndex, Term } from './messages.js';

/**
 * `appended`: the proposal is in the leader's log, and may be committed. `refused`: it was
 * certainly not appended. `unknown`: the leader of `term` may have appended it. `expired`: its
 * deadline passed before it was sent.
 */
export type ProposalOutcome =
  | { readonly kind: 'appended'; readonly index: LogIndex; readonly term: Term }
  | { readonly kind: 'refused'; readonly error: Error }
  | { readonly kind: 'unknown'; readonly term: Term }
  | { readonly kind: 'expired' };

export interface WaitingProposal {
  readonly payload: Buffer;
  /** When (clock, ms) the proposal expires if it has not been sent to a leader by then. */
  readonly deadline: number;
  readonly done: (outcome: ProposalOutcome) => void;
}

export interface WaitingRead {
  readonly deadline: number;
  /**
   * @param confirmedAt clock reading (ms), passed on success so that a batch of reads needs to read
   *   the clock only once
   */
  readonly done: (readIndex: LogIndex | null, confirmedAt?: number) => void;
}

/**
 * Proposals and reads from this member's clients that wait for a leader. At the end of a turn of
 * the event loop, the leader processes them and a follower forwards them to the leader.
 */
export class WaitingRequests {
  #proposals: WaitingProposal[] = [];
  #reads: WaitingRead[] = [];
  /**
   * After the leader has rejected a message, no further message is sent to it before this time
   * (clock, ms).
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
