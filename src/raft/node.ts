import { MalformedMessageError } from '../rpc/wire.js';
import { onDivergedCluster } from './divergence.js';
import { appendEmptyEntry } from './health.js';
import { endTurn, runApplier, runElection, runHeartbeat } from './loops.js';
import { changeConfiguration, type ChangeRefusal } from './membership.js';
import type {
  AppendEntriesArgs,
  Configuration,
  ForwardedRequest,
  ForwardedResponse,
  ForwardProposalsArgs,
  InstallSnapshotArgs,
  LogEntry,
  LogIndex,
  MemberId,
  ReadIndexArgs,
  RequestVoteArgs,
  Term,
  TimeoutNowArgs,
} from './messages.js';
import { checkTerm } from './messages.js';
import type { RaftOptions } from './options.js';
import type { Loaded, PeerHandler, RaftPorts } from './ports.js';
import { Raft } from './raft.js';
import { answerAppendEntries } from './rpc/append-entries.js';
import { answerForwardProposals } from './rpc/forward-proposals.js';
import { answerForwardRequest, forwardRequest } from './rpc/forward-request.js';
import { abandonPartialSnapshot, answerInstallSnapshot } from './rpc/install-snapshot.js';
import { answerReadIndex } from './rpc/read-index.js';
import { answerRequestVote } from './rpc/request-vote.js';
import { answerTimeoutNow, transferLeadership } from './rpc/timeout-now.js';
import { RaftStatus } from './status.js';
import type { ProposalOutcome, WaitingRead } from './waiting-requests.js';

export { hasQuorum, hasVote, voterSets } from './configuration.js';
export { STALLED_AFTER } from './health.js';
export { REMOVED_PEER_TIMEOUTS } from './leader-state.js';
export { HEARTBEATS_BEFORE_ELECTION } from './raft.js';
export type { ProposalOutcome };

/**
 * The entry point of consensus, like `Node` in etcd's raft. It starts the loops, and passes
 * requests from clients and peers to the Raft state.
 *
 * Only code in this folder touches that state. All other code changes it through the methods of
 * this class, and reads it through `status`. The rules of Raft can therefore be verified by reading
 * only this folder.
 */
export class RaftNode {
  readonly #raft: Raft;
  readonly status: RaftStatus;
  /** Handles the RPCs of peers. */
  readonly peerHandler: PeerReceiver;
  #loops: Promise<unknown> = Promise.resolve();

