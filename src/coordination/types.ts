import type { CoordinationError } from './errors.js';

/** Strings are encoded as UTF-8. Returned keys are always strings. */
export type Key = string | Uint8Array;

/** The encoding of values. Default: `utf8`. */
export type Encoding = 'utf8' | 'json' | 'bytes';

/** Options of every call. */
export interface Call {
  /** Cancels the call, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Default: `defaultTimeoutMs` of the coordinator. */
  readonly timeoutMs?: number | undefined;
}

/** A key with its value. */
export interface Entry<T> {
  readonly key: string;
  readonly value: T;
  /** The revision of the last change (etcd's mod revision). Use it for `ifRevision`. */
  readonly revision: number;
  readonly createRevision: number;
  /** The number of puts since the key was created. */
  readonly version: number;
  /** The lease ID as 16 hexadecimal digits. Absent without a lease. */
  readonly lease?: string;
}

export interface ReadOptions extends Call {
  readonly encoding?: Encoding;
  /** Reads local data of a member, which may be stale. Faster, and works without a quorum. */
  readonly serializable?: boolean;
  /** Reads the state at this revision. */
  readonly revision?: number;
}

export interface ListOptions extends ReadOptions {
  /** Keys per request. Default: 1000. */
  readonly pageSize?: number;
  readonly limit?: number;
  readonly order?: 'ascending' | 'descending';
  /** Returns empty values, and entries without `lease`. */
  readonly keysOnly?: boolean;
}

export interface WatchOptions extends Call {
  readonly encoding?: Encoding;
  /**
   * `now` (default): changes from now on. `snapshot`: first all existing keys. A number: changes
   * from this revision on.
   */
  readonly from?: 'now' | 'snapshot' | number;
  readonly keysOnly?: boolean;
  /** Sets `previous` of events, unless that revision was compacted. */
  readonly withPrevious?: boolean;
}

/**
 * An event of a watch. `synced`: the watch has returned everything up to `revision`. Follows each
 * snapshot. It is the first event of a watch from `now`, which receives all later changes.
 * `resync`: revisions were compacted before the watch received them. Discard your state: a snapshot
 * follows, then `synced`.
 */
export type WatchEvent<T> =
  | {
      readonly type: 'put';
      readonly key: string;
      readonly value: T;
      readonly revision: number;
      readonly entry: Entry<T>;
      readonly previous?: Entry<T>;
    }
  | {
      readonly type: 'delete';
      readonly key: string;
      readonly revision: number;
      readonly previous?: Entry<T>;
    }
  | { readonly type: 'synced'; readonly revision: number }
  | { readonly type: 'resync'; readonly revision: number };

export interface MirrorOptions extends Call {
  readonly encoding?: Encoding;
  /**
   * Called for each value that does not match the encoding (COORDINATION_BAD_VALUE). The map does
   * not contain its key. Default: emits a process warning.
   */
  readonly onUnreadable?: (error: CoordinationError, key: string) => void;
}

export interface RegisterOptions extends Call {
  /** How long the key remains after this process has crashed. The server has a minimum. */
  readonly ttlMs: number;
  readonly encoding?: Encoding;
}

/** `timeoutMs` limits the creation of the lock's key, `waitMs` the wait for the lock. */
export interface LockOptions extends Call {
  /**
   * How long the lock remains after its owner has crashed. Default: 10,000. The server has a
   * minimum.
   */
  readonly ttlMs?: number;
  /** How long to wait until COORDINATION_LOCK_TIMEOUT. 0: one attempt. Default: no limit. */
  readonly waitMs?: number;
  /**
   * Called for each key without a lease that blocks the lock. No client owns such a key, and it
   * does not expire.
   */
  readonly onPlainKey?: (key: string) => void;
}

export interface LeadOptions extends Call {
  /** The value that observers see. Default: empty. */
  readonly value?: string;
  readonly ttlMs?: number;
}

export type Comparison =
  | { readonly key: Key; readonly value: unknown; readonly is?: '=' | '!=' | '<' | '>' }
  | { readonly key: Key; readonly revision: number; readonly is?: '=' | '!=' | '<' | '>' }
  | { readonly key: Key; readonly createRevision: number; readonly is?: '=' | '!=' | '<' | '>' }
  | { readonly key: Key; readonly version: number; readonly is?: '=' | '!=' | '<' | '>' }
  | { readonly key: Key; readonly exists: boolean };

export interface TxnResult {
  /** Whether all comparisons were true. */
  readonly succeeded: boolean;
  readonly revision: number;
  /** One result per operation of the executed branch. */
  readonly results: readonly {
    readonly entries: readonly Entry<unknown>[];
    readonly deleted: number;
  }[];
}

export interface ClusterStatus {
  readonly clusterId: string;
  readonly leader: string | null;
  readonly term: number;
  readonly revision: number;
  readonly members: readonly {
    readonly id: string;
    readonly name: string;
    readonly clientUrls: readonly string[];
    readonly isLearner: boolean;
  }[];
}
