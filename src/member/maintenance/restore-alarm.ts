import { AlarmAction, AlarmType } from '../../kv/alarms.js';
import { TRUSTED } from '../../kv/auth/permissions.js';
import type { Clock } from '../../lib/clock.js';
import type { Logger } from '../../lib/logger.js';
import type { Maintenance } from './maintenance.js';

/** How long the alarm RESTORED stays active if no operator disarms it. */
const RESTORE_ALARM_MS = 86_400_000;
const POLL_MS = 60_000;

interface Ports {
  readonly clock: Clock;
  /** In milliseconds since 1970. */
  readonly wallClock: () => number;
  readonly logger: Logger;
}

/** Disarms the alarm RESTORED when it has lasted a day. Never rejects. */
export async function expireRestoreAlarm(
  maintenance: Maintenance,
  { clock, wallClock, logger }: Ports,
  signal: AbortSignal,
): Promise<void> {
  const request = { action: AlarmAction.deactivate, memberId: 0n, type: AlarmType.restored };
  while (maintenance.automaticRestore && !signal.aborted) {
    if (wallClock() >= maintenance.automaticRestore.timeMs + RESTORE_ALARM_MS) {
      await maintenance.setAlarm(request, { caller: TRUSTED }).catch((err: unknown) => {
        logger.debug({ err }, 'failed to disarm the RESTORED alarm, trying again');
      });
    }
    await clock.sleep(POLL_MS, signal);
  }
}
