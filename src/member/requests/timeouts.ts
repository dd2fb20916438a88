import type { Clock } from '../../lib/clock.js';
import type { RaftStatus } from '../../raft/status.js';

/** How often requests that have timed out are ended, in ms. */
const TIMEOUT_POLL_MS = 100;

export interface TimeoutParts {
  readonly clock: Pick<Clock, 'now' | 'sleep'>;
  readonly consensus: Pick<RaftStatus, 'term' | 'isStopped'>;
  /** The parts that keep something until a deadline. */
  readonly expiring: readonly { expire(now: number, term: number): void }[];
}

/**
 * Runs as long as the member: fails writes and reads whose deadline has passed. It never waits for
 * the disk, which may hang. Lease renewals and queries time out in `Leases.run`.
 */
export async function runRequestTimeouts({
  clock,
  consensus,
  expiring,
}: TimeoutParts): Promise<void> {
  while (!consensus.isStopped) {
    await clock.sleep(TIMEOUT_POLL_MS);
    const now = clock.now();
    for (const part of expiring) part.expire(now, consensus.term);
  }
}
