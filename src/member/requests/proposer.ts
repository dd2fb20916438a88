import type { Ticket } from '../../admission/admission.js';
import { type Credentials, TRUSTED } from '../../kv/auth/permissions.js';
import { capabilityRefusal, COMMANDS } from '../../kv/command-table.js';
import { CommandKind, encodeCommand } from '../../kv/commands.js';
import type { KvError } from '../../kv/errors.js';
import type { KvResult } from '../../kv/results.js';
import type { Write, WriteCost } from '../../kv/txn-cost.js';
import type { RaftNode } from '../../raft/node.js';
import { MEMBER_BUDGET } from '../../rpc/handlers.js';
import { AS_ROOT, withRevision } from '../auth.js';
import type { Done, RequestContext } from '../calls.js';
import type { MemberContext } from '../context.js';
import { type MemberError, OVERLOADED } from '../errors.js';
import type { NoSpaceAlarm } from '../space/no-space-alarm.js';
import { type PendingProposals, writeRefusal } from './proposals.js';
import { type RequestDurations, requestMetricName } from './request-durations.js';
import { estimateCost, laneOf, weighWrite, type WriteLane } from './write-costs.js';

/**
 * The fraction of the leader's limit on uncommitted bytes that one member's writes can use. This
 * lower limit makes the member slow down its busiest callers before the leader has to reject
 * writes. Rejections by the leader would affect all callers, because the leader cannot tell them
 * apart.
 */
const LOG_PART = 1 / 4;

/** A write that has passed the first checks. */
interface CheckedWrite {
  readonly kind: CommandKind;
  readonly request: Uint8Array;
  readonly call: RequestContext;
  readonly done: Done<KvResult>;
  readonly cost: WriteCost;
  readonly credentials: Credentials | null;
  /** When the write arrived, in ms. */
  readonly begunAt: number;
}

/**
 * Turns a write into a command, and proposes it to the leader. All writes take this path, except
 * membership changes.
 *
 * Invariant: `done` is called exactly once for each write. If this class refuses the write, it
 * calls `done` itself, and the write has not entered the log. Otherwise it hands the write to
 * PendingProposals, which calls `done`.
 */
