import { type Leave, MAX_WEIGHT } from '../../admission/admission.js';
import { MEMBER, type Owner } from '../../admission/callers.js';
import type { MemberError } from '../errors.js';
import type { KvError } from '../../kv/errors.js';
import { capabilityRefusal, COMMANDS } from '../../kv/command-table.js';
import { CommandKind, encodeCommand } from '../../kv/commands.js';
import type { KvResult } from '../../kv/results.js';
import type { Write } from '../../kv/txn-cost.js';
import { OverloadedError } from '../../raft/errors.js';
import type { ProposalOutcome } from '../../raft/node.js';
import type { RaftNode } from '../../raft/node.js';
import { type Done, leaving, type RequestContext, TRUSTED } from '../api.js';
import { AS_ROOT, withRevision } from '../auth.js';
import type { MemberContext } from '../context.js';
import type { NoSpaceAlarm } from '../space/no-space-alarm.js';
import { type PendingProposals, writeRefusal } from './proposals.js';
import { metricNameOf, type RequestDurations } from './request-durations.js';
import { estimateCost, isUrgent, weighWrite } from './write-costs.js';

/** The writes of callers without credentials weigh more, because each user can be one of them. */
const UNAUTHENTICATED_FACTOR = 16;
/** Callers whose running writes weigh at most this much may use the reserve of the leader. */
const MAX_RESERVE_WEIGHT = MAX_WEIGHT / 8;

/**
 * Turns a write into a command, and proposes it to the leader. All writes take this way, except
 * changes of the members.
 *
 * Invariant: `done` is called exactly once. Either the write is refused here, and then it has not
 * entered the log, or it is handed to PendingProposals, which ends it.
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

  /** Writes that wait for their outcome. */
  get pendingCount(): number {
    return this.pending.size;
  }

  /** Writes that were refused, lost or timed out. */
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
    const { clock, consensus, admission } = this.context;
    const cost = estimateCost(this.context.kv(), decoded, call.caller ?? null);
    const maxRequestBytes = COMMANDS[kind].isSizeLimited ? this.context.maxRequestBytes : Infinity;
    const invalid = writeRefusal(consensus, request.length, maxRequestBytes) ?? cost.refusal;
    if (invalid) return this.#refuse(invalid, done);

    const now = clock.now();
    const start = (leave: Leave): void => {
      const refusal =
        this.noSpaceAlarm.reserveSpace(kind, request, cost.copiedBytes) ??
        capabilityRefusal(kind, this.context.kv().commandVersion);
      if (!refusal) return this.#send(kind, request, call, now, leaving(leave, done));
      leave(false);
      this.#refuse(refusal, done);
    };
    const lane = admission.lanes[isUrgent(kind, decoded) ? 'urgentWrites' : 'writes'];
    const factor = call.budget?.owner[0] === null ? UNAUTHENTICATED_FACTOR : 1;
    const weight = factor * weighWrite(request.length, cost);
    lane.enter(call, weight, now, start, (error) => {
      this.#refused++;
      done(error);
    });
  }

  #refuse(error: KvError | MemberError, done: Done<KvResult>): void {
    this.#refused++;
    const refuse = () => this.context.clock.defer(() => done(error));
    // As in etcd, this error waits for the alarm, so that the client finds it. See afterChange for
    // the exceptions.
    if (error.code === 'KV_NO_SPACE') this.noSpaceAlarm.afterChange(refuse);
    else refuse();
  }

  /** @param arrivedAt clock reading (ms) */
  #send(
    kind: CommandKind,
    request: Uint8Array,
    call: RequestContext,
    arrivedAt: number,
    done: Done<KvResult>,
  ): void {
    const { clock, consensus, requestTimeoutMs } = this.context;
    const { pending } = this;
    const deadline = arrivedAt + requestTimeoutMs;
    call.onStep?.('Send raft proposal');
    const timed = this.durations.timed(metricNameOf(kind, request), done, arrivedAt);
    const sequence = pending.add(timed, deadline, consensus.term);
    // Other members accept the administration of users and roles only with a user
    // (`admitForwardedCommand`).
    const caller = kind === CommandKind.auth && call.caller === TRUSTED ? AS_ROOT : call.caller;
    const payload = encodeCommand(
      kind,
      pending.bootId,
      sequence,
      request,
      caller ? withRevision(this.context.kv().auth, caller) : null,
    );
    const now = clock.now();
    const sendBefore = Math.min(deadline, now + (call.remainingMs ?? Infinity));
    const send = (usesReserve = false, sentAt = clock.now()): void => {
      if (sentAt >= sendBefore) return;
      call.logIndex = Infinity;
      const onOutcome = (outcome: ProposalOutcome): void => {
        if (outcome.kind === 'appended') call.logIndex = outcome.index;
        // The leader does not know whose writes have overloaded it.
        const isOverload = outcome.kind === 'refused' && outcome.error instanceof OverloadedError;
        if (isOverload && !usesReserve && this.#hasLittleRunning(call.budget?.owner)) send(true);
        else pending.onAppendResult(sequence, outcome);
      };
      this.node.propose(payload, sendBefore, onOutcome, usesReserve);
    };
    pending.keep(sequence, payload.length, send);
    send(false, now);
  }

  /** Whether the user has no more than one large write. Without users, whether the host has. */
  #hasLittleRunning([user, host]: Owner = MEMBER): boolean {
    const own = this.context.admission.lanes.writes.running.find(
      user === '' ? [user, host] : [user],
    );
    return (own?.amount ?? 0) <= MAX_RESERVE_WEIGHT;
  }
}
