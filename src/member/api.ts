import type { Admission } from '../admission/admission.js';
import type { Owner } from '../admission/callers.js';
import type { TurnScheduler } from '../admission/turn-scheduler.js';
import type { Backup } from '../backup/format/writer.js';
import type { Alarm, AlarmRequest } from '../kv/alarms.js';
import type { AuthView } from '../kv/auth/auth-store.js';
import type { CallerPermissions } from '../kv/auth/caller-permissions.js';
import { type Credentials, TRUSTED } from '../kv/auth/permissions.js';
import type { CommandKind } from '../kv/commands.js';
import type { KeySpaceHash } from '../kv/hash.js';
import type { KeyString } from '../kv/key.js';
import type { MemberChange, MemberRecord } from '../kv/members.js';
import type { RangePart } from '../kv/range.js';
import type { KvResult } from '../kv/results.js';
import type { Configuration } from '../raft/messages.js';
import type {
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  TxnRequest,
} from '../rpc/generated/etcdserverpb.js';
import type {
  ClusterHealth,
  DescribedMember,
  RepairResponse,
} from '../rpc/generated/raftkv.status.js';
import type { AutomaticRestore } from '../rpc/generated/raftkv.store.js';
import type { CallBudget, RequestProgress } from '../rpc/handlers.js';

export { type Credentials, type KvResult, type MemberChange, type MemberRecord, TRUSTED };
export { hasVote } from '../raft/node.js';

/**
 * One member of a cluster, as the gRPC services, the HTTP pages, the metrics and an embedding
 * application use it.
 *
 * A call fails with a KvError when the state machine refuses it; then it was not executed. It fails
 * with a MemberError when the member or the cluster cannot execute it; errors.ts lists the codes
 * that leave the outcome unknown.
 *
 * While authentication is enabled, a call whose caller lacks the permission fails with
 * KV_PERMISSION_DENIED, KV_USER_EMPTY or KV_AUTH_OLD_REVISION.
 *
 * `propose`, `range` and `txn` take a callback, because they are on the hot path, and a promise
 * costs 3 to 4 % of the CPU time of a linearizable get (embedded member, 64 gets in flight).
 * Everywhere else `promised` turns them into promises.
 */
export interface MemberApi {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** How long followers wait for a heartbeat before they start an election. */
  readonly electionTimeoutMs: number;
  /** The current Raft term, for response headers. */
  readonly term: number;
  /**
   * The current revision of this member's store, for the headers of responses that read nothing.
   */
  readonly revision: number;
  /** Runs all work for clients that can take long. */
  readonly scheduler: TurnScheduler;
  readonly admission: Pick<Admission, 'refusesUnread'>;
  status(): MemberStatus;
  /**
   * The latest configuration in the log determines the voters. It may differ from the member list.
   */
  readonly consensus: { readonly configuration: Configuration };
  /**
   * Whether this member is the leader, and has applied both everything that was committed at least
   * an election timeout ago and everything that its followers may have seen committed since. If a
   * lease exists here, it has not expired, because a new leader extends all leases by an election
   * timeout.
   */
  readonly isUpToDate: boolean;
  /**
   * Describes all members. Those that do not respond within an election timeout have no status. The
   * leader runs a health check, which appends an empty entry, unless `check` is `recent` and it has
   * a recent result.
   */
  describeMembers(check?: 'new' | 'recent'): Promise<readonly DescribedMember[]>;
  /**
   * The result of the leader's health check, at most a few election timeouts old. Undefined if
   * there is no leader or the leader does not answer.
   */
  recentHealth(): Promise<ClusterHealth | undefined>;
  /**
   * Describes what repairing the cluster from this member's data would do, or why it is refused.
   */
  planRepair(): Promise<RepairResponse>;
  /**
   * Like `planRepair`, but the other members then refuse to repair. Unless the result is a refusal,
   * call `stopForRepair`.
   */
  announceRepair(): Promise<RepairResponse>;
  /** Stops the member. Its server starts it again, as the only member of a new cluster. */
  stopForRepair(): void;
  /** Breaks down the duration of a call that has just ended. The times are clock readings (ms). */
  stagesOf(call: RequestProgress, begunAt: number, endedAt: number): RequestStages;

