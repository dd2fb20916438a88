import type { Deadlines } from '../lib/deadlines.js';
import { RaftkvError } from '../lib/errors.js';
import { onAbort } from '../lib/on-abort.js';
import { optionsCheck } from '../lib/options.js';
import { EtcdError, ProtocolText, Status } from '../rpc/status.js';
import { MalformedMessageError } from '../rpc/wire.js';
import { ChannelError } from './channel.js';
import { type ClientErrorReason, findReason } from './reasons.js';

/**
 * The kinds of failures of a call.
 *
 * | code                | what happened                                    | was a write done? |
 * |---------------------|--------------------------------------------------|-------------------|
 * | CLIENT_UNREACHABLE  | no endpoint could be connected to                | no                |
 * | CLIENT_UNAVAILABLE  | the member cannot serve, or the connection broke | see maybeApplied  |
 * | CLIENT_TIMEOUT      | no answer within the time allowed                | see maybeApplied  |
 * | CLIENT_REJECTED     | the server refused the request                   | see maybeApplied  |
 * | CLIENT_FAILED       | the server or the connection failed otherwise    | see maybeApplied  |
 * | CLIENT_COMPACTED    | the history that a watch needs was compacted     | no                |
 * | CLIENT_ABORTED      | the signal fired, or the client was closed       | see maybeApplied  |
 * | CLIENT_BAD_ENDPOINT | an endpoint is not host:port, or there is none   | no                |
 * | CLIENT_BAD_ARGUMENT | an option is unknown, or has an invalid value    | no                |
 *
 * A call with `isIdempotent` can make several attempts, and the code describes only one of them.
 * Check `maybeApplied` to learn whether any attempt may have applied the write.
 */
export type ClientErrorCode =
  | 'CLIENT_UNREACHABLE'
  | 'CLIENT_UNAVAILABLE'
  | 'CLIENT_TIMEOUT'
  | 'CLIENT_REJECTED'
  | 'CLIENT_FAILED'
  | 'CLIENT_COMPACTED'
  | 'CLIENT_ABORTED'
  | 'CLIENT_BAD_ENDPOINT'
  | 'CLIENT_BAD_ARGUMENT';

/**
 * The error of a failed call. Use `code` and `reason` to tell errors apart. The message is meant
 * for humans. If the server sent an error text, that text is the message.
 */
export class ClientError extends RaftkvError {
  /** The kind of the failure. */
  readonly code: ClientErrorCode;
  /** Why the member refused the request, such as `PERMISSION_DENIED`. Null for other failures. */
  readonly reason: ClientErrorReason | null;
  /**
   * The last endpoint that the call tried, written as in the client's options. If no endpoint could
   * be reached, this lists all of them.
   */
  readonly endpoint: string;
  /** The call can be repeated safely and may succeed later. */
  override readonly retryable: boolean;
  /**
   * Whether the write may have been applied despite the error. If this is true and `retryable` is
   * false, read the key before you repeat the write, to check whether it was applied.
   */
  readonly maybeApplied: boolean;
  /** The gRPC status code, if there was one. */
  readonly status: number | null;
  /** For CLIENT_COMPACTED: the first revision that can still be watched. Otherwise 0. */
  readonly compactRevision: number;

  /** @internal */
  constructor(
    code: ClientErrorCode,
    message: string,
    details: Partial<Omit<ClientError, keyof Error | 'code' | 'reason'>> & ErrorOptions = {},
  ) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.reason = code === 'CLIENT_BAD_ARGUMENT' ? null : findReason(message);
    this.endpoint = details.endpoint ?? '';
    this.retryable = details.retryable ?? false;
    this.maybeApplied = details.maybeApplied ?? false;
    this.status = details.status ?? null;
    this.compactRevision = details.compactRevision ?? 0;
  }
}

/** @throws ClientError CLIENT_BAD_ARGUMENT */
export const checkOptions = optionsCheck(
  (problem) => new ClientError('CLIENT_BAD_ARGUMENT', problem),
);

export function unreachable(endpoint: string, why: string): ClientError {
  return new ClientError('CLIENT_UNREACHABLE', why, { endpoint, retryable: true });
}

/**
 * Returns the error for a call that the caller aborted. `maybeApplied` is true if the call is a
 * write and had already been sent.
 */
