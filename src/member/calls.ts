/* What callers pass to the parts of a member, and what they get back. */
import type { Owner } from '../admission/callers.js';
import type { Credentials } from '../kv/auth/permissions.js';
import type { CommandKind } from '../kv/commands.js';
import type { KeyString } from '../kv/key.js';
import type { KvResult } from '../kv/results.js';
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
  /** Absent if the request comes from the member itself, not from a client. */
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
  /** Each event also has the previous value, if the history still has it. */
  readonly prevKv: boolean;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  /**
   * Who created the watch. Watches of different owners take turns reading history. Absent if the
   * member itself created the watch.
   */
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
  readonly keys: Uint8Array;
  readonly revision: number;
}