  /**
   * Appends a write to the log and calls back when this member has applied it. If the member is
   * overloaded, it may call back before this method returns.
   *
   * @param request the encoded request, already checked. The member keeps it and does not copy it.
   * @param decoded the decoded request, used to estimate the cost of a deletion or of a put with
   *   `ignore_value`
   */
  propose(
    kind: CommandKind,
    request: Uint8Array,
    call: RequestContext,
    done: Done<KvResult>,
    decoded?: PutRequest | DeleteRangeRequest,
  ): void;
  /** Executes a range. Linearizable unless the request is serializable. */
  range(request: RangeRequest, call: RequestContext, done: Done<KvResult>): void;
  /**
   * Reads the first part of a range in key order, about 1 MiB. Linearizable unless the request is
   * serializable. The caller reads the next part from `nextKey` on, at the same revision.
   */
  rangePart(request: RangeRequest, call: RequestContext): Promise<RangePart>;
  /**
   * Executes a transaction: as a read if it has no writes, else through the log.
   *
   * @param encoded the same request, for the log
   */
  txn(request: TxnRequest, encoded: Uint8Array, call: RequestContext, done: Done<KvResult>): void;
  /**
   * Executes an encoded CompactionRequest. If it is `physical`, the promise resolves when the
   * history is also removed from this member's store.
   */
  compact(request: Uint8Array, call?: RequestContext): Promise<KvResult>;
  /** Resolves when this member has applied everything that was committed before the call. */
  linearizableRead(call?: RequestContext): Promise<void>;
  /**
   * Hashes the keys and their history through `revision` (0: the current one). The result is the
   * same on all members.
   */
  hashKV(revision: number): Promise<KeySpaceHash>;

  /**
   * Starts a watch. The listener is not called before this returns. The watch ends with `cancel`,
   * `onCompacted` or `onFailed`.
   *
   * @throws MemberError MEMBER_STOPPED
   */
  watch(request: WatchRequest, listener: WatchListener): Watch;

  /**
   * Creates a lease. Fails with KV_LEASE_EXISTS or KV_LEASE_TTL_TOO_LARGE.
   *
   * @param id 0n: the member chooses one
   */
  leaseGrant(ttlSeconds: number, id: LeaseId, call?: RequestContext): Promise<LeaseGranted>;
  /** Removes the lease and its keys in one revision. Fails with KV_LEASE_NOT_FOUND. */
  leaseRevoke(id: LeaseId, call?: RequestContext): Promise<KvResult>;
  /**
   * Renews the lease at the leader. The caller needs write permission for the keys of the lease.
   */
  leaseKeepAlive(id: LeaseId, call?: RequestContext): Promise<LeaseRenewed>;
  /** `withKeys` needs read permission for the keys of the lease. */
  leaseTimeToLive(id: LeaseId, withKeys: boolean, call?: RequestContext): Promise<LeaseTimeToLive>;
  /**
   * The leases that this member knows, in no particular order, as a LeaseLeasesResponse or as a
   * LeaseOwnersResponse.
   */
  leases(call?: RequestContext, withOwners?: boolean): Promise<KvResult>;

  /** The members of the cluster, sorted by id, as this member has applied them. */
  members(): readonly MemberRecord[];
  /** The number of voters that a self-managed cluster should have. 0: it has no setting yet. */
  readonly voterCount: number;
  readonly membership: MembershipApi;
  /**
   * True while this member of a self-managed cluster has started and is waiting to be promoted to a
   * voter. Once false, it stays false.
   */
  readonly isAwaitingVote: boolean;
  /** Calls `listener` whenever a restore into the running cluster has replaced the data. */
  onRestored(listener: () => void): void;
  /** Reads wait or fail until a snapshot or a restore has replaced the data. */
  readonly isReplacingData: boolean;
  /**
   * Transfers leadership to `target`, or to the most up-to-date peer. Resolves when this member is
   * no longer the leader.
   */
  transferLeadership(target?: bigint): Promise<void>;

  readonly auth: AuthApi;
  readonly maintenance: MaintenanceApi;
  /**
   * Opens a copy of this member's data. The member continues to serve. Rejects with MEMBER_STOPPED,
   * or when the disk fails.
   */
  openBackup(): Promise<Backup>;
  /** Rejects with KV_RESTORE_REFUSED if the uploaded backup is too large for a member. */
  requireRestoreFits(id: bigint, call: RequestContext): Promise<void>;
}

/**
 * Who makes a call, and how long the caller waits. The contexts of the gRPC server satisfy this
 * interface.
 */