  constructor(id: MemberId, loaded: Loaded, options: RaftOptions, ports: RaftPorts) {
    this.#raft = new Raft(id, loaded, options, ports, endTurn);
    this.status = new RaftStatus(this.#raft);
    this.peerHandler = new PeerReceiver(this.#raft);
  }

  /**
   * Exposes the internal state to the consensus tests (test/unit/raft) and to the simulator's
   * invariants and mutations (test/simulation). No other code may call this method.
   */
  static inspect(node: RaftNode): Raft {
    return node.#raft;
  }

  start(): void {
    const loops = [runElection, runHeartbeat, runApplier];
    this.#loops = Promise.all(
      loops.map((run) => run(this.#raft).catch((error: unknown) => this.#raft.fail(error))),
    );
  }

  /**
   * Stops consensus, and resolves when all loops have ended. After that, consensus no longer uses
   * the state machine.
   */
  async stop(): Promise<void> {
    this.#raft.stop();
    await this.#loops;
    await abandonPartialSnapshot(this.#raft);
  }

  /**
   * Stops consensus at once. The member sends nothing more, and the waiting requests fail. The
   * caller must still call `stop` afterwards.
   */
  halt(): void {
    this.#raft.stop();
  }

  /** Stops consensus as `halt` does, and passes `error` to `RaftPorts.onFailure`. */
  fail(error: unknown): void {
    this.#raft.fail(error);
  }

  /**
   * Starts a background task that nothing awaits. If the task rejects, consensus stops with that
   * error.
   */
  spawn(task: () => Promise<void>): void {
    this.#raft.spawn(task);
  }

  /**
   * Runs `task`. Until the task has succeeded, the member starts no election, and requests from its
   * peers have to wait.
   */
  async abstainDuring(task: () => Promise<unknown>): Promise<void> {
    this.#raft.isParticipating = false;
    await task();
    this.#raft.participate();
  }

  /**
   * Call this repeatedly while `peer` belongs to a working cluster whose log has diverged from this
   * member's log. If this member stays without a leader of its own, consensus eventually fails with
   * DivergedError.
   */
  onDivergedCluster(peer: MemberId): void {
    this.#raft.guard(() => onDivergedCluster(this.#raft, peer));
  }

  /** Proposes a command to the leader, which may be this member. `done` is called exactly once. */
  propose(payload: Buffer, deadline: number, done: (outcome: ProposalOutcome) => void): void {
    this.#raft.waiting.addProposal({ payload, deadline, done });
    if (this.#raft.stopped) this.#raft.waiting.failAll();
    else this.#raft.scheduleTurn();
  }

  /**
   * Calls `done` with an index that covers every write acknowledged before this call, or with null
   * if no leader confirmed the read in time.
   *
   * The caller then waits until that index is applied. However, the index might not be committed
   * yet, and the log of a later leader might end before it. The caller may therefore also stop
   * waiting once an entry of a later term is applied, because all the acknowledged writes come
   * before such an entry.
   */
  readIndex(deadline: number, done: WaitingRead['done']): void {
    this.#raft.waiting.addRead({ deadline, done });
    if (this.#raft.stopped) this.#raft.waiting.failAll();
    else this.#raft.scheduleTurn();
  }

  /**
   * Called at startup if the state machine's data is damaged. The member applies nothing until a
   * snapshot from the leader has replaced that data. The member's log is intact, so the member
   * still votes and stores entries. If it is the leader, it transfers leadership.
   */
  requestSnapshot(): void {
    this.#raft.neededSnapshot ??= this.#raft.ports.stateMachine.lastApplied;
  }

  /**
   * Forwards a request to the leader, which must be another member, and resolves to its response.
   * Resolves to undefined if there is no response, in which case the caller may retry.
   */
  forwardRequest(request: ForwardedRequest['request']): Promise<ForwardedResponse['response']> {
    return forwardRequest(this.#raft, request);
  }

  /**
   * On the leader: appends an entry without a command, so that the caller can find out which
   * members are able to store entries.
   *
   * @returns the index of the entry, or null if this member is not accepting proposals
   */
  appendEmptyEntry(): LogIndex | null {
    return appendEmptyEntry(this.#raft);
  }

  /**
   * On the leader: appends a change that adds or removes at most one voter, or begins a joint
   * change if `next` has `outgoingVoters`. The change takes effect at once. Consensus completes a
   * joint change by itself.
   *
   * @param payload the command for the state machine
   */
  changeConfiguration(next: Configuration, payload: Uint8Array): LogEntry | ChangeRefusal {
    return changeConfiguration(this.#raft, next, payload);
  }

  /**
   * Transfers leadership to `target`, and resolves when this member is no longer the leader.
   * Rejects with TransferError if this member is not the leader, or if the target cannot lead or
   * does not take over in time.
   */
  transferLeadership(target: MemberId): Promise<void> {
    return new Promise((resolve, reject) => {
      transferLeadership(this.#raft, target, (error) => {
        if (error) reject(error);
        else resolve();
      });
    });
  }
}

/** Passes each RPC to its handler in the folder rpc/. */
export class PeerReceiver implements PeerHandler {
  constructor(private readonly raft: Raft) {}

  readonly requestVote = (args: RequestVoteArgs) => this.#answer(answerRequestVote, args);
  readonly appendEntries = (args: AppendEntriesArgs) => this.#answer(answerAppendEntries, args);
  readonly installSnapshot = (args: InstallSnapshotArgs) =>
    this.#answer(answerInstallSnapshot, args);
  readonly timeoutNow = (args: TimeoutNowArgs) => this.#answer(answerTimeoutNow, args);
  readonly forwardProposals = (args: ForwardProposalsArgs) =>
    this.#answer(answerForwardProposals, args);
  readonly readIndex = (args: ReadIndexArgs) => this.#answer(answerReadIndex, args);
  readonly forwardRequest = (args: ForwardedRequest) => this.#answer(answerForwardRequest, args);

  /**
   * Runs the handler of an RPC. If the member has stopped, resolves to null so that no reply is
   * sent.
   *
   * A MalformedMessageError is the sender's fault, and is passed on to the transport. Every other
   * error stops the member.
   *
   * It is safe to keep running after a MalformedMessageError, because an error that reaches this
   * method was thrown before the message changed the state. Code that changes the state runs inside
   * Raft.guard, which catches every error and stops the member.
   */
  async #answer<Args extends { readonly term: Term }, Reply>(
    answer: (raft: Raft, args: Args) => Promise<Reply | null>,
    args: Args,
  ): Promise<Reply | null> {
    if (!this.raft.isParticipating && !this.raft.stopped) await this.raft.participating.wait();
    if (this.raft.stopped) return null;
    checkTerm(args.term, this.raft.currentTerm);
    try {
      return await answer(this.raft, args);
    } catch (error) {
      if (error instanceof MalformedMessageError) throw error;
      this.raft.fail(error);
      return null;
    }
  }
}
