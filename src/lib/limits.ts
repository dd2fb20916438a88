/*
 * Limits of different folders that depend on each other. A limit of one folder stays in its file.
 * test/config/limits.test.ts compares these with the deployments in config/.
 */

/** How long a member that stops tries to hand its vote over. */
export const MAX_HAND_OVER_MS = 15_000;
/** How long a bucket then has to discard an incomplete backup. */
export const DISCARD_UPLOAD_MS = 2_000;
/** How long the collector then has for the last traces. */
export const FLUSH_TRACES_MS = 1_000;
/** Time after --shutdown-grace before the daemon exits without a clean stop. */
export const STOP_MARGIN_MS = MAX_HAND_OVER_MS + DISCARD_UPLOAD_MS + FLUSH_TRACES_MS;

/** How long `startNode` waits for a process that has the member, and does not answer. */
export const MAX_UNREACHABLE_MS = 15_000;
/** How long an embedded member that is about to stop serves nodes that are closing too. */
export const CLOSING_WAIT_MS = 5_000;
/** How long it then waits for calls in progress. Meanwhile new calls wait for the next process. */
export const DRAIN_WAIT_MS = 1_000;
const THREAD_EXIT_MS = 1_000;
/** Time after shutdownGraceMs before `close` of an embedded node gives up. */
export const CLOSE_MARGIN_MS = CLOSING_WAIT_MS + DRAIN_WAIT_MS + STOP_MARGIN_MS + THREAD_EXIT_MS;

/** For the function with which an application discovers the replicas. */
export const DISCOVERY_TIMEOUT_MS = 10_000;

/** Disk space to keep free for the log and for compactions. See member/space/disk-space.ts. */
export const MIN_FREE_BYTES = 128 * 1024 * 1024;
/**
 * With less than this part of that space a member stops, unless the cluster needs it. Most
 * compactions of LevelDB need less.
 */
export const STOP_PART = 0.5;
/** Opening the databases merges tables, and the member must not stop again at once. */
export const MIN_FREE_BYTES_TO_START = STOP_PART * MIN_FREE_BYTES;

/** The highest value of --max-request-bytes. */
export const MOST_REQUEST_BYTES = 60 * 1024 * 1024;
/**
 * The largest message between members: a batch of entries may end with a request of the largest
 * size. It does not depend on --max-request-bytes, so that a member accepts what others have
 * accepted under another setting.
 */
export const MAX_MESSAGE_BYTES = MOST_REQUEST_BYTES + 4 * 1024 * 1024;

/** Limits the reads and the membership changes that wait for a leader, whoever has sent them. */
export const MAX_WAITING_REQUESTS = 50_000;

/** bcrypt ignores what is longer. */
export const MAX_PASSWORD_BYTES = 72;

/** The cache for values. src/config/heap.ts scales this and the next limit in a small container. */
export const CACHE_BYTES = 64 * 1024 * 1024;
/**
 * Above this many bytes of applied changes, a member waits for their flush. Whenever a batch of
 * LevelDB doubles, it is copied in one turn of the event loop, which can take 1 ms for each MiB.
 */
export const MAX_UNFLUSHED_BYTES = 16 * 1024 * 1024;
