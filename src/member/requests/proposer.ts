import { capabilityRefusal, COMMANDS } from '../../kv/command-table.js';
import { CommandKind, encodeCommand } from '../../kv/commands.js';
import type { KvResult } from '../../kv/results.js';
import type { Write } from '../../kv/txn-cost.js';
import { OverloadedError } from '../../raft/errors.js';
import type { ProposalOutcome } from '../../raft/node.js';
import type { RaftNode } from '../../raft/node.js';
import { MEMBER_BUDGET } from '../../rpc/handlers.js';
import { type Done, type RequestContext, TRUSTED } from '../api.js';
import { AS_ROOT, withRevision } from '../auth.js';
import type { MemberContext } from '../context.js';
import type { NoSpaceAlarm } from '../space/no-space-alarm.js';
import { type PendingProposals, writeRefusal } from './proposals.js';
import { metricNameOf, type RequestDurations } from './request-durations.js';
import { NO_COST, WriteCosts } from './write-costs.js';

/**
 * Turns a write into a command, and proposes it to the leader. All writes take this way, except
 * changes of the members.
 *
 * Invariant: `done` is called exactly once. Either the write is refused here, and then it has not
 * entered the log, or it is handed to PendingProposals, which ends it.
 */
export class Proposer {
  readonly #costs: WriteCosts;
  #refused = 0;

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'propose'>,
    private readonly pending: PendingProposals,
    private readonly noSpaceAlarm: NoSpaceAlarm,
    private readonly durations: RequestDurations,
  ) {
    this.#costs = new WriteCosts(context.consensus);
  }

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
    const { clock, consensus } = this.context;
    const { pending } = this;
    const { owner } = call.budget ?? MEMBER_BUDGET;
    const kv = this.context.kv();
    const checked = decoded && this.#costs.check(kv, decoded, call.caller ?? null);
    const cost = checked === undefined || checked instanceof Error ? NO_COST : checked;
    const maxRequestBytes = COMMANDS[kind].isSizeLimited ? this.context.maxRequestBytes : Infinity;
    const refusal =
      writeRefusal(consensus, request.length, maxRequestBytes) ??
      (checked instanceof Error ? checked : null) ??
      this.#costs.refusalOf(owner, request.length, cost) ??
      this.noSpaceAlarm.reserveSpace(kind, request, cost.copiedBytes) ??
      capabilityRefusal(kind, kv.commandVersion);
    if (refusal) {
      this.#refused++;
      const refuse = () => clock.defer(() => done(refusal));
      // As in etcd, this error waits for the alarm, so that the client finds it. See afterChange
      // for the exceptions.
      if (refusal.code === 'KV_NO_SPACE') this.noSpaceAlarm.afterChange(refuse);
      else refuse();
      return;
    }
    const now = clock.now();
    const deadline = now + this.context.requestTimeoutMs;
    call.onStep?.('Send raft proposal');
    const charged = this.#costs.charge(owner, request.length, cost, done);
    const timed = this.durations.timed(metricNameOf(kind, request), charged, now);
    const sequence = pending.add(timed, deadline, consensus.term);
    // Other members accept the administration of users and roles only with a user
    // (`admitForwardedCommand`).
    const caller = kind === CommandKind.auth && call.caller === TRUSTED ? AS_ROOT : call.caller;
    const payload = encodeCommand(
      kind,
      pending.bootId,
      sequence,
      request,
      caller ? withRevision(kv.auth, caller) : null,
    );
    const sendBefore = Math.min(deadline, now + (call.remainingMs ?? Infinity));
    const send = (usesReserve = false, sentAt = clock.now()): void => {
      if (sentAt >= sendBefore) return;
      call.logIndex = Infinity;
      const onOutcome = (outcome: ProposalOutcome): void => {
        if (outcome.kind === 'appended') call.logIndex = outcome.index;
        // The leader does not know whose writes have overloaded it.
        const isOverload = outcome.kind === 'refused' && outcome.error instanceof OverloadedError;
        if (isOverload && !usesReserve && this.#costs.hasLittlePending(owner)) send(true);
        else pending.onAppendResult(sequence, outcome);
      };
      this.node.propose(payload, sendBefore, onOutcome, usesReserve);
    };
    pending.keep(sequence, payload.length, send);
    send(false, now);
  }
}
