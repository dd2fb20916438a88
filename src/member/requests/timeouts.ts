import type { MemberContext } from '../context.js';

/** How often requests that have timed out are ended, in ms. */
const TIMEOUT_POLL_MS = 100;

/**
 * Runs until the member stops, and fails writes and reads whose deadline has passed. It never waits
 * for the disk, which may hang. Lease renewals and queries time out in `Leases.run`.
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
