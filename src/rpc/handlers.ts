import type { PeerCertificate } from 'node:tls';
import type { Admission } from '../admission/admission.js';
import { MEMBER, type Owner } from '../admission/callers.js';
import { EtcdError, Status } from './status.js';

/** How a call failed, as the client sees it: etcd's code and etcd's text. */
export interface CallStatus {
  readonly code: Status;
  readonly message: string;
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

/** The authenticated user of a command or a read. */
export interface Credentials {
  readonly user: string;
  /**
   * The revision of users and roles at the time when the user was authenticated. If users or roles
   * have changed since then, the command is rejected. If null, the revision that is current when
   * the request is proposed is used.
   */
  readonly revision: number | null;
  /**
   * Whether the token has become invalid since the user was authenticated. Used for tokens that
   * carry no revision.
   */
  readonly isRevoked?: () => boolean;
}

/** A call's share of the member's memory and time. */
export interface CallBudget {
  /**
   * The client connection (owner) that the call is charged to. Owners are served in turn. When
   * memory is short, the calls of the owner that holds the most are refused first.
   */
  readonly owner: Owner;
  /**
   * Whether the caller has cancelled the call or disconnected. If so, its callback need not be
   * called.
   */
  readonly isCancelled: boolean;
  /** False if the client already holds too much memory, and so may not create another watch. */
  readonly mayGrow: boolean;
  /**
   * Reports that the caller has valid credentials. Until this is called, the caller's connection
   * may use only a little memory.
   *
   * @param user empty if no credentials are required
   */
  onAuthenticated(user: string): void;
  /**
   * Charges memory that the handler keeps for the call, or releases it if `bytes` is negative.
   * Whatever is still charged is released when the call ends.
   */
  charge(bytes: number): void;
  /** Whether a response of this size may be returned now. */
  hasRoom(bytes: number): boolean;
  /** Calls `run` later, when there may be room again, unless the call has been cancelled. */
  whenRoom(run: () => void): void;
  /**
   * Wraps `callback` so that it does not outlive the call. The returned function passes its
   * argument to `callback`. If the call is cancelled first, `callback` is called at once with
   * undefined, and the reference to it is dropped. Only one wrapped callback can be pending at a
   * time.
   */
  untilCancelled<T>(callback: (value: T | undefined) => void): (value: T) => void;
}

/** The budget for requests that come from the member itself, not from a client. */
export const MEMBER_BUDGET: CallBudget = {
  owner: MEMBER,
  isCancelled: false,
  mayGrow: true,
  onAuthenticated() {},
  charge() {},
  hasRoom: () => true,
  whenRoom: (run) => run(),
  untilCancelled: (callback) => callback,
};

/** The progress of a call. The member records it so that it can explain why a call was slow. */
export interface RequestProgress {
  /** The log index of the call's write, or Infinity if the write has no index yet. */
  logIndex?: number | undefined;
  /**
   * When (clock, ms) the leader was confirmed for the call's read. It is 0 if no confirmation was
   * needed, and Infinity while the confirmation is pending.
   */
  confirmedAt?: number | undefined;
  /**
   * When the entries that the call's read had to wait for were applied, or Infinity if they are not
   * applied yet.
   */
  appliedAt?: number | undefined;
}

/**
 * The properties of a call. The gRPC server, the JSON gateway and LocalCall implement it.
 */
export interface CallContext extends RequestProgress {
  /** Returns the first value of a metadata key, or undefined. `key` must be in lower case. */
  metadata(key: string): string | undefined;
  /** Common name of the client's verified certificate; null without one. */
  readonly peerCommonName: string | null;
  /** For a call on the peer port: the verified certificate of the calling member. */
  readonly peerCertificate?: PeerCertificate | null;
  /**
   * Where the call comes from: `10.0.0.7:51234`, `@` over a unix socket, `local` for callers in
   * this process.
   */
  readonly peerAddress: string;
  /** Milliseconds until the deadline; Infinity without one. */
  readonly remainingMs: number;
  /** How long the call waited in its connection before the member read it. */
  readonly unreadMs?: number;
  /**
   * Whether many other calls on the same connection were waiting to be read along with this one.
   */
  readonly isFlooding?: boolean;
  /**
   * The authenticated user, or null if the caller is not authenticated. While authentication is
   * enabled, the authorize interceptor sets this field, and does so again for each message of a
   * stream. For in-process calls it is set from the start.
   */
  caller?: Credentials | null;
  readonly budget: CallBudget;
  /** Set while the call is traced. Called with the name of each step. */
  onStep?: (step: string) => void;
  /** For watch streams: if set, every request to create a watch is denied with this status. */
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
   * Sets the listener that is called once if the call ends before the reply: the client cancels it,
   * its deadline passes, or the server stops. Replaces an earlier listener; null removes it.
   */
  onCancel(listener: (() => void) | null): void;
}

/**
 * Ends the call with an encoded response or a status. Called once, or not at all after the call was
 * cancelled.
 */
export type UnaryReply = (failure: CallStatus | null, response?: Uint8Array) => void;

/**
 * Handles an encoded request. It takes a callback instead of returning a promise to keep the most
 * frequently called methods fast. For the handlers of other methods, see api/services/handler.ts.
 */
export type UnaryHandler = (request: Buffer, context: UnaryContext, reply: UnaryReply) => void;

/** The server side of a stream. */
export interface ServerStream {
  /**
   * Always sends or queues the message. Returns false if the client is slow, in which case the
   * caller should wait for `onDrain` if it can.
   */
  send(message: Uint8Array): boolean;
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

/** The handlers of a gRPC service, keyed by full method path, such as `/etcdserverpb.KV/Put`. */
export interface ServiceTable {
  readonly unary: ReadonlyMap<string, UnaryHandler>;
  readonly streams: ReadonlyMap<string, StreamHandler>;
  /**
   * Checks the credentials of a call whose request has not fully arrived yet, and calls
   * `onAuthenticated` if they are valid. Returns a function that cancels the check.
   */
  readonly authenticate?: (context: UnaryContext) => () => void;
  /** The admission control that may refuse calls of a method before their requests are read. */
  readonly earlyAdmission?: ReadonlyMap<string, Pick<Admission, 'refusesUnread'>>;
}
