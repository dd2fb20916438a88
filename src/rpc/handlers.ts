import type { PeerCertificate } from 'node:tls';
import type { Admission } from '../admission/admission.js';
import { MEMBER, type Owner } from '../admission/callers.js';
import type { Gathered } from '../lib/parts.js';
import { EtcdError, Status } from './status.js';

/** The status that a client receives for a failed call. Its code and message match etcd's. */
export interface CallStatus {
  readonly code: Status;
  readonly message: string;
  /** An explanation that `message` must not contain, because clients compare its whole text. */
  readonly detail?: string;
}

export const DEADLINE_PASSED: CallStatus = {
  code: Status.DEADLINE_EXCEEDED,
  message: 'context deadline exceeded',
};
/** The status when the caller cancels a call or closes its channel. */
export const CANCELLED: CallStatus = {
  code: Status.CANCELLED,
  message: 'the caller has cancelled the call',
};
/** etcd defines this error with the code RESOURCE_EXHAUSTED, but actually sends UNKNOWN. */
export const TOO_MANY_REQUESTS: CallStatus = {
  code: Status.UNKNOWN,
  message: EtcdError.tooManyRequests,
};

/** Identifies the authenticated user who issued a command or a read. */
export interface Credentials {
  readonly user: string;
  /**
   * The auth revision (the version number of all users and roles) at the time when the user was
   * authenticated. If users or roles have changed since then, the request is rejected. If this
   * field is null, the request gets the current auth revision at the moment when it is proposed.
   */
  readonly revision: number | null;
  /**
   * Whether the token has become invalid since the user was authenticated. Used for simple tokens,
   * which, unlike JWTs, carry no auth revision.
   */
  readonly isRevoked?: () => boolean;
}

/** A call's share of the member's memory and time. */
export interface CallBudget {
  /**
   * The client connection that the call is charged to. Connections are served in turn. When memory
   * is short, the member first refuses calls from the connection that holds the most memory.
   */
  readonly owner: Owner;
  /**
   * Whether the caller has cancelled the call or disconnected. If so, the handler does not need to
   * reply.
   */
  readonly isCancelled: boolean;
  /**
   * Whether the client may create another watch, or begin to wait for a lock or an election. It is
   * false if the client already holds too much memory.
   */
  readonly mayGrow: boolean;
  /** The size of the client's request, which stays in memory until the handler ends. */
  readonly requestBytes: number;
  /**
   * Reports that the caller has valid credentials. Until this is called, the caller's connection
   * may use only a little memory.
   *
   * @param user the name of the user, or an empty string if no credentials are required
   */
  onAuthenticated(user: string): void;
  /**
   * Charges the call for `bytes` of memory that its handler holds. A negative value releases memory
   * that was charged earlier. Whatever is still charged is released when the call ends.
   */
  charge(bytes: number): void;
  /** Whether a response of this size may be returned now. */
  hasRoom(bytes: number): boolean;
  /**
   * Calls `run` later, when there may be room for the response again. If the RPC is cancelled
   * first, `run` is not called.
   */
  whenRoom(run: () => void): void;
  /**
   * Calls `run` as soon as the member has room for another large response, or the RPC is cancelled.
   * It does not wait for this client's own unread responses, so the caller may keep others waiting.
   */
  whenReserve(run: () => void): void;
  /**
   * Wraps `callback` so that a cancelled RPC does not keep it in memory. The returned function
   * passes its argument to `callback`. If the RPC is cancelled first, `callback` is called at once
   * with undefined and then released. Only one wrapped callback can be pending at a time.
   */
  untilCancelled<T>(callback: (value: T | undefined) => void): (value: T) => void;
  /**
   * Called when a request of the call begins to wait for admission.
   *
   * @param remove is called when the call ends. It replaces any earlier function
   * @param mayPause whether the member may stop reading from the connection because of this request
   */
  onQueued(remove: () => void, mayPause: boolean): void;
}

/** The budget for requests that come from the member itself, not from a client. */
export const MEMBER_BUDGET: CallBudget = {
  owner: MEMBER,
  isCancelled: false,
  mayGrow: true,
  requestBytes: 0,
  onAuthenticated() {},
  charge() {},
  hasRoom: () => true,
  whenRoom: (run) => run(),
  whenReserve: (run) => run(),
  untilCancelled: (callback) => callback,
  onQueued() {},
};

/** The progress of a call. The member records it so that it can explain why a call was slow. */
export interface RequestProgress {
  /** The log index of the call's write, or Infinity if the write has no index yet. */
  logIndex?: number | undefined;
  /**
   * For a read, the clock time (in ms) at which the leader confirmed that it was still the leader.
   * It is 0 if no confirmation was needed, and Infinity while the confirmation is pending.
   */
  confirmedAt?: number | undefined;
  /**
   * For a read, the time at which this member finished applying the entries that the read was
   * waiting for. It is Infinity while the read is still waiting for them.
   */
  appliedAt?: number | undefined;
}

