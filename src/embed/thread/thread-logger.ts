import { inspect } from 'node:util';
import type { Logger } from '../../lib/logger.js';
import { packError } from '../errors.js';
import type { LogLevel, LogLine } from '../protocol.js';

/** The maximum number of log lines that can be queued while the application's thread is blocked. */
export const MAX_WAITING_LINES = 1_000;

/** Sends log lines to the application's thread, and drops them while too many are queued. */
export class LogSender {
  readonly logger = this.#loggerWith({});
  #waiting = 0;
  #dropped = 0;

  constructor(private readonly send: (line: LogLine) => void) {}

  /** Called when the application has received a line. */
  onLogged(): void {
    this.#waiting--;
    if (this.#dropped === 0 || this.#waiting > MAX_WAITING_LINES / 2) return;
    const lines = this.#dropped;
    this.#dropped = 0;
    this.logger.warn({ lines }, 'dropped log lines while the application was blocked');
  }

  #loggerWith(bindings: object): Logger {
    const at = (level: LogLevel) => (fields: object, message: string) =>
      this.#write(level, { ...bindings, ...fields }, message);
    return {
      debug: at('debug'),
      info: at('info'),
      warn: at('warn'),
      error: at('error'),
      fatal: at('fatal'),
      child: (more) => this.#loggerWith({ ...bindings, ...more }),
    };
  }

  #write(level: LogLevel, all: object, message: string): void {
    if (this.#waiting >= MAX_WAITING_LINES) {
      this.#dropped++;
      return;
    }
    const line: LogLine = { level, fields: {}, errors: {}, message };
    for (const [key, value] of Object.entries(all)) {
      if (value instanceof Error) line.errors[key] = packError(value);
      else line.fields[key] = value;
    }
    this.#waiting++;
    try {
      this.send(line);
    } catch {
      // Sending fails if a field cannot be cloned, for example because it is a function. That must
      // not stop the member, so send the fields as text instead.
      this.send({ ...line, fields: { fields: inspect(line.fields) } });
    }
  }
}
