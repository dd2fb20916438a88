import type { Clock } from '../lib/clock.js';
import {
  type ConsoleLogger,
  emitProcessWarning,
  LimitedLog,
  type Logger,
  silentLogger,
  toLogger,
} from '../lib/logger.js';

/**
 * Creates the coordinator's logger from the `logger` option. The `warn` and `error` methods of the
 * returned logger never throw. If the application passed no logger, or if the application's logger
 * throws, the message is emitted as a process warning.
 */
export function coordinatorLogger(clock: Clock, given?: Logger | ConsoleLogger): Logger {
  // Limit repeated warnings, because thousands of items of `assign` can fail at the same time.
  const limited = new LimitedLog({ ...silentLogger, warn: emit }, () => clock.now());
  const warn = (fields: object, message: string) => limited.warn(message, fields, message);
  const fallback: Logger = { ...silentLogger, warn, error: emit };
  const logger = given ? toLogger(given) : fallback;
  const guarded = (level: 'warn' | 'error') => (fields: object, message: string) => {
    try {
      logger[level](fields, message);
    } catch {
      fallback[level](fields, message);
    }
  };
  return { ...silentLogger, warn: guarded('warn'), error: guarded('error') };
}

function emit({ err, ...fields }: { readonly err?: Error }, message: string): void {
  const stack = err === undefined ? '' : `\n${err.stack ?? err.message}`;
  emitProcessWarning(`${message} ${JSON.stringify(fields)}${stack}`, 'RAFTKV_COORDINATOR');
}
