import type { Logger } from '../../../src/lib/logger.js';

export interface LogLine {
  readonly level: string;
  readonly fields: Record<string, unknown>;
  readonly message: string;
}

/** A logger that calls `onLine` with each line. */
export function loggerTo(onLine: (line: LogLine) => void): Logger {
  const at = (level: string) => (fields: object, message: string) => {
    onLine({ level, fields: fields as Record<string, unknown>, message });
  };
  const logger: Logger = {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    fatal: at('fatal'),
    child: () => logger,
  };
  return logger;
}

/** A logger that appends each line to `lines`. */
export function recordingLogger(lines: LogLine[]): Logger {
  return loggerTo((line) => void lines.push(line));
}
