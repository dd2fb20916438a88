import type { Admission } from '../admission/admission.js';
import type { TurnScheduler } from '../admission/turn-scheduler.js';
import type { Backup } from '../backup/format/writer.js';
import type { MemberRecord } from '../kv/members.js';
import type { RangePart } from '../kv/range-parts.js';
import type { KvResult } from '../kv/results.js';
import type { RaftStatus } from '../raft/status.js';
import type { RangeRequest, TxnRequest } from '../rpc/generated/etcdserverpb.js';
import type { MemberAuth } from './auth.js';
import type {
  Done,
  RequestContext,
  RequestStages,
  Watch,
  WatchListener,
  WatchRequest,
} from './calls.js';
import type { Leases } from './leases/leases.js';
import type { Maintenance } from './maintenance/maintenance.js';
import type { Membership } from './membership/membership.js';
import type { Repair } from './repair.js';
import type { Proposer } from './requests/proposer.js';
import type { Queries } from './requests/reads.js';
import type { StatusReporter } from './status/cluster-status.js';

export { type Credentials, TRUSTED } from '../kv/auth/permissions.js';
export type { MemberChange } from '../kv/member-changes.js';
export { hasVote } from '../raft/node.js';
export * from './calls.js';
export type { KvResult, MemberRecord };

/** The public methods and properties of a class, as a type that a test double can implement. */
type Public<Part> = Pick<Part, keyof Part>;

export type AuthApi = Omit<MemberAuth, 'isOutdated'>;

/**
 * The interface through which the gRPC services, the HTTP pages, the metrics and an embedding
 * application use one member of a cluster.
 *
 * A call fails with a KvError when the state machine refuses it, in which case nothing was
 * executed. A call fails with a MemberError when the member or the cluster cannot execute it;
 * errors.ts lists the error codes for which the outcome of the call is unknown.
 *
 * While authentication is enabled, a call whose caller lacks the permission fails with
 * KV_PERMISSION_DENIED, KV_USER_EMPTY or KV_AUTH_OLD_REVISION.
 *
 * `propose`, `range` and `txn` take a callback, because they are on the hot path, and a promise
 * costs 3 to 4 % of the CPU time of a linearizable get (measured on an embedded member with 64 gets
 * in flight). Callers outside the hot path wrap these methods in `promised` to get a promise.
 */
export interface MemberApi {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** How long followers wait for a heartbeat before they start an election. */
  readonly electionTimeoutMs: number;
  /** The current Raft term, for response headers. */
  readonly term: number;
  /**
   * The current revision of this member's store. It is used in the response header when a request
   * reads nothing from the store.
   */
  readonly revision: number;
  /** The revision to which the latest repair has jumped, or 0. */
  readonly repairRevision: number;
  /** Runs all potentially long-running work that is done on behalf of clients. */
  readonly scheduler: TurnScheduler;
  readonly admission: Pick<Admission, 'refusesUnread'>;
  readonly status: StatusReporter['status'];
  /** Its `configuration` determines the voters, and may differ from the applied member list. */
  readonly consensus: Pick<RaftStatus, 'configuration' | 'counts' | 'isInOutage' | 'msUntilOutage'>;
  /**
   * Whether this member is the leader and its state is recent. The state is recent if the member
   * has applied every entry that was committed an election timeout ago or earlier, and also every
   * later entry that its followers may already know to be committed.
   *
   * While this is true, a lease that exists on this member cannot have expired. That holds even if
   * another member has just become the leader without this member's knowledge, because a new leader
   * extends all leases by an election timeout.
   */
  readonly isUpToDate: boolean;
  /**
   * Splits the duration of a call that has just ended into stages. `begunAt` and `endedAt` are
   * clock readings in milliseconds.
   */
  measureStages(call: RequestContext, begunAt: number, endedAt: number): RequestStages;

  /**
   * Appends a write to the log and calls back when this member has applied it. If the member is
   * overloaded, it may call back before this method returns.
   *
   * @param request the encoded request, already checked. The member keeps it and does not copy it.
   * @param decoded the decoded request, used to estimate the cost of a deletion or of a put with
   *   `ignore_value`
   */
  readonly propose: Proposer['propose'];
  /** Executes a range request. The read is linearizable unless the request sets `serializable`. */
  readonly range: Queries['range'];
  /**
   * Reads the first part of a range (about 1 MiB), in key order. The read is linearizable unless
   * the request sets `serializable`. To get the next part, the caller reads again at the same
   * revision, starting at `nextKey`.
   */
  rangePart(request: RangeRequest, call: RequestContext): Promise<RangePart>;
  /**
   * Executes a transaction. A transaction without writes is executed as a read, and any other
   * transaction goes through the log.
   *
   * @param encoded the encoded form of `request`, which is written to the log
   */
  txn(request: TxnRequest, encoded: Uint8Array, call: RequestContext, done: Done<KvResult>): void;
  /**
   * Resolves when this member has applied everything that was committed before the call. Rejects if
   * the caller has lost the permission for its method by then.
   */
  linearizableRead(call?: RequestContext): Promise<void>;

  /**
   * Starts a watch. The listener is not called before this returns. The watch ends when the caller
   * cancels it, or when the listener receives `onCompacted` or `onFailed`.
   *
   * @throws MemberError MEMBER_STOPPED
   */
  watch(request: WatchRequest, listener: WatchListener): Watch;

  /**
   * The members of the cluster, sorted by id. The list reflects the membership changes that this
   * member has applied.
   */
  members(): readonly MemberRecord[];
  /** The number of voters that a self-managed cluster should have, or 0 if that is not set yet. */
  readonly voterCount: number;
  /**
   * True while this member is waiting, after its start, to be promoted to a voter of a self-managed
   * cluster. Once the value is false, it stays false.
   */
  readonly isAwaitingVote: boolean;
  /**
   * Calls `listener` each time the data has been replaced by restoring a backup into the running
   * cluster.
   */
  onRestored(listener: () => void): void;
  /**
   * Whether a snapshot or a restore is replacing the data. Until the replacement has finished,
   * reads wait or fail.
   */
  readonly isReplacingData: boolean;
  /**
   * Opens a copy of this member's data for a backup, while the member continues to serve requests.
   * Rejects with MEMBER_STOPPED if the member has stopped, and also rejects if the disk fails.
   */
  openBackup(): Promise<Backup>;
  /**
   * Resolves to the timestamp for the last step of a restore. Rejects with KV_RESTORE_REFUSED if
   * the uploaded backup is too large for a member.
   */
  prepareRestore(id: bigint, nowMs: number, call: RequestContext): Promise<number>;

  readonly auth: AuthApi;
  readonly leases: Omit<Leases, 'run' | 'failAll'>;
  readonly maintenance: Public<Maintenance>;
  readonly membership: Omit<Membership, 'answer' | 'onApplied'>;
  readonly repair: Pick<Repair, 'plan' | 'announce' | 'restart'>;
  readonly reporter: Pick<
    StatusReporter,
    'describeMembers' | 'confirmMajority' | 'recentHealth' | 'isolation' | 'isStopping'
  >;
}
