import type { PeerCertificate } from 'node:tls';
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
/** etcd defines RESOURCE_EXHAUSTED for it, but this is what it sends. */
export const TOO_MANY_REQUESTS: CallStatus = {
  code: Status.UNKNOWN,
  message: EtcdError.tooManyRequests,
};

/** The authenticated user of a command or a read. */
export interface Credentials {
  readonly user: string;
  /**
   * The revision of users and roles when the user was authenticated. After a change of users and
   * roles the command is rejected. Null: the current revision when the request is proposed.
   */
  readonly revision: number | null;
  /** Whether the token has lost its validity since. For tokens that carry no revision. */
  readonly isRevoked?: () => boolean;
}

/** What a call may take of the memory and the time of a member. */
export interface CallBudget {
  /** Owners take turns, and the one that holds most is refused first. */
  readonly owner: Owner;
  /** The caller has gone away. Its callback need not be called. */
  readonly isCancelled: boolean;
  /** False: the client holds too much already, and gets no further watch. */
  readonly mayGrow: boolean;
  /**
   * Reports that the caller has valid credentials. Until then its connection gets little memory.
   *
   * @param user empty if it needs none
   */
  onAuthenticated(user: string): void;
  /**
   * Charges memory that the handler keeps for the call, or releases it if `bytes` is negative. The
   * end of the call releases the rest.
   */
  charge(bytes: number): void;
  /** Whether a response of this size may be returned now. */
  hasRoom(bytes: number): boolean;
  /** Calls `run` later, when there may be room again, unless the caller has gone away. */
  whenRoom(run: () => void): void;
  /**
   * Returns a callback that passes its argument on. If the call is cancelled first, `callback` gets
   * undefined at once, and does not stay in memory. For one wait at a time.
   */
  untilCancelled<T>(callback: (value: T | undefined) => void): (value: T) => void;
}

/** For the requests that a member makes itself. */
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

/** What the member notes in a call, to explain it if it turns out to be slow. */
export interface RequestProgress {
  /** The index of its write in the log. Infinity: the write has none yet. */
  logIndex?: number | undefined;
  /** When (clock, ms) the leader of its read was confirmed. 0: not needed. Infinity: not yet. */
  confirmedAt?: number | undefined;
  /** When the entries that its read had to wait for were applied. Infinity: not yet. */
  appliedAt?: number | undefined;
}

/**
 * The properties of a call. The gRPC server, the JSON gateway and LocalCall implement it.
 */
export interface CallContext extends RequestProgress {
  /** First value of a metadata key, lower case, or undefined. */
  metadata(key: string): string | undefined;
  /** Common name of the client's verified certificate; null without one. */
  readonly peerCommonName: string | null;
  /** The verified certificate of a member, on the port for members. */
  readonly peerCertificate?: PeerCertificate | null;
  /**
   * Where the call comes from: `10.0.0.7:51234`, `@` over a unix socket, `local` for callers in
   * this process.
   */
  readonly peerAddress: string;
  /** Milliseconds until the deadline; Infinity without one. */
  readonly remainingMs: number;
  /** How long the member has been behind with reading the connection. Not positive: it is not. */
  readonly backlogMs?: number;
  /**
   * The authenticated user; null: not authenticated. The authorize interceptor sets it while
   * authentication is enabled, for a stream with each message. Calls inside the process have it
   * from the start.
   */
  caller?: Credentials | null;
  readonly budget: CallBudget;
  /** Set while the call is traced. Called with the name of each step. */
  onStep?: (step: string) => void;
  /** For watch streams: why no watch may be created. */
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
 * Handles encoded requests, with a callback, since the hot methods use it. For other methods see
 * api/services/handler.ts.
 */
export type UnaryHandler = (request: Buffer, context: UnaryContext, reply: UnaryReply) => void;

/** The server side of a stream. */
export interface ServerStream {
  /**
   * Sends the message in any case. False: the client is slow, and the caller should wait for
   * `onDrain` if it can.
   */
  send(message: Uint8Array): boolean;
  /** Whether a message of this size may be built now. If not, `onDrain` follows. */
  hasRoom(bytes: number): boolean;
  /**
   * Sets the listener that is called when, after `send` or `hasRoom` has returned false, there is
   * room again.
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

/** A gRPC service by full method path, such as `/etcdserverpb.KV/Put`. */
export interface ServiceTable {
  readonly unary: ReadonlyMap<string, UnaryHandler>;
  readonly streams: ReadonlyMap<string, StreamHandler>;
  /**
   * Checks the credentials of a call whose request is not complete yet, and calls
   * `onAuthenticated` if they are valid. Returns a function that cancels the check.
   */
  readonly authenticate?: (context: UnaryContext) => () => void;
}
