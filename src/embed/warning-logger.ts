import {
  emitProcessWarning,
  LimitedLog,
  type Logger,
  RoutineWarning,
  silentLogger,
} from '../lib/logger.js';

/** The minimum time between two warnings with the same message. */
const QUIET_MS = 10 * 60_000;

const ROUTINE: ReadonlySet<string> = new Set(Object.values(RoutineWarning));

/**
 * Creates the logger that is used if the application provides none. It emits errors and important
 * warnings as process warnings.
 */
export function warningLogger(): Logger {
  const limited = new LimitedLog({ ...silentLogger, warn: emit }, undefined, QUIET_MS);
  const write = (fields: object, message: string): void => {
    if (ROUTINE.has(message)) return;
    // Include `detail` in the rate limit key, because all configuration warnings share one message.
    const { detail = '' } = fields as { detail?: string };
    limited.warn(message + detail, fields, message);
  };
  const logger = { ...silentLogger, warn: write, error: write, fatal: write, child: () => logger };
  return logger;
}

function emit(fields: object, message: string): void {
  const values = JSON.stringify(fields, (_key, value: unknown) => {
    if (value instanceof Error) return value.message;
    return typeof value === 'bigint' ? String(value) : value;
  });
  emitProcessWarning(values === '{}' ? message : `${message} ${values}`, 'RAFTKV_MEMBER');
}
