/*
 * This file defines limits that depend on each other but are used in different source folders. A
 * limit that concerns only one folder is defined where it is used. test/unit/config/limits.test.ts
 * compares the limits in this file with the deployments in config/.
 */

/**
 * How long a stopping member tries to have another member replace it as a voter. For an embedded
 * member, this includes the time for which it stays while other replicas finish their work.
 */
export const MAX_HAND_OVER_MS = 15_000;
/** How long a stopping member waits for the object store to discard an incomplete backup upload. */
export const DISCARD_UPLOAD_MS = 2_000;
/** How long a stopping member waits for the collector to receive the last traces. */
export const FLUSH_TRACES_MS = 1_000;
/**
 * If the daemon has not stopped within --shutdown-grace plus this margin, it gives up on a graceful
 * shutdown and exits.
 */
export const STOP_MARGIN_MS = MAX_HAND_OVER_MS + DISCARD_UPLOAD_MS + FLUSH_TRACES_MS;

/**
 * How long `startNode` waits for an answer if another process hosts the member and is unresponsive.
 */
export const MAX_UNREACHABLE_MS = 15_000;
/**
 * How long a stopping embedded member waits for nodes that are shutting down or do not answer. The
 * member keeps serving requests meanwhile.
 */
export const CLOSING_WAIT_MS = 5_000;
/**
 * How long a stopping embedded member waits for calls in flight to finish. This wait begins after
 * the wait described at CLOSING_WAIT_MS. New calls are held back until the next process takes over
 * the member.
 */
export const DRAIN_WAIT_MS = 1_000;
const THREAD_EXIT_MS = 1_000;
/**
 * If an embedded node has not closed within shutdownGraceMs plus this margin, its `close` method
 * gives up.
 */
export const CLOSE_MARGIN_MS = CLOSING_WAIT_MS + DRAIN_WAIT_MS + STOP_MARGIN_MS + THREAD_EXIT_MS;

/**
 * The timeout for one call to the application's replica discovery function.
 */
export const DISCOVERY_TIMEOUT_MS = 10_000;

/** Disk space to keep free for the log and for compactions. See member/space/disk-space.ts. */
export const MIN_FREE_BYTES = 128 * 1024 * 1024;
/**
 * A member tries to keep a reserve of free disk space. If less than this fraction of the reserve is
 * left, the member stops, provided that the cluster keeps a majority without the member. The space
 * that is left at that point is still enough for most LevelDB compactions.
 */
export const STOP_PART = 0.5;
/**
 * The least free space that a member needs to start. LevelDB needs space to merge tables when it
 * opens the databases. Also, a member that started with less space would stop again at once (see
 * STOP_PART).
 */
export const MIN_FREE_BYTES_TO_START = STOP_PART * MIN_FREE_BYTES;

/** The highest value that --max-request-bytes accepts. */
export const MOST_REQUEST_BYTES = 60 * 1024 * 1024;
/** The highest value that --max-txn-ops accepts. */
export const MOST_TXN_OPS = 100_000;
/**
 * The size limit for a message between members. It leaves room for a batch of entries that ends
 * with a request of the maximum size. The limit does not depend on --max-request-bytes, so that a
 * member can receive entries that other members have accepted under a higher setting.
 */
export const MAX_MESSAGE_BYTES = MOST_REQUEST_BYTES + 4 * 1024 * 1024;

/**
 * The maximum number of reads that may wait for a leader, counted across all callers. The same
 * limit applies separately to membership changes.
 */
export const MAX_WAITING_REQUESTS = 50_000;

/** bcrypt ignores any bytes beyond this length. */
export const MAX_PASSWORD_BYTES = 72;

/**
 * The size of the value cache. In a container with little memory, src/config/heap.ts scales down
 * both this limit and MAX_UNFLUSHED_BYTES.
 */
export const CACHE_BYTES = 64 * 1024 * 1024;
/**
 * When the unflushed changes reach this many bytes, the member waits for a flush before it applies
 * more entries. The limit keeps LevelDB batches small. Large batches are a problem because a
 * growing batch is copied each time its size doubles. The copy blocks the event loop and can take 1
 * ms per MiB.
 */
export const MAX_UNFLUSHED_BYTES = 16 * 1024 * 1024;

/**
 * How many calls share a request. More would save little, and the response could be very large. A
 * member schedules a transaction of this many gets like a get, and a larger one like a list.
 */
export const MAX_SHARED_CALLS = 32;
/** A larger batch saves little per byte, and its large calls would delay the small ones. */
export const MAX_BATCH_BYTES = 128 * 1024;
