import type { MemberRecord } from '../kv/members.js';
import { defaultRaftOptions, type RaftOptions } from '../raft/options.js';

/**
 * How much history automatic compaction keeps: either the changes of the last `retentionMs`
 * milliseconds, or the last `retainedRevisions` revisions.
 */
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
  /** See `Mvcc.maxReplyBytes`. */
  readonly maxReplyBytes?: number;
  /** See MIN_FREED_BYTES. */
  readonly minFreedLogBytes?: number;
  /** See MANIFEST_GROWTH_BYTES. */
  readonly manifestGrowthBytes?: number;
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
   * The number of voters in a new cluster. In an existing cluster, a new value takes effect only
   * once all members are configured with that value.
   */
  readonly voters: number;
  /**
   * Whether the member leaves the cluster when it stops. This is set if the data directory does not
   * outlive the process.
   */
  readonly leavesOnStop: boolean;
}

export interface MemberOptions {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The member publishes its name to the cluster after it has started. */
  readonly name: string;
  readonly clientURLs: readonly string[];
  /** The member's failure domain. Members in the same zone may fail together. Default: none. */
  readonly zone?: string;
  /**
   * The members of a new cluster. The list is empty if this member joins an existing cluster. It is
   * used only when the member starts for the first time.
   */
  readonly initialMembers: readonly MemberRecord[];
  /**
   * The member list of the existing cluster that this member joins, including this member. The list
   * is used until the leader has sent a snapshot or entries.
   */
  readonly joinedMembers?: readonly MemberRecord[];
  /**
   * The revision at which a new cluster begins. It must be below 2^52, and all of `initialMembers`
   * must use the same value. Earlier revisions count as compacted. The option is used only when the
   * member starts for the first time. Default: 1.
   */
  readonly firstRevision?: number | undefined;
  readonly raft: RaftOptions;
  /** Maximum size of a write request. */
  readonly maxRequestBytes: number;
  /** A simple auth token expires if it is unused for this long. Default: DEFAULT_TOKEN_TTL_MS. */
  readonly tokenTtlMs?: number;
  /**
   * The maximum number of leases that each user may hold. Users with the role `root` are exempt.
   * There is no limit if the option is 0 or absent.
   */
  readonly maxLeasesPerUser?: number;
  /**
   * Maximum size of the key space on disk. If it is exceeded, the cluster rejects puts. Default: no
   * limit.
   */
  readonly quotaBytes?: number | undefined;
  /**
   * The maximum amount of memory that keys and leases may use (KvStateMachine.memoryBytes). If they
   * use more, the cluster rejects puts. Default: no limit.
   */
  readonly maxMemoryBytes?: number;
  /** Rejects membership changes that could cost the cluster its majority. Default: true. */
  readonly strictReconfigCheck?: boolean;
  /** Maximum number of learners that are added manually. Default: DEFAULT_MAX_LEARNERS. */
  readonly maxLearners?: number;
  /** Lets the cluster manage its own membership. By default, all membership changes are manual. */
  readonly selfManagement?: SelfManagementOptions | undefined;
  /**
   * The disk space that is kept free for the log, for elections, and for requests that delete data
   * (disk-space.ts). Default: 0, which disables the check.
   */
  readonly reserveBytes?: number;
  /**
   * The member logs a warning if applying a command takes longer than this. Default:
   * DEFAULT_SLOW_APPLY_MS.
   */
  readonly slowApplyMs?: number;
  /** Automatic compaction. Default: none. */
  readonly autoCompaction?: AutoCompaction | undefined;
  /**
   * How often the leader compares the key spaces of all members, in ms. A comparison is disabled if
   * its interval is null or absent.
   */
  readonly comparison?: {
    /** The interval at which the current key spaces are compared. */
    readonly intervalMs: number | null;
    /** The interval for comparing the hashes that the members compute after a compaction. */
    readonly compactionIntervalMs: number | null;
  };
  readonly tuning?: Tuning;
}

/** The default limit on the size of a request is 1.5 MiB, as in etcd. */
export const defaultMemberOptions = { raft: defaultRaftOptions, maxRequestBytes: 1_572_864 };

/** This default and the following ones are the same as in etcd. */
export const DEFAULT_MAX_LEARNERS = 1;

export const DEFAULT_SLOW_APPLY_MS = 100;

export const DEFAULT_TOKEN_TTL_MS = 300_000;
/** The time that a request may take in addition to the time for an election, as in etcd. */
const BASE_REQUEST_TIMEOUT_MS = 5000;

/** The timeout of a request is 5 s plus two election timeouts, as in etcd. */
export function requestTimeoutMs(options: MemberOptions): number {
  return BASE_REQUEST_TIMEOUT_MS + 2 * options.raft.electionTimeoutMs;
}
