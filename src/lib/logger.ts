import { performance } from 'node:perf_hooks';
import { catchRejection } from './errors.js';
import { rule } from './options.js';

/**
 * The methods of a pino logger that raftkv uses. Each message is a constant lower-case phrase, and
 * variable values belong in the fields.
 */
export interface Logger {
  /** Details for finding a fault. */
  debug(fields: object, message: string): void;
  /** Normal events, such as a new leader. */
  info(fields: object, message: string): void;
  /** A problem that does not stop the member. */
  warn(fields: object, message: string): void;
  /** A failure that needs attention. */
  error(fields: object, message: string): void;
  /** Logs a failure after which the member stops. This method must not end the process. */
  fatal(fields: object, message: string): void;
  /** Returns a logger that adds these fields to each line. */
  child(bindings: Record<string, unknown>): Logger;
}

/**
 * A logger that takes the message first, such as `console` or Nest's. It receives no debug lines,
 * because `console` has no log level setting and would print them all.
 */
export interface ConsoleLogger {
  /** Normal events, such as a new leader. */
  info?(message: string, fields: object): void;
  /** Receives the normal events if there is no `info`. */
  log?(message: string, fields: object): void;
  /** A problem that does not stop the member. */
  warn(message: string, fields: object): void;
  /** A failure that needs attention. */
  error(message: string, fields: object): void;
}

function hasMethods(value: unknown, names: readonly string[]): boolean {
  const methods = Object(value) as Record<string, unknown>;
  return names.every((name) => typeof methods[name] === 'function');
}

/**
 * Validates a `logger` option. Without this check, a call to a missing method would throw later and
 * crash the process.
 */
export const LOGGER = rule('an object with the methods warn and error, such as console', (value) =>
  hasMethods(value, ['warn', 'error']),
);

/**
 * Converts the value of a `logger` option to a Logger. A value that has all methods of Logger is
 * treated as a pino logger, and any other value as a ConsoleLogger.
 * @param fallback receives the lines at which `given` throws or rejects
 */
export function toLogger(given: Logger | ConsoleLogger, fallback: Logger): Logger {
  const isLikePino = hasMethods(given, Object.keys(silentLogger));
  const logger = isLikePino ? (given as Logger) : wrapConsole(given as ConsoleLogger, {});
  const at = (level: Exclude<keyof Logger, 'child'>) => (fields: object, message: string) => {
    const onFailure = () => fallback[level](fields, message);
    try {
      catchRejection(logger[level](fields, message), onFailure);
    } catch {
      onFailure();
    }
  };
  return {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    fatal: at('fatal'),
    child: (bindings) => toLogger(logger.child(bindings), fallback),
  };
}

function wrapConsole(output: ConsoleLogger, bindings: object): Logger {
  const at = (level: keyof ConsoleLogger) => (fields: object, message: string) =>
    output[level]?.(message, { ...bindings, ...fields });
  return {
    debug() {},
    info: at(output.info ? 'info' : 'log'),
    warn: at('warn'),
    error: at('error'),
    fatal: at('error'),
    child: (more) => wrapConsole(output, { ...bindings, ...more }),
  };
}

/**
 * A logger that discards everything. Tests use it, and other loggers use its methods for the levels
 * that they discard.
 */
export const silentLogger: Logger = {
  debug() {},
  info() {},
  warn() {},
  error() {},
  fatal() {},
  child: () => silentLogger,
};

/**
 * The warnings that any deploy, load spike or client can cause. An embedded node without a logger
 * does not report them.
 */
export const RoutineWarning = {
  authFailed: 'authentication failed',
  connectionClosed: 'closed a connection',
  connectionRejected: 'rejected connection',
  dialFailed: 'failed to connect to peer',
  limitExceeded: 'a request has exceeded a limit',
  logConflict: 'deleting log entries that conflict with the log of the leader',
  noLeader: 'no leader, serving only status and serializable reads',
  peerUnreachable: 'peer is unreachable',
  slowApply: 'apply request took too long',
  slowRequest: 'request took too long',
  snapshotAborted: 'gave up sending a snapshot',
  suspended: 'this process was suspended, or the machine is overloaded',
  tokenRejected: 'rejected a token',
  transferAbandoned: 'leadership was not transferred',
  transferFailed: 'failed to transfer the leadership',
} as const;

/**
 * By default, at most one line of each kind is logged in this interval. Without a limit, a rejected
 * peer that retries many times per second would flood the log.
 */
export const QUIET_MS = 10_000;
/**
 * At most this many kinds of log lines get a rate limit of their own. All further kinds share one
 * rate limit, because clients can cause an unlimited number of different kinds.
 */
const MAX_KINDS = 100;

type Fields = object | (() => object);

interface LoggedKind {
  readonly since: number;
  suppressed: number;
}

/**
 * Limits the rate of repeated warnings and errors. The first line of each kind is written at once.
 * After that, at most one line of that kind is written every `quietMs`, and it reports how many
 * lines were suppressed in between.
 */
export class LimitedLog {
  /** The kinds that have their own rate limit, with the least recently written one first. */
  readonly #kinds = new Map<string, LoggedKind>();
  #furtherKinds: LoggedKind | null = null;

  constructor(
    private readonly logger: Logger,
    private readonly now: () => number = () => performance.now(),
    private readonly quietMs = QUIET_MS,
  ) {}

  /**
   * Logs a warning. Each `kind` has its own rate limit.
   *
   * @param fields the fields of the log line. If they are expensive to compute, pass a function
   *   that returns them. The function is called only when a line is written
   */
  warn(kind: string, fields: Fields, message: string): void {
    this.#write('warn', kind, fields, message);
  }

  error(kind: string, fields: Fields, message: string): void {
    this.#write('error', kind, fields, message);
  }

  #write(level: 'warn' | 'error', kind: string, fields: Fields, message: string): void {
    const now = this.now();
    const isQuiet = (logged: LoggedKind | null | undefined): boolean =>
      !!logged && now - logged.since < this.quietMs;
    const [oldest] = this.#kinds;
    const isOther = !this.#kinds.has(kind) && this.#kinds.size >= MAX_KINDS && isQuiet(oldest?.[1]);
    const before = isOther ? this.#furtherKinds : this.#kinds.get(kind);
    if (before && isQuiet(before)) {
      before.suppressed++;
      return;
    }
    const logged = { since: now, suppressed: 0 };
    if (isOther) {
      this.#furtherKinds = logged;
    } else {
      this.#kinds.delete(kind);
      if (oldest && this.#kinds.size >= MAX_KINDS) this.#kinds.delete(oldest[0]);
      this.#kinds.set(kind, logged);
    }
    const written = typeof fields === 'function' ? (fields as () => object)() : fields;
    this.logger[level](
      before?.suppressed ? { ...written, suppressed: before.suppressed } : written,
      message,
    );
  }
}

/** The maximum number of characters of client-supplied text in a log line. */
const MAX_CHARACTERS = 256;

/** If a text is too long for the log, returns only its beginning, followed by its total length. */
export function shortText(text: string): string {
  return text.length <= MAX_CHARACTERS
    ? text
    : `${text.slice(0, MAX_CHARACTERS)}... (${text.length} characters)`;
}

/**
 * Reports a problem that cannot be thrown to any caller. Node.js prints it to stderr and emits a
 * 'warning' event.
 */
export function emitProcessWarning(text: string, code: string): void {
  process.emitWarning(text, { type: 'RaftkvWarning', code });
}
