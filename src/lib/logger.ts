import { performance } from 'node:perf_hooks';
import { rule } from './options.js';

/**
 * The methods of a pino logger that raftkv uses. Messages are fixed lower-case phrases; values
 * belong into the fields.
 */
export interface Logger {
  /** Details for finding a fault. */
  debug(fields: object, message: string): void;
  /** Normal events, such as a new leader. */
  info(fields: object, message: string): void;
  /** A problem with which the member continues. */
  warn(fields: object, message: string): void;
  /** A failure that needs attention. */
  error(fields: object, message: string): void;
  /** A failure after which the member stops. Must not end the process. */
  fatal(fields: object, message: string): void;
  /** Returns a logger that adds these fields to each line. */
  child(bindings: Record<string, unknown>): Logger;
}

/**
 * A logger that takes the message first, such as `console`. It receives no debug lines, because
 * `console` has no level that could hide them.
 */
export interface ConsoleLogger {
  /** Normal events, such as a new leader. */
  info(message: string, fields: object): void;
  /** A problem with which the member continues. */
  warn(message: string, fields: object): void;
  /** A failure that needs attention. */
  error(message: string, fields: object): void;
}

function hasMethods(value: unknown, names: readonly string[]): boolean {
  const methods = Object(value) as Record<string, unknown>;
  return names.every((name) => typeof methods[name] === 'function');
}

/** The rule for an option `logger`. A missing method would throw later, and end the process. */
export const LOGGER = rule('console, a pino logger, or an object like one of them', (value) =>
  hasMethods(value, ['info', 'warn', 'error']),
);

/** Converts the value of an option `logger`. It is like pino if it has all methods of Logger. */
export function toLogger(given: Logger | ConsoleLogger): Logger {
  const isLikePino = hasMethods(given, Object.keys(silentLogger));
  return isLikePino ? (given as Logger) : wrapConsole(given as ConsoleLogger, {});
}

function wrapConsole(output: ConsoleLogger, bindings: object): Logger {
  const at = (level: keyof ConsoleLogger) => (fields: object, message: string) =>
    output[level](message, { ...bindings, ...fields });
  return {
    debug() {},
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    fatal: at('error'),
    child: (more) => wrapConsole(output, { ...bindings, ...more }),
  };
}

/** Discards everything. For embedded members without a logger, and for tests. */
export const silentLogger: Logger = {
  debug() {},
  info() {},
  warn() {},
  error() {},
  fatal() {},
  child: () => silentLogger,
};

/**
 * Default: at most one line per kind in this time. A rejected peer may retry many times a second.
 */
export const QUIET_MS = 10_000;
/**
 * Maximum number of remembered kinds. Clients can cause any number of kinds; further ones share one
 * limit.
 */
const MAX_KINDS = 100;

interface LoggedKind {
  readonly since: number;
  suppressed: number;
}

/**
 * Limits repeated warnings and errors: writes the first line of a kind at once, then one every
 * `quietMs` with the number of suppressed lines.
 */
export class LimitedLog {
  /** Least recently written first. */
  readonly #kinds = new Map<string, LoggedKind>();
  #furtherKinds: LoggedKind | null = null;

  constructor(
    private readonly logger: Logger,
    private readonly now: () => number = () => performance.now(),
    private readonly quietMs = QUIET_MS,
  ) {}

  /**
   * Each `kind` has its own limit.
   *
   * @param fields a function if they cost much: it is called only when a line is written
   */
  warn(kind: string, fields: object | (() => object), message: string): void {
    this.#write('warn', kind, fields, message);
  }

  error(kind: string, fields: object | (() => object), message: string): void {
    this.#write('error', kind, fields, message);
  }

  #write(
    level: 'warn' | 'error',
    kind: string,
    fields: object | (() => object),
    message: string,
  ): void {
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

/** Longest part of a client's text in a log line, in characters. */
const MAX_CHARACTERS = 256;

/** Shortens a text for the log: its start and its length. */
export function shortText(text: string): string {
  return text.length <= MAX_CHARACTERS
    ? text
    : `${text.slice(0, MAX_CHARACTERS)}... (${text.length} characters)`;
}

/** Reports a problem that no caller waits for: Node prints it to stderr and emits 'warning'. */
export function emitProcessWarning(text: string, code: string): void {
  process.emitWarning(text, { type: 'RaftkvWarning', code });
}
