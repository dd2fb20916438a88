import type { Clock } from '../lib/clock.js';
import { emitProcessWarning, LimitedLog, silentLogger } from '../lib/logger.js';
import { rule } from '../lib/options.js';

/** Where a coordinator reports problems that no caller waits for. pino and `console` fit. */
export interface CoordinatorLogger {
  /** A failed attempt, a lost lease, or work that is late. `fields.err` is the error, if any. */
  warn(fields: object, message: string): void;
  /** A job has given up or skipped ticks. */
  error(fields: object, message: string): void;
}

export const COORDINATOR_LOGGER = rule('an object with warn and error', (value) => {
  const { warn, error } = Object(value) as Partial<CoordinatorLogger>;
  return typeof warn === 'function' && typeof error === 'function';
});

/** The default logger. Limits repeated warnings, because thousands of items can fail together. */
export function processWarnings(clock: Clock): CoordinatorLogger {
  const limited = new LimitedLog({ ...silentLogger, warn: emit }, () => clock.now());
  return { warn: (fields, message) => limited.warn(message, fields, message), error: emit };
}

function emit({ err, ...fields }: { readonly err?: Error }, message: string): void {
  const stack = err === undefined ? '' : `\n${err.stack ?? err.message}`;
  emitProcessWarning(`${message} ${JSON.stringify(fields)}${stack}`, 'RAFTKV_COORDINATOR');
}
