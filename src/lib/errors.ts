import { inspect } from 'node:util';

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

/** Reads a property of a value that the application has thrown, whose getters can throw too. */
export function fieldOf(thrown: unknown, name: keyof Error | 'code'): unknown {
  try {
    return Reflect.get(Object(thrown), name);
  } catch {
    return undefined;
  }
}

/** Describes any thrown value, even an error without a message. Never throws. */
export function messageOf(thrown: unknown): string {
  const part =
    fieldOf(thrown, 'message') || fieldOf(thrown, 'code') || fieldOf(thrown, 'name') || thrown;
  try {
    return typeof part === 'string' ? part : inspect(part, { depth: 0, breakLength: Infinity });
  } catch {
    return 'a value that cannot be read';
  }
}

/** Returns an Error whose name and message are strings, wrapping `thrown` if necessary. */
export function asError(thrown: unknown): Error {
  const isText = (name: keyof Error) => typeof fieldOf(thrown, name) === 'string';
  if (isText('name') && isText('message') && thrown instanceof Error) return thrown;
  const error = new Error(messageOf(thrown), typeof thrown === 'object' ? { cause: thrown } : {});
  const code = fieldOf(thrown, 'code');
  return code === undefined ? error : Object.assign(error, { code });
}

/**
 * Returns the result of a callback that must be synchronous. If it is a promise after all, its
 * rejection does not end the process.
 */
export function catchRejection<T>(result: T, onRejected?: () => void): T {
  if (result instanceof Promise) result.catch(() => onRejected?.());
  return result;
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
