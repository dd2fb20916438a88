import { type Command, decodeCommand } from '../../kv/commands.js';
import {
  decodeMemberChange,
  memberChangeMessage,
  type MemberRecord,
  membersText,
} from '../../kv/members.js';
import { asError } from '../../lib/errors.js';
import { REMOVED_PEER_TIMEOUTS } from '../../raft/leader-state.js';
import type { RaftNode } from '../../raft/node.js';
import type { PeerAddress } from '../../raft/ports.js';
import type { MemberChangeRequest, MemberChangeResponse } from '../../rpc/generated/raftkv.raft.js';
import { type CallContext, type MemberChange, promised } from '../api.js';
import { MemberError } from '../errors.js';
import type { Member } from '../member.js';
import { type PendingProposals, writeRefusal } from '../requests/proposals.js';
import { readChangeRequest } from './received-changes.js';
import {
  CHANGE_REFUSALS,
  type ChangeAnswer,
  type ChangeRequest,
  type ReconfigurationPolicy,
  ReconfigurationQueue,
} from './reconfiguration.js';

/** How often a membership change without a response is sent to the leader again, in ms. */
const RETRY_MS = 50;
/** Election timeouts without a leader after which the cluster counts as unhealthy. */
const LEADERLESS_TIMEOUTS = 2;

export const REMOVED_TEXT = 'the member has been permanently removed from the cluster';

/**
 * Handles membership changes: requests of clients, requests that followers forward to this leader,
 * and the removal of this member itself.
 */
export class Membership {
  readonly #queue: ReconfigurationQueue;
  readonly #peerAddresses: PeerAddresses;
  #isLeaving = false;

  constructor(
    private readonly member: Member,
    private readonly pending: PendingProposals,
    private readonly policy: ReconfigurationPolicy,
    onPeers: (peers: readonly PeerAddress[]) => void,
  ) {
    this.#queue = new ReconfigurationQueue(member, policy);
    this.#peerAddresses = new PeerAddresses(member, onPeers);
  }

  /** This member receives the log but does not vote. */
  get isLearner(): boolean {
    const { memberId, applier } = this.member;
    return applier.kv.member(memberId)?.isLearner === true;
  }

  /** Whether a current or a removed member has this id. */
  isTaken(id: bigint): boolean {
    const { kv } = this.member.applier;
    return kv.removedMembers.has(id) || kv.member(id) !== undefined;
  }

  /** Ids of removed members. They cannot be used again. */
  get removed(): ReadonlySet<bigint> {
    return this.member.applier.kv.removedMembers;
  }

  isRemoved(id: bigint): boolean {
    return this.removed.has(id);
  }

  /**
   * Changes the members of the cluster, and resolves to the new list. The leader checks first
   * whether the cluster would keep its majority. Rejects with one of CHANGE_REFUSALS, or as a write
   * does.
   */
  async change(
    change: MemberChange,
    { remainingMs = Infinity }: CallContext = {},
  ): Promise<readonly MemberRecord[]> {
    const { clock, timeoutMs, node, term } = this.member;
    const refusal = writeRefusal(node, 0, this.pending.size, Infinity);
    if (refusal) throw refusal;
    const now = clock.now();
    await promised((done) => {
      const sequence = this.pending.add(done, now + timeoutMs, term);
      node.raft.spawn(() =>
        this.#repeatUntilAnswered(sequence, change, now + Math.min(timeoutMs, remainingMs)),
      );
    });
    return this.member.members();
  }

  /**
   * Answers a request that a peer has forwarded to this member as leader. Rejects with
   * MalformedMessageError.
   */
  async answer(request: MemberChangeRequest): Promise<MemberChangeResponse | null> {
    const answer = await this.#queue.decide(readChangeRequest(request));
    return answer ? { result: answer } : null;
  }

  /**
   * Called after each applied membership change. The argument is null after a snapshot was
   * installed.
   */
  onApplied(command: Command | null): void {
    if (command) this.#queue.onApplied(command);
    this.#peerAddresses.refresh();
    if (this.isRemoved(this.member.memberId)) this.onRemoved();
  }

  /** Called when the Raft configuration has changed. */
  onConfiguration(): void {
    this.#peerAddresses.refresh();
  }

