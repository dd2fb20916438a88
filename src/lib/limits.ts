/*
 * Limits that depend on each other across folders. A limit that concerns only one folder is defined
 * where it is used. test/config/limits.test.ts compares these limits with the deployments in
 * config/.
 */

/** How long a stopping member tries to hand over its vote. */
export const MAX_HAND_OVER_MS = 15_000;
/** How long a stopping member waits for the bucket to discard an incomplete backup. */
export const DISCARD_UPLOAD_MS = 2_000;
/** How long a stopping member waits for the collector to receive the last traces. */
export const FLUSH_TRACES_MS = 1_000;
/** How long after --shutdown-grace the daemon gives up on a graceful shutdown and exits. */
export const STOP_MARGIN_MS = MAX_HAND_OVER_MS + DISCARD_UPLOAD_MS + FLUSH_TRACES_MS;

/** How long `startNode` waits for a process that hosts the member but does not answer. */
export const MAX_UNREACHABLE_MS = 15_000;
/** How long an embedded member that is about to stop keeps serving nodes that are also closing. */
export const CLOSING_WAIT_MS = 5_000;
/**
 * How long a stopping embedded member waits for calls in flight, after CLOSING_WAIT_MS. Meanwhile,
 * new calls wait for the next process that hosts the member.
 */
export const DRAIN_WAIT_MS = 1_000;
const THREAD_EXIT_MS = 1_000;
/** How long after shutdownGraceMs the `close` method of an embedded node gives up. */
export const CLOSE_MARGIN_MS = CLOSING_WAIT_MS + DRAIN_WAIT_MS + STOP_MARGIN_MS + THREAD_EXIT_MS;

/** The timeout for the function with which an application discovers the replicas. */
export const DISCOVERY_TIMEOUT_MS = 10_000;

/** Disk space to keep free for the log and for compactions. See member/space/disk-space.ts. */
export const MIN_FREE_BYTES = 128 * 1024 * 1024;
/**
 * A member stops when its free disk space falls below this fraction of the space that it tries to
 * keep free, unless the cluster needs the member for a majority. The remaining space is still
 * enough for most LevelDB compactions.
 */
export const STOP_PART = 0.5;
/**
 * The free space that a member needs to start. LevelDB needs space to merge tables when it opens
 * the databases, and with less free space the member would stop again immediately.
 */
export const MIN_FREE_BYTES_TO_START = STOP_PART * MIN_FREE_BYTES;

/** The highest value of --max-request-bytes. */
export const MOST_REQUEST_BYTES = 60 * 1024 * 1024;
/**
 * The size limit for a message between members. It leaves room for a batch of entries that ends
 * with a request of the maximum size. The limit does not depend on --max-request-bytes, so that a
 * member can receive entries that other members have accepted under a higher setting.
 */
export const MAX_MESSAGE_BYTES = MOST_REQUEST_BYTES + 4 * 1024 * 1024;

/**
 * The maximum number of reads and membership changes that may wait for a leader, regardless of who
 * sent them.
 */
export const MAX_WAITING_REQUESTS = 50_000;

/** bcrypt ignores any bytes beyond this length. */
export const MAX_PASSWORD_BYTES = 72;

/**
 * The size of the value cache. In a small container, src/config/heap.ts scales down this limit and
 * the next one.
 */
export const CACHE_BYTES = 64 * 1024 * 1024;
/**
 * If a member has more than this many bytes of unflushed changes, it waits for the flush. The limit
 * keeps LevelDB batches small: whenever a batch doubles in size, it is copied in one turn of the
 * event loop, which can take 1 ms per MiB.
 */
export const MAX_UNFLUSHED_BYTES = 16 * 1024 * 1024;