export class Proposer {
  #refused = 0;

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'propose'>,
    private readonly pending: PendingProposals,
    private readonly noSpaceAlarm: NoSpaceAlarm,
    private readonly durations: RequestDurations,
  ) {}

  /** The number of writes whose outcome is not known yet. */
  get pendingCount(): number {
    return this.pending.size;
  }

  /** The number of writes that were refused, were lost, or timed out. */
  get failedCount(): number {
    return this.pending.failed + this.#refused;
  }

  /** See `MemberApi.propose`. */
  propose(
    kind: CommandKind,
    request: Uint8Array,
    call: RequestContext,
    done: Done<KvResult>,
    decoded?: Write,
  ): void {
    const { clock, kv } = this.context;
    const lane = laneOf(kind, decoded);
    const isExcess = lane === 'writes' && (this.#hasBacklog() || this.#hasWaitedTooLong(call));
    if (isExcess) return this.#refuse(OVERLOADED, done);
    const cost = estimateCost(kv(), decoded, call.caller ?? null);
    const refusal = this.#refusalOf(kind, request) ?? cost.refusal;
    if (refusal) return this.#refuse(refusal, done);
    const credentials = this.#credentialsFor(kind, call);
    this.#admit(lane, { kind, request, call, done, cost, credentials, begunAt: clock.now() });
  }

  /**
   * Whether a write that has timed out is still waiting in the log. Admission control no longer
   * counts such writes, so retries could otherwise keep the backlog longer than the timeout.
   */
  #hasBacklog(): boolean {
    const { consensus, lastApplied } = this.context;
    const { index, term } = this.pending.overdue;
    return term === consensus.term && index > lastApplied() && consensus.leaderId !== null;
  }

  /** Whether the request has waited too long in the buffers of its connection. */
  #hasWaitedTooLong(call: RequestContext): boolean {
    const { budget = MEMBER_BUDGET, remainingMs = Infinity, unreadMs, isFlooding } = call;
    if (!unreadMs) return false;
    return this.context.admission.refusesUnread(budget.owner, remainingMs, unreadMs, isFlooding);
  }

  #refusalOf(kind: CommandKind, request: Uint8Array): MemberError | null {
    const { consensus, maxRequestBytes } = this.context;
    const maxBytes = COMMANDS[kind].isSizeLimited ? maxRequestBytes : Infinity;
    return writeRefusal(consensus, request.length, maxBytes);
  }

  /**
   * Must be called before the write waits for admission. If users or roles change during the wait,
   * the command then carries an old auth revision, and the state machine rejects it.
   */
  #credentialsFor(kind: CommandKind, call: RequestContext): Credentials | null {
    // If a trusted caller changes users or roles, propose the change in the name of the user
    // `root`. Other members accept such a change only if it names the user who makes it
    // (`admitForwardedCommand`).
    const caller = kind === CommandKind.auth && call.caller === TRUSTED ? AS_ROOT : call.caller;
    return caller ? withRevision(this.context.kv().auth, caller) : null;
  }

  /** Starts the write when admission control has room for it. */
  #admit(lane: WriteLane, write: CheckedWrite): void {
    const { admission, raft } = this.context;
    const { request, call, cost, begunAt } = write;
    // A small write can keep a large request in memory, even after its call was cancelled.
    const bytes = Math.max(request.length, call.budget?.requestBytes ?? 0);
    const weight = weighWrite(cost, bytes / (LOG_PART * raft.maxUncommittedBytes));
    const start = (ticket: Ticket) => this.#start(write, ticket);
    admission.lanes[lane].enter(call, weight, begunAt, start, (error) => {
      this.#refused++;
      write.done(error);
    });
  }

  /** Reserves space, makes the write pending until it is applied, and sends it to the leader. */
  #start(write: CheckedWrite, ticket: Ticket): void {
    const { kv, consensus, requestTimeoutMs } = this.context;
    const { kind, request, call, done, cost, credentials, begunAt } = write;
    const refusal =
      this.noSpaceAlarm.reserveSpace(kind, request, cost.copiedBytes) ??
      capabilityRefusal(kind, kv().commandVersion);
    if (refusal) {
      ticket.leave(false);
      return this.#refuse(refusal, done);
    }
    const deadline = begunAt + requestTimeoutMs;
    const timed = this.durations.timed(requestMetricName(kind, request), done, begunAt, ticket);
    const sequence = this.pending.add(timed, deadline, consensus.term);
    const payload = encodeCommand(kind, this.pending.bootId, sequence, request, credentials);
    this.#send(sequence, payload, call, deadline);
  }

  #refuse(error: KvError | MemberError, done: Done<KvResult>): void {
    this.#refused++;
    const refuse = () => this.context.clock.defer(() => done(error));
    // As in etcd, delay KV_NO_SPACE until the alarm is raised, so that the client sees the alarm if
    // it checks afterwards. See afterChange for the exceptions.
    if (error.code === 'KV_NO_SPACE') this.noSpaceAlarm.afterChange(refuse);
    else refuse();
  }

  #send(sequence: number, payload: Buffer, call: RequestContext, deadline: number): void {
    const { clock } = this.context;
    const { pending } = this;
    call.onStep?.('Send raft proposal');
    const now = clock.now();
    const sendBefore = Math.min(deadline, now + (call.remainingMs ?? Infinity));
    const send = (sentAt = clock.now()): void => {
      if (sentAt >= sendBefore) return pending.onAppendResult(sequence, { kind: 'expired' });
      call.logIndex = Infinity;
      this.node.propose(payload, sendBefore, (outcome) => {
        if (outcome.kind === 'appended') call.logIndex = outcome.index;
        pending.onAppendResult(sequence, outcome, clock.now());
      });
    };
    pending.keep(sequence, send);
    send(now);
  }
}
