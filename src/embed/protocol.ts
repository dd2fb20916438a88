/*
 * What nodes and their member say to each other. README.md describes the order.
 */
import type { CallStatus } from '../rpc/handlers.js';
import type { PackedError } from './errors.js';
import type { MemberPlan, SharedNodeOptions } from './node-options.js';
import type { MembershipChange, NodeStatus } from './status.js';

/**
 * Raise it with each incompatible change of this file or of frames.ts. During a reload, processes
 * with different releases of raftkv share a member. The names of the options in `hello` belong to
 * the protocol too.
 */
export const PROTOCOL_VERSION = 1;

/** The member repeats its state in this interval, so that its nodes notice when it is suspended. */
export const STATE_INTERVAL_MS = 1_000;

/** The id of frames that belong to no call. */
export const NO_CALL = 0;

/**
 * A unary method that only nodes can call. The request is the target in UTF-8, or empty. The
 * response is null or a PackedError, in JSON.
 */
export const TRANSFER_LEADERSHIP = '/raftkv.Node/TransferLeadership';

/** Another such method. The request is empty, and the response is the text of the metrics. */
export const METRICS = '/raftkv.Node/Metrics';

/** Starts a call. The body of a unary call is its request. */
export interface CallHead {
  readonly kind: 'unary' | 'stream';
  readonly path: string;
  /** Absent: no limit. */
  readonly timeoutMs: number | undefined;
  readonly requireLeader: boolean | undefined;
  /** Absent: all permissions. */
  readonly user: string | undefined;
}

/** The heads of frames from a node. A frame without a head is a message of a stream. */
export type NodeHead =
  | CallHead
  | { readonly kind: 'halfClose' | 'cancel' }
  /** The sender is a command of `raftkv`, which never takes the member over. */
  | { readonly kind: 'command' }
  /** The node closes its coordinators, and will then disconnect. */
  | { readonly kind: 'closing' }
  /** The answer to `stopping`: the node has no unary calls left, and starts no more calls. */
  | { readonly kind: 'drained' };

/** The heads of frames from the member. A frame without a head is a response. */
export type MemberHead =
  | {
      readonly kind: 'hello';
      readonly version: number;
      readonly options: SharedNodeOptions;
      /** The process of the member. */
      readonly pid: number;
    }
  /** The first one says that the member accepts calls. */
  | { readonly kind: 'state'; readonly state: MemberState }
  | { readonly kind: 'membership'; readonly change: MembershipChange }
  /** Ends a stream, or a unary call that has failed. */
  | { readonly kind: 'end'; readonly status: CallStatus | null }
  | { readonly kind: 'stopping' }
  | { readonly kind: 'failed'; readonly error: PackedError };

/** What a node knows about its member without asking. */
export interface MemberState {
  readonly status: NodeStatus;
  readonly clientUrls: readonly string[];
  /** Whether `Server.ready` has resolved, and the member still runs. */
  readonly isReady: boolean;
  /** Null while there is a leader. */
  readonly whyNoLeader: string | null;
}

/** The `workerData` of the thread. */
export interface ThreadData extends MemberPlan {
  /** `cluster.discover` is a function. It stays in the application's thread. */
  readonly hasDiscoverFunction: boolean;
  /** The flags of V8 among `process.execArgv` that set the size of the heap. */
  readonly heapFlags: readonly string[];
}

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'fatal';

export interface LogLine {
  readonly level: LogLevel;
  /** The arguments of `child`, joined. */
  readonly bindings: Record<string, unknown>;
  readonly fields: Record<string, unknown>;
  /** The fields whose values are errors. */
  readonly errors: Record<string, PackedError>;
  readonly message: string;
}

/** Messages from the thread to the thread that has started it. */
export type FromThread =
  | { readonly kind: 'log'; readonly line: LogLine }
  /** Asks for a call of `cluster.discover`. */
  | { readonly kind: 'discover' }
  /** The thread holds no lock and no port any more. */
  | { readonly kind: 'ended'; readonly error: PackedError | null };

/** Messages to the thread. */
export type ToThread =
  | { readonly kind: 'discovered'; readonly addresses: readonly string[] }
  | { readonly kind: 'discoveryFailed'; readonly error: PackedError }
  | { readonly kind: 'logged' }
  | { readonly kind: 'stop' };
