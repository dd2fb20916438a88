import type { MemberRecord } from '../kv/members.js';
import { defaultRaftOptions, type RaftOptions } from '../raft/options.js';

/** Which history to keep: the last `retentionMs`, or the last `retainedRevisions`. */
export type AutoCompaction =
  | { readonly mode: 'periodic'; readonly retentionMs: number }
  | { readonly mode: 'revision'; readonly retainedRevisions: number };

/**
 * Intervals and sizes that have no command-line flag. The simulator varies them, so that short runs
 * reach rare cases.
 */
export interface Tuning {
  /** See FLUSH_INTERVAL_MS. */
  readonly flushIntervalMs?: number;
  /** See MAX_UNFLUSHED_BYTES. */
  readonly maxUnflushedBytes?: number;
  /** See CACHE_BYTES. */
  readonly cacheBytes?: number;
  /** See MIN_FREED_BYTES. */
  readonly minFreedLogBytes?: number;
  /** See APPLY_STEP_KEYS. */
  readonly applyStepKeys?: number;
  /** See COMPACTION_STEP_KEYS. */
  readonly compactionStepKeys?: number;
  /** See TURN_CHANGES. */
  readonly watchTurnChanges?: number;
  /** See SCAN_INTERVAL_MS. */
  readonly checkpointScanMs?: number;
  /** Lets a member act as an older or newer build. See COMMAND_VERSION. */
  readonly commandVersion?: number;
}

/** Options of a member of a self-managed cluster. */
export interface SelfManagementOptions {
  /**
   * The number of voters of a new cluster. In an existing cluster, a new value takes effect only
   * once all members have it.
   */
  readonly voters: number;
  /** The data directory does not outlast the process, so the member leaves when it stops. */
  readonly leavesOnStop: boolean;
}

/** Options of one member. */
export interface MemberOptions {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** Published to the cluster after the start. */
  readonly name: string;
  readonly clientURLs: readonly string[];
  /** Members of one zone may fail together. Default: none. */
  readonly zone?: string;
  /**
   * The members of a new cluster. Empty if this member joins an existing one. Only the first start
   * uses them.
   */
  readonly initialMembers: readonly MemberRecord[];
  /**
   * For a member that joins: the members of the cluster, including itself. Used until the leader
   * has sent a snapshot or entries.
   */
  readonly joinedMembers?: readonly MemberRecord[];
  /**
   * The revision at which a new cluster begins, below 2^52. Earlier ones count as compacted. Only
   * the first start uses it, and all of `initialMembers` must use the same value. Default: 1.
   */
  readonly firstRevision?: number;
  readonly raft: RaftOptions;
  /** Maximum size of a write request. */
  readonly maxRequestBytes: number;
  /** Lifetime of an unused simple token. Default: DEFAULT_TOKEN_TTL_MS. */
  readonly tokenTtlMs?: number;
  /**
   * Maximum number of leases of a user without the role root. There is no limit if it is 0 or
   * absent.
   */
  readonly maxLeasesPerUser?: number;
  /**
   * Maximum size of the key space on disk. If it is exceeded, the cluster rejects puts. Default: no
   * limit.
   */
  readonly quotaBytes?: number;
  /**
   * Maximum memory of the keys and leases (KvStateMachine.memoryBytes). If it is exceeded, the
   * cluster rejects puts. Default: no limit.
   */
  readonly maxMemoryBytes?: number;
  /** Rejects membership changes that could cost the cluster its majority. Default: true. */
  readonly strictReconfigCheck?: boolean;
  /** Maximum number of learners that are added manually. Default: DEFAULT_MAX_LEARNERS. */
  readonly maxLearners?: number;
  /** By default, membership changes are only made manually. */
  readonly selfManagement?: SelfManagementOptions;
  /**
   * The disk space that is kept free for the log, for elections, and for requests that delete data
   * (disk-space.ts). Default: 0, which disables the check.
   */
  readonly reserveBytes?: number;
  /** Logs a warning if a command takes longer to apply. Default: DEFAULT_SLOW_APPLY_MS. */
  readonly slowApplyMs?: number;
  /** Automatic compaction. Default: none. */
  readonly autoCompaction?: AutoCompaction;
  /**
   * How often the leader compares the key spaces of all members, in ms. A comparison is disabled if
   * its interval is null or absent.
   */
  readonly comparison?: {
    /** Compares the current key spaces. */
    readonly intervalMs: number | null;
    /** Compares hashes that each member computes after a compaction. */
    readonly compactionIntervalMs: number | null;
  };
  readonly tuning?: Tuning;
}

/** The size limit is 1.5 MiB, as in etcd. */
export const defaultMemberOptions = { raft: defaultRaftOptions, maxRequestBytes: 1_572_864 };

/** This default and the following ones are the same as in etcd. */
export const DEFAULT_MAX_LEARNERS = 1;

export const DEFAULT_SLOW_APPLY_MS = 100;

export const DEFAULT_TOKEN_TTL_MS = 300_000;
/** The time that a request may take in addition to the time for an election, as in etcd. */
const BASE_REQUEST_TIMEOUT_MS = 5000;

/** Timeout of a request: 5 s and two election timeouts, as in etcd. */
export function requestTimeoutMs(options: MemberOptions): number {
  return BASE_REQUEST_TIMEOUT_MS + 2 * options.raft.electionTimeoutMs;
}