  /** This member was removed. Stops it after one election timeout. */
  onRemoved(): void {
    if (this.#isLeaving) return;
    this.#isLeaving = true;
    const { node, clock, electionTimeoutMs } = this.member;
    // Until then, clients of this member get their responses, and its last messages reach the
    // peers.
    node.raft.spawn(async () => {
      await clock.sleep(electionTimeoutMs);
      if (!this.member.isStopped) {
        this.member.leave(new MemberError('MEMBER_REMOVED', REMOVED_TEXT));
      }
    });
  }

  start(): void {
    this.#peerAddresses.refresh();
  }

  /** Called by runRequestTimeouts. */
  expire(now: number): void {
    this.#peerAddresses.expire(now);
  }

  /**
   * Sends a change to the leader until there is a response. Does not wait for its commit; the
   * pending proposal does.
   */
  async #repeatUntilAnswered(
    sequence: number,
    change: MemberChange,
    deadline: number,
  ): Promise<void> {
    const { clock, node, electionTimeoutMs } = this.member;
    const leaderlessUntil = clock.now() + LEADERLESS_TIMEOUTS * electionTimeoutMs;
    let isRepeated = false;
    while (!this.member.isStopped && this.pending.has(sequence) && clock.now() < deadline) {
      if (node.raft.leaderId !== null) {
        const answer = await this.#requestChange({
          bootId: this.pending.bootId,
          sequence,
          isRepeated,
          change,
        });
        if (answer) {
          this.#onAnswer(sequence, answer, isRepeated);
          return;
        }
        isRepeated = true;
      } else if (
        !isRepeated &&
        change.kind === 'add' &&
        this.policy.isStrict &&
        clock.now() >= leaderlessUntil
      ) {
        this.pending.settle(
          sequence,
          new MemberError('MEMBER_UNHEALTHY', 'the cluster has no leader'),
        );
        return;
      }
      await clock.sleep(RETRY_MS);
    }
  }

  async #requestChange(request: ChangeRequest): Promise<ChangeAnswer | null> {
    const { node } = this.member;
    if (node.raft.role === 'leader') return this.#queue.decide(request);
    const value = { ...request, change: memberChangeMessage(request.change) };
    const response = await node.forwardRequest({ case: 'memberChange', value });
    const result = response?.case === 'memberChange' ? response.value.result : undefined;
    if (result?.case !== 'refusal') return result ?? null;
    const refusal = CHANGE_REFUSALS.find((code) => code === result.value);
    return refusal === undefined ? null : { case: 'refusal', value: refusal };
  }

  #onAnswer(sequence: number, answer: ChangeAnswer, isRepeated: boolean): void {
    if (answer.case === 'refusal') {
      this.pending.settle(
        sequence,
        new MemberError(answer.value, 'the leader rejected the membership change'),
      );
    } else if (answer.case === 'done') {
      this.member.barrier.pass((error) => {
        if (!error) this.pending.settle(sequence, null);
      });
    } else if (!isRepeated) {
      // If the request was repeated, another copy of the entry may be committed although this one
      // is lost.
      this.pending.onAppendResult(sequence, { kind: 'appended', ...answer.value });
    }
  }
}

/**
 * Rejects with MEMBER_NOT_LEADER, MEMBER_BAD_TRANSFEREE, or MEMBER_TIMEOUT if `target` does not
 * become leader in time.
 */
export async function transferLeadership(node: RaftNode, target?: bigint): Promise<void> {
  if (node.raft.role !== 'leader') {
    throw new MemberError('MEMBER_NOT_LEADER', 'this member is not the leader');
  }
  if (target !== undefined && !node.raft.configuration.voters.includes(target)) {
    throw new MemberError('MEMBER_BAD_TRANSFEREE', `member ${target.toString(16)} cannot lead`);
  }
  try {
    await node.transferLeadership(target);
  } catch (error) {
    throw new MemberError('MEMBER_TIMEOUT', asError(error).message, { cause: error });
  }
}

/**
 * The peer URLs of all other members. Contains members whose addition is not committed yet, because
 * their votes may be needed for it. Removed members stay for some election timeouts, so that they
 * learn of their removal.
 */
class PeerAddresses {
  #current: readonly PeerAddress[] | null = null;
  /** Removed members. They stay until the clock reads `until` (ms). */
  readonly #removed = new Map<bigint, { readonly address: PeerAddress; readonly until: number }>();

  /** @param onChange called with all addresses when one has changed */
  constructor(
    private readonly member: Member,
    private readonly onChange: (peers: readonly PeerAddress[]) => void,
  ) {}

  /** Called when the members or the Raft configuration may have changed. */
  refresh(): void {
    const { clock, electionTimeoutMs } = this.member;
    const members = this.#members();
    for (const address of this.#current ?? []) {
      if (members.has(address.id) || this.#removed.has(address.id)) continue;
      this.#removed.set(address.id, {
        address,
        until: clock.now() + (REMOVED_PEER_TIMEOUTS + 1) * electionTimeoutMs,
      });
    }
    for (const [id, { until }] of this.#removed) {
      if (members.has(id) || until <= clock.now()) this.#removed.delete(id);
    }
    const peers = [
      ...members.values(),
      ...[...this.#removed.values()].map(({ address }) => address),
    ];
    if (this.#current && membersText(this.#current) === membersText(peers)) return;
    this.#current = peers;
    this.onChange(peers);
  }

  /** Called by runRequestTimeouts. */
  expire(now: number): void {
    for (const { until } of this.#removed.values()) if (until <= now) return this.refresh();
  }

  #members(): Map<bigint, PeerAddress> {
    const { node, applier, memberId } = this.member;
    const peers = new Map<bigint, PeerAddress>();
    for (const { id, peerURLs } of this.member.peersAndSelf()) peers.set(id, { id, peerURLs });
    for (const { payload } of node.raft.log.changesAfter(applier.lastApplied)) {
      const change = decodeMemberChange(decodeCommand(payload).request);
      // A member keeps its old URLs until the update is committed. Otherwise it could not receive
      // the entry.
      if (change.kind === 'add') peers.set(change.id, { id: change.id, peerURLs: change.peerURLs });
    }
    peers.delete(memberId);
    return peers;
  }
}
