import { errorCode } from '../../storage/files.js';
import type { Applier } from '../apply/applier.js';
import type { MemberContext } from '../context.js';

/** How often a member runs its maintenance, in ms. */
export const MAINTENANCE_POLL_MS = 500;

/**
 * Repeats `step` until the member stops, and waits MAINTENANCE_POLL_MS before each run. Skips
 * `step` while the key space waits for a snapshot.
 */
export async function runMaintenance(
  { clock, consensus }: MemberContext,
  applier: Pick<Applier, 'isInstalling'>,
  step: () => Promise<void>,
): Promise<void> {
  while (!consensus.isStopped) {
    await clock.sleep(MAINTENANCE_POLL_MS);
    if (!consensus.isStopped && !applier.isInstalling) await unlessOutOfDescriptors(step());
  }
}

/** Resolves to false if a periodic step found no free file descriptor. Its next run tries again. */
export async function unlessOutOfDescriptors(step: Promise<void>): Promise<boolean> {
  try {
    await step;
    return true;
  } catch (thrown) {
    if (['EMFILE', 'ENFILE'].includes(errorCode(thrown) ?? '')) return false;
    throw thrown;
  }
}
