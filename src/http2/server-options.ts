import type { MemoryBudget } from '../admission/memory-budget.js';
import type { Logger } from '../lib/logger.js';
import type { CallMeter, CallMeters } from '../rpc/call-meters.js';
import type { CallStatus, ServiceTable, StreamHandler, UnaryHandler } from '../rpc/handlers.js';
import type { ReceiveLimit } from '../rpc/receive-limit.js';
import type { OutputPool } from './output.js';

/** The upper limit for `--max-concurrent-streams`. */
export const MAX_CONCURRENT_STREAMS = 32_768;

export interface GrpcServerOptions {
  /** The services that clients can call. */
  readonly table: ServiceTable;
  /** Converts an error that a handler throws into the status that the client sees. */
  readonly toStatus: (error: Error) => CallStatus;
  /** The maximum size of a request that is written to the Raft log (`--max-request-bytes`). */
  readonly maxRequestBytes: number;
  /** The flow control window for the DATA of one call. */
  readonly windowBytes?: number;
  readonly logger: Logger;
  readonly meters?: CallMeters;
  readonly keepaliveIntervalMs?: number;
  readonly keepaliveTimeoutMs?: number;
  /** A client that pings more often than this is disconnected. 0 disables the check. */
  readonly keepaliveMinTimeMs?: number;
  /** The budget to which the clients' memory is charged. It may be shared with other servers. */
  readonly budget?: MemoryBudget;
  /**
   * The memory budget for authenticated callers on the peer port. Until a handler has authenticated
   * a caller, the caller's memory is charged to `budget`, and the caller may send only small
   * messages.
   */
  readonly memberBudget?: MemoryBudget | null;
  /** The maximum number of calls that one connection may have open at a time. */
  readonly maxConcurrentStreams?: number;
}

/** The handler of a method, and the meter that counts its calls. */
export interface MeteredHandler<Handler> {
  readonly handler: Handler;
  readonly meter: CallMeter;
}

/** What all connections of a server share. */
export interface ServerContext extends Required<
  Omit<GrpcServerOptions, 'maxRequestBytes' | 'meters'>
> {
  /** The handlers, by path. */
  readonly unary: ReadonlyMap<string, MeteredHandler<UnaryHandler>>;
  readonly streams: ReadonlyMap<string, MeteredHandler<StreamHandler>>;
  /** Returns the status for a call to a path that has no handler. */
  readonly unknownMethod: (path: string) => CallStatus;
  readonly limit: ReceiveLimit;
  readonly outputs: OutputPool;
}
