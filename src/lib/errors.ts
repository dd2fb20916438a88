/**
 * The base class of all raftkv errors. Programs should check `code`, which is stable. `message` is
 * meant for people to read, and may change.
 */
export abstract class RaftkvError extends Error {
  /** What has happened. docs/reference/errors.md lists all codes. */
  abstract readonly code: string;
  /** Whether the call can be repeated safely and may succeed later. */
  declare readonly retryable: boolean;

  static {
    // The default is not enumerable, so that it does not appear in each logged error.
    Object.defineProperty(this.prototype, 'retryable', { value: false, writable: true });
  }

  /** @internal */
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
  }

  /** The name of the class. */
  override get name(): string {
    return this.constructor.name;
  }
}

/** Converts a thrown value to an Error. */
export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

/**
 * Extends the stack trace of an error with the async functions that are waiting for the current
 * call. This is useful if the error was created elsewhere, such as in the code that handles a
 * connection.
 */
export function withCaller(thrown: unknown): unknown {
  if (!(thrown instanceof RaftkvError)) return thrown;
  const here = { stack: '' };
  Error.captureStackTrace(here, withCaller);
  const { stack = '' } = thrown;
  const callers = here.stack
    .split('\n')
    .filter((line) => line.startsWith('    at async ') && !stack.includes(line));
  if (callers.length > 0) thrown.stack = [stack, ...callers].join('\n');
  return thrown;
}
