/*
 * A new timeline does not know all revisions that the earlier ones have used, and the same backup
 * may be restored twice. Fencing tokens must rise all the same. So the revision jumps to a number
 * that grows with the time, faster than a cluster can write (docs/decisions/0036).
 */
import type { Logger } from '../lib/logger.js';

/** The assumed limit of a cluster, on average since its revision was last raised. */
const MAX_WRITES_PER_SECOND = 100_000;
/** The start of 2025. */
const EPOCH_MS = 1_735_689_600_000;
/** Lua's JSON writes 14 digits. The clock reaches this in the year 2056. */
const LONG_REVISION = 10 ** 14;
/** What is added to a revision that is ahead of the clock. */
const FALLBACK_RAISE = 1_000_000_000;

/**
 * The revision at which a new timeline continues. The caller marks all earlier ones as compacted,
 * so that a client which continues a watch gets an error, and reads its keys again.
 *
 * @param known the highest known revision of the earlier timeline. 0: none
 * @param nowMs milliseconds since 1970
 */
export function raisedRevision(known: number, nowMs: number, logger: Logger): number {
  // Release 0.2.0 raised revisions to the time in microseconds. Such a cluster stays on that scale.
  const scaled =
    known < LONG_REVISION ? (nowMs - EPOCH_MS) * (MAX_WRITES_PER_SECOND / 1000) : nowMs * 1000;
  const revision = Math.floor(scaled);
  if (revision > known) return revision;
  logger.warn(
    { revision: known, nowMs },
    'the clock is behind the revision, so fencing tokens may repeat',
  );
  return known + FALLBACK_RAISE;
}
