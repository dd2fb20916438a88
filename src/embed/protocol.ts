/* The messages between an `EmbeddedNode` and its member. README.md describes their order. */
import type { CallStatus } from '../rpc/handlers.js';
import type { PackedError } from './errors.js';
import type { MemberPlan, SharedNodeOptions } from './node-options.js';
import type { NodeStatus } from './status.js';

/**
 * Increment this with each incompatible change to this file or frames.ts. The version is needed
 * because processes with different raftkv releases can share a member while an application is being
 * reloaded. The option names in `hello` are part of the protocol too.
 */
export const PROTOCOL_VERSION = 1;

/**
 * The member resends its state at this interval, so that each connected `EmbeddedNode` can notice
 * when the member's process is suspended.
 */
export const STATE_INTERVAL_MS = 1_000;

/** The call id that is used in frames that do not belong to any call. */
export const NO_CALL = 0;

/** A method that only nodes can call. It takes an empty request and returns metrics text. */
export const METRICS = '/raftkv.Node/Metrics';

/** The head of a frame that starts a call. For a unary call, the frame's body is the request. */
export interface CallHead {
  readonly kind: 'unary' | 'stream';
  readonly path: string;
  /** If absent, the call has no timeout. */
  readonly timeoutMs: number | undefined;
  /**
   * The value of `performance.now()` in the node when it sent the call. This field is absent if the
   * node runs in a simulation.
   */
  readonly sentAt?: number | undefined;
  readonly requireLeader: boolean | undefined;
  /** If absent, the call has all permissions. */
  readonly user: string | undefined;
}

/** The heads of the frames that a node sends. A frame without a head carries a stream message. */
export type NodeHead =
  | CallHead
  | { readonly kind: 'halfClose' | 'cancel' }
  /** Declares that the sender is the `raftkv` command-line tool, which never runs the member. */
  | { readonly kind: 'command' }
  /**
   * The node has begun to close. When it has closed its coordinators, it disconnects or sends
   * `finished`.
   */
  | { readonly kind: 'closing' }
  /** The node has asked its own thread to stop, and stays connected until the member stops. */
  | { readonly kind: 'finished' }
  /** The answer to `askWork`: whether the node runs work that ends by itself. */
  | { readonly kind: 'work'; readonly isWorking: boolean }
  /** The answer to `stopping`: the node has no unary calls left, and starts no more calls. */
  | { readonly kind: 'drained' };

/** The heads of frames from the member. A frame without a head is a response. */
export type MemberHead =
  | {
      readonly kind: 'hello';
      readonly version: number;
      readonly options: SharedNodeOptions;
      /** The id of the process that runs the member. */
      readonly pid: number;
    }
  /** The first `state` means that the member accepts calls. */
  | { readonly kind: 'state'; readonly state: MemberState }
  /** Ends a stream, or reports the failure of a unary call. */
  | { readonly kind: 'end'; readonly status: CallStatus | null }
  | { readonly kind: 'askWork' }
  | { readonly kind: 'stopping' }
  | { readonly kind: 'failed'; readonly error: PackedError };

/**
 * The state that the member pushes to each connected `EmbeddedNode`, so that the node can read it
 * without a call.
 */
export interface MemberState {
  readonly status: NodeStatus;
  readonly clientUrls: readonly string[];
  /** True if `Server.ready` has resolved and the member is still running. */
  readonly isReady: boolean;
  /** Explains why the member has no leader. Null while it has one. */
  readonly whyNoLeader: string | null;
}

/** The `workerData` of the thread. */
export interface ThreadData extends MemberPlan {
  /** True if `cluster.discover` is a function, which stays in the application's thread. */
  readonly hasDiscoverFunction: boolean;
  /** The V8 flags in `process.execArgv` that set the heap size. */
  readonly heapFlags: readonly string[];
}

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'fatal';

export interface LogLine {
  readonly level: LogLevel;
  /**
   * The fields of the log line, including those that were passed to the logger's `child` method.
   */
  readonly fields: Record<string, unknown>;
  /** The fields whose values are errors. */
  readonly errors: Record<string, PackedError>;
  readonly message: string;
}

/** Messages from the member's worker thread to the application's thread. */
export type FromThread =
  | { readonly kind: 'log'; readonly line: LogLine }
  /** Asks the application's thread to call `cluster.discover`. */
  | { readonly kind: 'discover' }
  /** The thread is about to exit, and has released all its locks and ports. */
  | { readonly kind: 'ended'; readonly error: PackedError | null };

/** Messages from the application's thread to the member's worker thread. */
export type ToThread =
  | { readonly kind: 'discovered'; readonly addresses: readonly string[] }
  | { readonly kind: 'discoveryFailed'; readonly error: PackedError }
  | { readonly kind: 'logged' }
  | { readonly kind: 'stop' };
