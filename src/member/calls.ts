/* The types of the arguments and results of calls to the components of a member. */
import type { Owner } from '../admission/callers.js';
import type { Credentials } from '../kv/auth/permissions.js';
import type { CommandKind } from '../kv/commands.js';
import type { KeyString } from '../kv/key.js';
import type { KvResult } from '../kv/results.js';
import type { Gathered } from '../lib/parts.js';
import type { CallBudget, RequestProgress } from '../rpc/handlers.js';

/**
 * Who makes a call, and how long the caller waits. The contexts of the gRPC server satisfy this
 * interface.
 */
export interface RequestContext extends RequestProgress {
  /** The authenticated user. Null or absent if the caller is not authenticated. */
  readonly caller?: Credentials | null;
  /**
   * Milliseconds until the caller's deadline. Without a deadline, the member's own timeout applies.
   * A write that still waits for a leader at the deadline is dropped.
   */
  readonly remainingMs?: number;
  /** See `CallContext`. */
  readonly unreadMs?: number;
  readonly isFlooding?: boolean;
  readonly reauthorize?: (() => Promise<void>) | undefined;
  /** Absent if the request comes from the member itself, not from a client. */
  readonly budget?: CallBudget;
  /** Present only while the call is being traced. It is called with the name of each step. */
  onStep?: (step: string) => void;
}

/**
 * How long each stage of a request took, in ms. Each stage begins when the previous one ends, so
 * the stages add up to the duration of the request.
 */
export interface RequestStages {
  /**
   * For a write, the time until its entry is in this member's log. This includes waiting for a
   * leader and, on a follower, the round trip through the leader.
   */
  readonly queueMs?: number;
  /** For a write, the time until its entry is on this member's disk. */
  readonly logWriteMs?: number;
  /**
   * For a write, the time from the log write until this member knows that the entry is committed.
   * For a linearizable read, the time until a majority has confirmed the leader.
   */
  readonly peersMs?: number;
  /**
   * The time until the write is applied, or until the entries that the read must see are applied.
   */
  readonly applyMs?: number;
  /**
   * For a read, the time to read the keys. It includes waiting for other reads to finish and for
   * earlier responses to be sent.
   */
  readonly readMs?: number;
}

/**
 * Called exactly once with the outcome of an operation, possibly before the function that started
 * the operation has returned.
 */
export type Done<T> = (error: Error | null, result?: T) => void;

/**
 * The function with which a component of the member proposes its own commands. See
 * `MemberApi.propose`.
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

// Watches

/** The fields of etcd's WatchCreateRequest that the member needs. */
export interface WatchRequest {
  readonly key: KeyString;
  /** Empty to watch only `key`, or a zero byte to watch all keys from `key` on. */
  readonly rangeEnd: KeyString;
  /**
   * The first revision to report, which may lie in the future. 0 means the revision after the
   * current one.
   */
  readonly startRevision: number;
  /**
   * Whether each event includes the previous value of the key, if that value is still in the
   * history.
   */
  readonly prevKv: boolean;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  /**
   * The client that created the watch. Watches of different clients take turns reading the history.
   * The field is absent if the member itself created the watch.
   */
  readonly owner?: Owner;
}

/** One change of one key. All watches of the key share the object. */
export interface KeyChange {
  readonly key: KeyString;
  readonly isDelete: boolean;
  readonly modRevision: number;
  /**
   * Returns the change as an encoded mvccpb.Event. The encoding is done once and shared by all
   * watches. This method must not be called after `onEvents` has returned.
   */
  encoded(withPrevKv: boolean): Buffer;
}

/**
 * Receives the events of a watch. The methods are called while changes are applied, so they must
 * return soon.
 */
export interface WatchListener {
  /**
   * Receives all matching events of one or more complete revisions, in order. As an exception, a
   * large revision is split over several calls. Each of those calls has at least one event, and has
   * no events of other revisions.
   *
   * @param revision the revision for the response header. All matching events up to this revision
   *   have been reported
   * @param isPartial whether more events of `revision` will follow, unless the watch ends first
   * @returns false if the listener did not take the events because its client reads too slowly. The
   *   member then buffers nothing for this watch. After `Watch.resume`, the member reads the same
   *   events from the history and reports them again.
   */
  onEvents(events: readonly KeyChange[], revision: number, isPartial: boolean): boolean;
  /**
   * Returns false if the listener cannot take events now. The member then reports none until
   * `Watch.resume` is called.
   */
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
   * Whether the listener has taken all events that were applied. False while the watch waits for a
   * future `startRevision`.
   */
  readonly isCaughtUp: boolean;
  /** Resumes the delivery of events after `onEvents` has returned false. */
  resume(): void;
  /**
   * Ends the watch. The listener is not called after this method returns. It is safe to call this
   * method more than once, or from within the listener.
   */
  cancel(): void;
}

// Leases

/** A nonzero signed 64-bit integer. */
export type LeaseId = bigint;

export interface LeaseGranted {
  readonly id: LeaseId;
  /** The granted TTL. It is never below the minimum TTL, even if the client requested less. */
  readonly ttlSeconds: number;
  /** The store's revision, for the response header. */
  readonly revision: number;
}

export interface LeaseRenewed {
  /** The lease's TTL after the renewal, or 0 if the lease does not exist or has expired. */
  readonly ttlSeconds: number;
  /** The store's revision before the renewal, for the response header. */
  readonly revision: number;
}

export interface LeaseTimeToLive {
  /** The remaining time, rounded down, or -1 if the lease does not exist. */
  readonly ttlSeconds: number;
  readonly grantedTtlSeconds: number;
  /** The encoded field `keys` of a LeaseTimeToLiveResponse. Empty unless requested. */
  readonly keys: Gathered;
  readonly revision: number;
}