/**
 * The properties of a call. The gRPC server, the JSON gateway and LocalCall each implement this
 * interface.
 */
export interface CallContext extends RequestProgress {
  /** Returns the first value of a metadata key, or undefined. `key` must be in lower case. */
  metadata(key: string): string | undefined;
  /**
   * The common name in the client's verified certificate, or null if there is no such certificate.
   */
  readonly peerCommonName: string | null;
  /** For a call on the peer port: the verified certificate of the calling member. */
  readonly peerCertificate?: PeerCertificate | null;
  /**
   * The address of the caller, such as `10.0.0.7:51234`. It is `@` if the call came over a unix
   * socket, and `local` if the caller is in this process.
   */
  readonly peerAddress: string;
  /** The milliseconds left until the deadline, or Infinity if the call has no deadline. */
  readonly remainingMs: number;
  /** How long the request waited in the connection's buffers before the member read it. */
  readonly unreadMs?: number;
  /**
   * Whether many other calls on the same connection were waiting to be read along with this one.
   */
  readonly isFlooding?: boolean;
  /**
   * The authenticated user, or null if the caller is not authenticated. While authentication is
   * enabled, `Authorizer` sets this field for each unary request and for each message of a stream.
   * For in-process calls it is set from the start.
   */
  caller?: Credentials | null;
  /**
   * Checks the call again if users or roles have changed since it was authorized, and rejects if it
   * is no longer allowed. `Authorizer` sets this field, and explains when it must be called.
   */
  reauthorize?: (() => Promise<void>) | undefined;
  readonly budget: CallBudget;
  /** Present only while the call is being traced. It is called with the name of each step. */
  onStep?: (step: string) => void;
  /** For watch streams: if set, the error status with which all new watches are denied. */
  denial?: CallStatus | null;
  /** For watch streams: called for each watch that is denied. */
  onDenied?: (
    status: CallStatus,
    range: { readonly key: string; readonly rangeEnd: string },
  ) => void;
}

/** The context of a call with one request and one response. */
export interface UnaryContext extends CallContext {
  /**
   * Sets a listener that is called once if the call ends before the handler has replied. This
   * happens when the client cancels the call, the deadline passes, or the server stops. The
   * listener replaces any earlier one. Pass null to remove the listener.
   *
   * @param endsSoon whether a stopping server should wait for the call instead of ending it
   */
  onCancel(listener: (() => void) | null, endsSoon?: boolean): void;
}

/**
 * Ends the call with an encoded response or a failure status. The handler must call this function
 * exactly once, but may skip it if the call has been cancelled.
 */
export type UnaryReply = (failure: CallStatus | null, response?: Gathered) => void;

/**
 * Handles an encoded request. A handler takes a callback instead of returning a promise, because
 * this keeps the most frequently called methods fast. The other methods use promises, through the
 * adapter `unary` in api/services/handler.ts.
 */
export type UnaryHandler = (request: Buffer, context: UnaryContext, reply: UnaryReply) => void;

/** The server side of a stream. */
export interface ServerStream {
  /**
   * Always sends or queues the message. Returns false if the client is slow, in which case the
   * handler should wait for `onDrain` if it can.
   */
  send(message: Gathered): boolean;
  /**
   * Whether there is room for a message of this size now. If not, the `onDrain` listener is called
   * when there is room again.
   */
  hasRoom(bytes: number): boolean;
  /**
   * Sets the listener that is called when there is room again after `send` or `hasRoom` returned
   * false.
   */
  onDrain(listener: () => void): void;
  end(status: CallStatus | null): void;
}

/** Receives the messages of the client. */
export interface StreamListener {
  onMessage(message: Buffer): void;
  /** The client has half-closed. */
  onEnd(): void;
  /**
   * The client has cancelled the call, or its deadline has passed. Nothing may be sent any more.
   */
  onCancel(): void;
}

export type StreamHandler = (stream: ServerStream, context: CallContext) => StreamListener;

/** The handlers of gRPC services, keyed by full method path, such as `/etcdserverpb.KV/Put`. */
export interface ServiceTable {
  readonly unary: ReadonlyMap<string, UnaryHandler>;
  readonly streams: ReadonlyMap<string, StreamHandler>;
  /**
   * Checks the credentials of a call whose request has not fully arrived yet, and calls
   * `onAuthenticated` if they are valid. Returns a function that cancels the check.
   */
  readonly authenticate?: (context: UnaryContext) => () => void;
  /**
   * Maps the path of a method to its admission control, which may refuse a call before the request
   * has been read.
   */
  readonly earlyAdmission?: ReadonlyMap<string, Pick<Admission, 'refusesUnread'>>;
}

/**
 * Combines the handlers of several services into one table. The result has no `authenticate` and no
 * `earlyAdmission`.
 */
export function mergeTables(...tables: readonly ServiceTable[]): ServiceTable {
  return {
    unary: new Map(tables.flatMap(({ unary }) => [...unary])),
    streams: new Map(tables.flatMap(({ streams }) => [...streams])),
  };
}
