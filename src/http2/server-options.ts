import type { MemoryBudget } from '../admission/memory-budget.js';
import type { Logger } from '../lib/logger.js';
import type { CallMeter, CallMeters } from '../rpc/call-meters.js';
import type { CallStatus, ServiceTable, StreamHandler, UnaryHandler } from '../rpc/handlers.js';
import type { ReceiveLimit } from '../rpc/receive-limit.js';
import type { OutputPool } from './output.js';

export interface GrpcServerOptions {
  /** What clients can call. */
  readonly tables: readonly ServiceTable[];
  /** How the client sees an error that a handler throws. */
  readonly statusOf: (error: Error) => CallStatus;
  /** The largest request that may enter the log (`--max-request-bytes`). */
  readonly maxRequestBytes: number;
  /** The flow control window for the DATA of one call. */
  readonly windowBytes?: number;
  readonly logger: Logger;
  /** Count the calls. */
  readonly meters?: CallMeters;
  readonly keepaliveIntervalMs?: number;
  readonly keepaliveTimeoutMs?: number;
  /** A client that pings more often is disconnected; 0: none is. */
  readonly keepaliveMinTimeMs?: number;
  /** What clients take is charged to it. May be shared with other servers. */
  readonly budget?: MemoryBudget;
  /**
   * For the peer port. Callers are charged to `budget`, and may send only small messages, until a
   * handler has authenticated them. From then on they are charged to this one.
   */
  readonly memberBudget?: MemoryBudget | null;
  /** Calls that one connection may have open at a time. */
  readonly maxConcurrentStreams?: number;
}

/** A method, and what counts its calls. */
export interface MeteredHandler<Handler> {
  readonly handler: Handler;
  readonly meter: CallMeter;
}

/** What all connections of a server share. */
export interface ServerContext extends Required<
  Omit<GrpcServerOptions, 'tables' | 'maxRequestBytes' | 'meters'>
> {
  /** By path. */
  readonly unary: ReadonlyMap<string, MeteredHandler<UnaryHandler>>;
  readonly streams: ReadonlyMap<string, MeteredHandler<StreamHandler>>;
  /** How a call of a path without a handler is answered. */
  readonly unknownMethod: (path: string) => CallStatus;
  readonly authenticate: ServiceTable['authenticate'];
  readonly limit: ReceiveLimit;
  readonly outputs: OutputPool;
}
