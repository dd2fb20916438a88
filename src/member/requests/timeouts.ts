import type { MemberContext } from '../context.js';

/** How often the member checks for requests that have timed out, in ms. */
const TIMEOUT_POLL_MS = 100;

/**
 * Periodically fails the writes and reads whose deadline has passed, until the member stops. This
 * loop never waits for the disk, because the disk may hang. The timeouts of lease renewals and
 * lease queries are handled in `Leases.run` instead.
 */
export async function runRequestTimeouts(
  { clock, consensus }: MemberContext,
  expiring: readonly { expire(now: number, term: number): void }[],
): Promise<void> {
  while (!consensus.isStopped) {
    await clock.sleep(TIMEOUT_POLL_MS);
    const now = clock.now();
    for (const part of expiring) part.expire(now, consensus.term);
  }
}
