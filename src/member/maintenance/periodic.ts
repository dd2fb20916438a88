import type { Clock } from '../../lib/clock.js';
import type { RaftStatus } from '../../raft/status.js';
import type { Applier } from '../apply/applier.js';

/** How often a member runs its maintenance, in ms. */
export const MAINTENANCE_POLL_MS = 500;

export interface PeriodicParts {
  readonly clock: Pick<Clock, 'sleep'>;
  readonly consensus: Pick<RaftStatus, 'isStopped'>;
  readonly applier: Pick<Applier, 'isInstalling'>;
}

/**
 * Repeats `step` until the member stops, with a pause of MAINTENANCE_POLL_MS before each. Leaves it
 * out while the key space waits for a snapshot.
 */
export async function runMaintenance(
  { clock, consensus, applier }: PeriodicParts,
  step: () => Promise<void>,
): Promise<void> {
  while (!consensus.isStopped) {
    await clock.sleep(MAINTENANCE_POLL_MS);
    if (!consensus.isStopped && !applier.isInstalling) await step();
  }
}
