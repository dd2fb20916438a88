import { ConfigError } from '../config/errors.js';
import { asError, RaftkvError } from '../lib/errors.js';

/**
 * The codes of {@link NodeError}.
 *
 * | code               | what happened                                                         |
 * |--------------------|-----------------------------------------------------------------------|
 * | NODE_NOT_READY     | there is no leader, or the member did not catch up or answer in time  |
 * | NODE_CLOSED        | the node was closed, or its start was canceled                        |
 * | NODE_FAILED        | the member has stopped after an error, such as a failed disk          |
 * | NODE_CLOSE_TIMEOUT | the member did not stop in time; its data directory stays locked      |
 */
export type NodeErrorCode = 'NODE_NOT_READY' | 'NODE_CLOSED' | 'NODE_FAILED' | 'NODE_CLOSE_TIMEOUT';

/** An error of an embedded member. Calls to the member can also fail with a ClientError. */
export class NodeError extends RaftkvError {
  /** Whether the same call may succeed if it is repeated later. */
  override readonly retryable: boolean;
  /** Always false, because a NodeError never comes from a write that may have been applied. */
  readonly maybeApplied = false;

  /** @internal */
  constructor(
    /** The kind of the error. Unlike the message, it is stable across releases. */
    readonly code: NodeErrorCode,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
    this.retryable = code === 'NODE_NOT_READY';
  }
}

/**
 * An error converted to plain data. This is needed because an Error object loses its class and its
 * code when it is sent to another thread.
 */
export interface PackedError {
  readonly name: string;
  readonly message: string;
  readonly stack: string | undefined;
  readonly isRaftkvError: boolean;
  /** The error's own properties that have primitive values, such as `code` and `path`. */
  readonly properties: Record<string, unknown>;
  readonly cause: PackedError | undefined;
}

/** The maximum number of nested causes that `packError` keeps. It drops deeper causes. */
const MAX_CAUSES = 5;

export function packError(thrown: unknown, causes = MAX_CAUSES): PackedError {
  const error = asError(thrown);
  const { name, message, stack, cause } = error;
  const simple = Object.entries(error).filter(([, value]) =>
    ['string', 'number', 'boolean'].includes(typeof value),
  );
  return {
    name,
    message,
    stack: typeof stack === 'string' ? stack : undefined,
    isRaftkvError: error instanceof RaftkvError,
    properties: Object.fromEntries(simple),
    cause: cause === undefined || causes === 0 ? undefined : packError(cause, causes - 1),
  };
}

/** Rebuilds an error. The result has the original error's class if raftkv exports that class. */
export function unpackError(packed: PackedError): Error {
  const { name, message, stack, isRaftkvError, properties, cause } = packed;
  const error = new Error(message, cause && { cause: unpackError(cause) });
  const exported = { ConfigError, NodeError }[name];
  if (isRaftkvError) Object.setPrototypeOf(error, (exported ?? RaftkvError).prototype);
  Object.defineProperty(error, 'name', { value: name, writable: true, configurable: true });
  return Object.assign(error, properties, { stack });
}
