import type { Clock } from '../lib/clock.js';
import { fieldOf, messageOf } from '../lib/errors.js';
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
  return given ? toLogger(given, fallback) : fallback;
}

function emit({ err, ...fields }: { readonly err?: Error }, message: string): void {
  const lines = [`${message} ${JSON.stringify(fields)}`];
  if (err !== undefined) {
    // A stack lacks a message that was assigned later.
    const stack = messageOf(fieldOf(err, 'stack') ?? '');
    lines.push(stack.includes(messageOf(err)) ? stack : `${messageOf(err)}\n${stack}`);
  }
  emitProcessWarning(lines.join('\n'), 'RAFTKV_COORDINATOR');
}