export interface RequestContext extends RequestProgress {
  /** The authenticated user; null or absent: not authenticated. */
  readonly caller?: Credentials | null;
  /**
   * Milliseconds until the caller's deadline; without one the member's own timeout applies. A write
   * that still waits for a leader at the deadline is dropped.
   */
  readonly remainingMs?: number;
  /** See `CallContext`. */
  readonly unreadMs?: number;
  /** Absent: the member makes the request itself. */
  readonly budget?: CallBudget;
  /** Set while the call is traced. Called with the name of each step. */
  onStep?: (step: string) => void;
}

/** Where the time of a request went, in ms. The parts add up to its duration. */
export interface RequestStages {
  /**
   * For a write, the time until its entry is in this member's log. This includes waiting for a
   * leader and, on a follower, the round trip through the leader.
   */
  readonly queueMs?: number;
  /** For a write, the time until its entry is on this member's disk. */
  readonly logWriteMs?: number;
  /**
   * For a write, the remaining time until this member knows that it is committed. For a
   * linearizable read, the time until a majority has confirmed the leader.
   */
  readonly peersMs?: number;
  /**
   * The time until the write is applied, or until the entries that the read must see are applied.
   */
  readonly applyMs?: number;
  /**
   * For a read, the time spent waiting behind other reads and unsent responses, and reading keys.
   */
  readonly readMs?: number;
}

/**
 * Called exactly once with the outcome of an operation, possibly before the function that started
 * it returns.
 */
export type Done<T> = (error: Error | null, result?: T) => void;

/**
 * The function that a part of the member calls to append its own commands. See `MemberApi.propose`.
 */
export type Propose = (
  kind: CommandKind,
  request: Uint8Array,
  call: RequestContext,
  done: Done<KvResult>,
) => void;

/** Turns a function with a callback into a promise. */
export function promised<T>(start: (done: Done<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    start((error, result) => (error ? reject(error) : resolve(result as T)));
  });
}

/** What a member reports about itself in Maintenance.Status, over HTTP and in its metrics. */
export interface MemberStatus {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly term: number;
  readonly role: 'follower' | 'preCandidate' | 'candidate' | 'leader';
  readonly leaderId: bigint | null;
  readonly isLearner: boolean;
  readonly commitIndex: number;
  readonly lastApplied: number;
  readonly revision: number;
  readonly dbSizeBytes: number;
  readonly dbSizeInUseBytes: number;
}

// Watches

/** The fields of etcd's WatchCreateRequest that the member needs. */
export interface WatchRequest {
  readonly key: KeyString;
  /** Empty: only `key`. A zero byte: all keys from `key` on. */
  readonly rangeEnd: KeyString;
  /** The first revision to report; 0: the one after the current. May lie in the future. */
  readonly startRevision: number;
  /** Each event also has the previous value, if the history still has it. */
  readonly prevKv: boolean;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  /** Owners take turns when their watches read history. Absent: the member itself. */
  readonly owner?: Owner;
}

/** One change of one key. All watches of the key share the object. */
export interface KeyChange {
  readonly key: KeyString;
  readonly isDelete: boolean;
  readonly modRevision: number;
  /**
   * The encoded mvccpb.Event, encoded once for all watches. May only be called before `onEvents`
   * returns.
   */
  encoded(withPrevKv: boolean): Buffer;
}

/**
 * Receives the events of a watch. The methods are called while changes are applied, so they must
 * return soon.
 */
export interface WatchListener {
  /**
   * Receives all matching events of one or more complete revisions, in order. A large revision
   * arrives alone, in parts that are never empty.
   *
   * @param revision for the response header: all matching events up to this revision have been
   *   reported
   * @param isPartial more events of `revision` follow, unless the watch ends first
   * @returns false if the listener did not take the events because its reader is slow. The member
   *   then buffers nothing for this watch. After `Watch.resume` it reports the same events again,
   *   from history.
   */
  onEvents(events: readonly KeyChange[], revision: number, isPartial: boolean): boolean;
  /** False: the listener would not take events now. None are reported until `Watch.resume`. */
  canReceive?(): boolean;
  /** The watch has ended, because a compaction removed history that it still needed. */
  onCompacted(compactRevision: number): void;
  /**
   * The watch has ended, because the member has stopped (MEMBER_STOPPED) or the listener threw an
   * error.
   */
  onFailed(error: Error): void;
}