export function aborted(endpoint: string, signal?: AbortSignal, maybeApplied = false): ClientError {
  const message = signal ? 'the call was aborted' : 'the client is closed';
  const details = {
    endpoint,
    maybeApplied,
    retryable: signal !== undefined && !maybeApplied,
    cause: signal?.reason as unknown,
  };
  return new ClientError('CLIENT_ABORTED', message, details);
}

/**
 * Waits for a promise that other callers share. The signal ends this caller's wait, but does not
 * cancel the shared work.
 */
export function unlessAborted<T>(shared: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return shared;
  return new Promise((resolve, reject) => {
    const removeListener = onAbort(signal, () => reject(aborted('', signal)));
    shared.then(resolve, reject).finally(removeListener);
  });
}

/** Like `unlessAborted`, but also rejects with `timeoutError()` when the deadline has passed. */
export function unlessLate<T>(
  shared: Promise<T>,
  signal: AbortSignal | undefined,
  timeouts: Deadlines,
  deadline: number,
  timeoutError: () => Error,
): Promise<T> {
  let timer = 0;
  const bounded = new Promise<T>((resolve, reject) => {
    timer = timeouts.add({ deadline, onDeadline: () => reject(timeoutError()) });
    shared.then(resolve, reject);
  });
  return unlessAborted(bounded, signal).finally(() => timeouts.delete(timer));
}

const NO_ANSWER = 'no answer in time';

/** Returns the error for a call that timed out before it had sent its own request. */
export function noAnswer(endpoint = ''): ClientError {
  return new ClientError('CLIENT_TIMEOUT', NO_ANSWER, { endpoint, retryable: true });
}

/**
 * The message for REFUSED_STREAM. Despite RFC 9113, 8.7, it does not prove that the call was not
 * processed: HAProxy also refuses a call that it has forwarded, if the member then dies.
 */
export const STREAM_REFUSED = 'Stream refused by server';
/** The message for REFUSED_STREAM after a GOAWAY, which is how a stopping server refuses calls. */
export const REFUSED_AFTER_GOAWAY = `${STREAM_REFUSED}, which is closing the connection`;

/**
 * Error messages that prove that a write was not executed. The client has to check the message,
 * because the same status codes are also used for writes whose outcome is unknown.
 */
const NOT_APPLIED = [
  EtcdError.noLeader,
  EtcdError.notForLearners,
  EtcdError.unhealthyCluster,
  ProtocolText.restoring,
  REFUSED_AFTER_GOAWAY,
  // grpc-js has not sent the call.
  'No connection established',
];

/**
 * etcd sends some errors with the status UNKNOWN, and its gRPC proxy does so with most. These
 * messages mean that the member cannot serve at the moment.
 */
const OUTAGES = [
  ...NOT_APPLIED,
  EtcdError.timeout,
  EtcdError.leaderChanged,
  EtcdError.stopped,
  // etcd sends this text if a lease renewal reaches a member that has just lost its leader.
  'not a primary lessor',
];

/** These messages, and all that have a `reason`, mean that the request was definitely rejected. */
const REJECTIONS = new Set<string>([
  'election: no leader',
  'election: not leader',
  '"leader" field must be provided',
]);

/** Whether a member has refused a call for one of these reasons. */
export function hasReason(thrown: unknown, ...reasons: readonly ClientErrorReason[]): boolean {
  return thrown instanceof ClientError && thrown.reason !== null && reasons.includes(thrown.reason);
}

/** Whether a call was refused because its token is missing or outdated. */
export function isTokenError(thrown: unknown): boolean {
  return hasReason(thrown, 'INVALID_AUTH_TOKEN', 'AUTH_OLD_REVISION', 'USER_EMPTY');
}

/** Returns the error for a call that timed out while it waited for the client's earlier calls. */
export function notSentInTime(endpoint: string): ClientError {
  const message =
    "the call was not sent in time, because this client's earlier calls have not ended: " +
    'make fewer calls at once, or raise timeoutMs';
  return new ClientError('CLIENT_TIMEOUT', message, { endpoint, retryable: true });
}

/**
 * Returns a rejection handler that ignores a ClientError with the given `reason`, and rethrows all
 * other errors.
 */
export function ignoreReason(reason: ClientErrorReason) {
  return (thrown: unknown): undefined => {
    if (!hasReason(thrown, reason)) throw thrown;
  };
}

/** A hint for error messages that tells the user how to find the client port. */
export const CLIENT_PORT_HINT =
  "endpoints must be a member's --listen-client-urls (port 2379 by default)";

