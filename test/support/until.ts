import { setImmediate, setTimeout as sleep } from 'node:timers/promises';

const MAX_POLL_MS = 25;
/** Long enough for any machine. A test that needs this long has failed. */
const TIMEOUT_MS = 60_000;

/**
 * Resolves when `condition` holds.
 *
 * @param what completes the sentence "gave up waiting until ..."
 */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
): Promise<void> {
  // Not performance.now(), which some tests replace.
  const deadline = process.uptime() * 1000 + TIMEOUT_MS;
  for (let tries = 0; !(await condition()); tries++) {
    if (process.uptime() * 1000 > deadline) throw new Error(`gave up waiting until ${what}`);
    // Most conditions hold after a few turns of the event loop.
    await (tries < 20 ? setImmediate() : sleep(Math.min(tries - 20, MAX_POLL_MS)));
  }
}
