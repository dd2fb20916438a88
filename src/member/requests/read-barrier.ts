import type { Ticket } from '../../admission/admission.js';
import type { RaftNode } from '../../raft/node.js';
import type { AppliedWaiters } from '../apply/applied-waiters.js';
import { type Done, promised, type RequestContext } from '../calls.js';
import type { MemberContext } from '../context.js';
import { MemberError, stoppedError } from '../errors.js';

/**
 * A request for a read index that takes longer than this (ms) is counted as slow. etcd retries the
 * request after this time.
 */
const SLOW_READ_INDEX_MS = 500;

/**
 * Makes reads linearizable. A read first obtains a read index, and then waits until the state
 * machine has applied the log up to that index (Raft dissertation, 6.4).
 *
 * Invariant: a read that has passed the barrier sees every write that any member acknowledged
 * before the read began. This guarantee does not depend on clocks, because a majority confirms the
 * leader after the read has begun.
 */
export class ReadBarrier {
  /** Counters for the metrics. */
  readonly counts = { slow: 0, failed: 0 };
  /** A clock reading (ms). This member has applied every entry that was committed before it. */
  caughtUpAt = -Infinity;

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'readIndex'>,
    private readonly waiters: AppliedWaiters,
  ) {}

  /**
   * Resolves when this member has applied every entry that was committed before the call. Rejects
   * as soon as the call is cancelled, or if those entries have revoked the caller's permission.
   */
  async passed({
    budget,
    remainingMs = Infinity,
    reauthorize,
  }: RequestContext = {}): Promise<void> {
    await promised<void>((done) => {
      if (!budget) return this.pass(done);
      const end: OnConfirmed = (error) => (error === null ? done(null) : fail(done, error));
      this.pass(budget.untilCancelled(end), undefined, { budget, remainingMs });
    });
    await reauthorize?.();
  }

  /**
   * Calls `done` once this member has applied everything that was committed before this call.
   *
   * @param canSkipApply is called if the read index is confirmed, but some entries up to that index
   *   are not applied yet. It returns true if the caller does not need those entries
   * @param call the object in which this method records two times: when the leader was confirmed,
   *   and when the entries were applied
   * @param begunAt the clock reading (ms) at which the read began. Default: now
   */
  pass(
    done: Done<void>,
    canSkipApply?: CanSkipApply,
    call: RequestContext = {},
    begunAt = this.context.clock.now(),
  ): void {
    call.confirmedAt = Infinity;
    // This is a hot path, so only a read that must wait allocates a `start` callback.
    const ticket = this.context.admission.lanes.reads.tryEnter(call, 1, begunAt);
    if (ticket) this.#start(ticket, done, canSkipApply, call, begunAt);
    else this.#startLater(done, canSkipApply, call, begunAt);
  }

  #startLater(
    done: Done<void>,
    canSkipApply: CanSkipApply | undefined,
    call: RequestContext,
    begunAt: number,
  ): void {
    const start = (ticket: Ticket) => this.#start(ticket, done, canSkipApply, call, begunAt);
    this.context.admission.lanes.reads.enter(call, 1, begunAt, start, done);
  }

  #start(
    ticket: Ticket,
    done: Done<void>,
    canSkipApply: CanSkipApply | undefined,
    call: RequestContext,
    begunAt: number,
  ): void {
    const { clock, requestTimeoutMs, consensus, lastApplied } = this.context;
    const deadline = begunAt + requestTimeoutMs;
    this.node.readIndex(deadline, (readIndex, confirmedAt = clock.now()) => {
      call.confirmedAt = confirmedAt;
      if (confirmedAt - begunAt > SLOW_READ_INDEX_MS) this.counts.slow++;
      if (readIndex === null) {
        this.counts.failed++;
        ticket.leave(false);
        done(readError(consensus.isStopped ? 'stopped' : 'late'));
      } else if (lastApplied() >= readIndex || canSkipApply?.(readIndex) === true) {
        if (lastApplied() >= readIndex) this.caughtUpAt = begunAt;
        ticket.leave(true);
        done(null);
      } else {
        call.appliedAt = Infinity;
        this.waiters.add({
          index: readIndex,
          term: consensus.term,
          deadline,
          resume: (end) => {
            call.appliedAt = clock.now();
            if (end === 'applied') this.caughtUpAt = begunAt;
            ticket.leave(end === 'applied');
            done(end === 'applied' ? null : readError(end));
          },
        });
      }
    });
  }
}

type CanSkipApply = (readIndex: number) => boolean;

function readError(end: 'late' | 'stopped'): MemberError {
  if (end === 'stopped') return stoppedError();
  return new MemberError(
    'MEMBER_TIMEOUT',
    'the read timed out while waiting for the leader, or for this member to catch up',
  );
}

/** @param error undefined if the call was cancelled */
export function fail(done: Done<never>, error: Error | undefined): void {
  done(error ?? readError('late'));
}

export type OnConfirmed = (error?: Error | null) => void;