/** Part of the message of a CLIENT_UNREACHABLE error, if the endpoint is silent. */
export const SILENT_HINT =
  'the member may still be starting, or it hangs, or its host cannot be reached';

/** Part of the message of a CLIENT_UNREACHABLE error, if the endpoint answers without HTTP/2. */
export const NOT_GRPC = 'this port does not serve gRPC';

/**
 * Matches the error message of a gRPC server that does not offer etcd's services, for example when
 * a client connects to the peer port of a member.
 */
const UNKNOWN_SERVICE =
  /^(?:unknown service |The server does not implement the method \/)(etcdserverpb\.\w+)/;

/**
 * Converts the error of a gRPC call or stream to a ClientError. Rethrows any other kind of error,
 * because such an error either indicates a bug or was thrown by the application.
 *
 * @param isWrite whether the request changes something and must not be applied twice
 */
export function toClientError(thrown: unknown, endpoint: string, isWrite = false): ClientError {
  if (thrown instanceof ClientError) return thrown;
  if (thrown instanceof MalformedMessageError) {
    thrown = new ChannelError(Status.INTERNAL, `cannot decode the response: ${thrown.message}`);
  }
  if (!(thrown instanceof ChannelError)) throw thrown;
  const { status, message: text } = thrown;
  const code = classify(status, text, isWrite);
  if (code === 'CLIENT_REJECTED') {
    const service = status === Status.UNIMPLEMENTED && UNKNOWN_SERVICE.exec(text)?.[1];
    const message = service
      ? `this port does not serve ${service}; is it a peer port? ${CLIENT_PORT_HINT}`
      : text;
    const retryable = text === EtcdError.tooManyRequests;
    const maybeApplied =
      isWrite && text === EtcdError.noSpace && thrown.detail !== ProtocolText.notApplied;
    return new ClientError(code, message, { endpoint, status, retryable, maybeApplied });
  }
  const maybeApplied = isWrite && !NOT_APPLIED.some((start) => text.startsWith(start));
  const retryable = !maybeApplied && code !== 'CLIENT_FAILED';
  const message = code === 'CLIENT_TIMEOUT' ? NO_ANSWER : text;
  return new ClientError(code, message, { endpoint, status, maybeApplied, retryable });
}

/**
 * The messages of grpc-js for a stream that was reset, or whose connection got a GOAWAY with an
 * error code. grpc-js invents a status for them, which can look like the server's refusal.
 */
const BROKEN_STREAM = /^(Received RST_STREAM|Bandwidth exhausted|Protocol not secure enough)/;
const REQUEST_TOO_LARGE = /^grpc: received message .*larger than max/;

/** A failure counts as a refusal only if it proves that no write was applied. */
function classify(status: number, text: string, isWrite: boolean): ClientErrorCode {
  if (BROKEN_STREAM.test(text)) return 'CLIENT_UNAVAILABLE';
  // A learner refused the request, but a voter can serve it.
  if (text === EtcdError.notForLearners) return 'CLIENT_UNAVAILABLE';
  switch (status) {
    case Status.UNAVAILABLE:
      return 'CLIENT_UNAVAILABLE';
    case Status.DEADLINE_EXCEEDED:
      return 'CLIENT_TIMEOUT';
    case Status.CANCELLED:
      return 'CLIENT_ABORTED';
    case Status.UNKNOWN:
      // etcd's Lock and Election services report an exceeded deadline with the status UNKNOWN.
      if (text === 'context deadline exceeded') return 'CLIENT_TIMEOUT';
      if (OUTAGES.some((start) => text.startsWith(start))) return 'CLIENT_UNAVAILABLE';
      return REJECTIONS.has(text) || findReason(text) ? 'CLIENT_REJECTED' : 'CLIENT_FAILED';
    case Status.RESOURCE_EXHAUSTED:
      // A server or a proxy also sends this status if the response to a write is too large.
      return !isWrite || findReason(text) || REQUEST_TOO_LARGE.test(text)
        ? 'CLIENT_REJECTED'
        : 'CLIENT_FAILED';
    case Status.INVALID_ARGUMENT:
    case Status.NOT_FOUND:
    case Status.ALREADY_EXISTS:
    case Status.PERMISSION_DENIED:
    case Status.FAILED_PRECONDITION:
    case Status.OUT_OF_RANGE:
    case Status.UNIMPLEMENTED:
    case Status.UNAUTHENTICATED:
      return 'CLIENT_REJECTED';
    default:
      return 'CLIENT_FAILED';
  }
}