export interface Watch {
  /** The listener has taken all matching events up to this revision. */
  readonly syncedRevision: number;
  /**
   * The listener has taken all events that were applied. False while the watch waits for a future
   * `startRevision`.
   */
  readonly isCaughtUp: boolean;
  /** Continues after `onEvents` has returned false. */
  resume(): void;
  /**
   * The listener is not called after this returns. May be called twice, and from within the
   * listener.
   */
  cancel(): void;
}

// Leases

/** A nonzero signed 64-bit integer. */
export type LeaseId = bigint;

export interface LeaseGranted {
  readonly id: LeaseId;
  /** At least the minimum TTL, even if less was requested. */
  readonly ttlSeconds: number;
  /** The store's revision, for the response header. */
  readonly revision: number;
}

export interface LeaseRenewed {
  /** 0: the lease does not exist, or has expired. */
  readonly ttlSeconds: number;
  /** The store's revision before the renewal, for the response header. */
  readonly revision: number;
}

export interface LeaseTimeToLive {
  /** The remaining time, rounded down; -1: the lease does not exist. */
  readonly ttlSeconds: number;
  readonly grantedTtlSeconds: number;
  /** The encoded field `keys` of a LeaseTimeToLiveResponse. Empty unless requested. */
  readonly keys: Uint8Array;
  readonly revision: number;
}

// Members of the cluster

export interface MembershipApi {
  /** This member receives the log but does not vote. */
  readonly isLearner: boolean;
  /** False for a manually added learner, which refuses most requests, as in etcd. */
  readonly servesClients: boolean;
  /** Whether a current or a removed member has this id. */
  isTaken(id: bigint): boolean;
  /**
   * Changes the members of the cluster, and resolves to the new list. The leader checks first
   * whether the cluster would keep its majority. Rejects with one of CHANGE_REFUSALS, or as a write
   * does.
   */
  change(change: MemberChange, call?: RequestContext): Promise<readonly MemberRecord[]>;
  /**
   * Adds a replica as a learner that the autopilot manages, and resolves to the new list. Works
   * even while a voter is down, or if another member has the same URLs. The call can be repeated.
   * Rejects with MEMBER_NOT_FOUND if the id was removed, and otherwise as `change` does.
   */
  admit(replica: Pick<MemberRecord, 'id' | 'peerURLs'>): Promise<readonly MemberRecord[]>;
}

// Maintenance

export interface MaintenanceApi {
  /** Null: no limit. */
  readonly quotaBytes: number | null;
  /** The memory that the keys and leases use, and their limit. */
  readonly memory: { readonly usedBytes: number; readonly maxBytes: number };
  readonly disk: DiskSpaceStatus;
  /**
   * Active alarms, as this member has applied them.
   *
   * @param type an AlarmType; 0 or absent: all types except `restored` and `diverged`
   */
  alarms(type?: number): readonly Alarm[];
  /** Present during the alarm RESTORED. */
  readonly automaticRestore?: AutomaticRestore | undefined;
  /** Raises or clears an alarm. The body of the result is an AlarmResponse without its header. */
  setAlarm(request: AlarmRequest, call?: RequestContext): Promise<KvResult>;
  /**
   * Rejects with KV_NO_SPACE if the disk has too little free space for it. A call during a
   * defragmentation waits for that defragmentation.
   */
  defragment(): Promise<void>;
}

export interface DiskSpaceStatus {
  /** The last measurement; Infinity: not measured yet. */
  readonly freeBytes: number;
  /** Free space is below the reserve, or fell below it and has not recovered yet. */
  readonly isLow: boolean;
  /** Whether this member is needed for a majority of voters that have enough disk space. */
  readonly isNeeded: boolean;
}

// Users and roles

export interface AuthApi {
  /**
   * The current users and roles. Read it again in each turn of the event loop, because a snapshot
   * may replace it.
   */
  readonly view: AuthView;
  /**
   * Whether this member is the leader and has not yet applied a change of users and roles that a
   * follower may already have acknowledged. A linearizable read waits for that change.
   */
  readonly isBehind: boolean;
  /** Checks the permissions of `caller`. Null while authentication is disabled. */
  permissionsOf(caller: Credentials | null): CallerPermissions | null;
  /**
   * Returns the user of a simple token, and restarts the lifetime of the token. Returns null if
   * this member does not know the token. Another member may have issued it, so call again after a
   * linearizable read.
   */
  userOfToken(digest: string): string | null;
  /**
   * Calls `listener` after each change of users and roles, in the same turn.
   *
   * @returns removes the listener
   */
  onChanged(listener: () => void): () => void;
}

// Backups
