import type { Duplex } from 'node:stream';
import type { PeerCertificate } from 'node:tls';
import { MemoryBudget } from '../admission/memory-budget.js';
import { nearestTick } from '../lib/clock.js';
import { CallMeters } from '../rpc/call-meters.js';
import type { CallStatus, StreamHandler, UnaryHandler } from '../rpc/handlers.js';
import { ReceiveLimit } from '../rpc/receive-limit.js';
import { Status } from '../rpc/status.js';
import { OutputPool } from './output.js';
import { ServerConnection } from './server-connection.js';
import {
  type GrpcServerOptions,
  MAX_CONCURRENT_STREAMS,
  type MeteredHandler,
  type ServerContext,
} from './server-options.js';

/**
 * How long a client may be silent before it is pinged, and how long it may take to answer. These
 * are etcd's defaults.
 */
const KEEPALIVE_INTERVAL_MS = 2 * 60 * 60 * 1000;
const KEEPALIVE_TIMEOUT_MS = 20_000;

/** The flow control window for the requests of one call. */
const WINDOW_BYTES = 256 * 1024;

/**
 * How often deadlines and timeouts are checked. The check need not be precise, because clients
 * enforce the deadlines of their calls themselves.
 */
const CHECK_INTERVAL_MS = 100;

/** A gRPC server. It opens no port, but serves the connections that a listener has accepted. */
export class GrpcServer {
  readonly #context: ServerContext;
  readonly #connections = new Set<ServerConnection>();
  #checking: NodeJS.Timeout | null = null;
  /** The status for calls that are ended by a shutdown. It is null until the shutdown begins. */
  #stopStatus: CallStatus | null = null;
  #onDrained: () => void = () => undefined;

  constructor({ maxRequestBytes, meters = new CallMeters(), ...options }: GrpcServerOptions) {
    const unary = new Map<string, MeteredHandler<UnaryHandler>>();
    const streams = new Map<string, MeteredHandler<StreamHandler>>();
    for (const [path, handler] of options.table.unary) {
      unary.set(path, { handler, meter: meters.of(path, false) });
    }
    for (const [path, handler] of options.table.streams) {
      streams.set(path, { handler, meter: meters.of(path, true) });
    }
    this.#context = {
      windowBytes: WINDOW_BYTES,
      keepaliveIntervalMs: KEEPALIVE_INTERVAL_MS,
      keepaliveTimeoutMs: KEEPALIVE_TIMEOUT_MS,
      keepaliveMinTimeMs: 0,
      budget: new MemoryBudget(),
      memberBudget: null,
      ...options,
      maxConcurrentStreams: Math.min(
        options.maxConcurrentStreams ?? Infinity,
        MAX_CONCURRENT_STREAMS,
      ),
      unary,
      streams,
      unknownMethod: unknownMethodStatuses([...unary.keys(), ...streams.keys()]),
      limit: new ReceiveLimit(maxRequestBytes),
      outputs: new OutputPool(),
    };
  }

  /** Takes over a connection whose client speaks HTTP/2. */
  accept(
    stream: Duplex,
    peerCommonName: string | null = null,
    peerCertificate: PeerCertificate | null = null,
  ): ServerConnection {
    const onClosed = (): void => this.#onClosed(connection);
    const connection: ServerConnection = new ServerConnection(
      stream,
      peerCommonName,
      peerCertificate,
      this.#context,
      onClosed,
    );
    this.#connections.add(connection);
    if (this.#checking === null) this.#scheduleCheck();
    if (this.#stopStatus) connection.drain(this.#stopStatus);
    return connection;
  }

  /**
   * Begins a graceful shutdown. See `ServerConnection.drain`. The promise resolves when
   * the last call has been answered and every connection is closed. If a client does not read its
   * replies, the promise may never resolve.
   */
  drain(status: CallStatus): Promise<void> {
    return new Promise((resolve) => {
      this.#stopStatus = status;
      this.#onDrained = resolve;
      for (const connection of this.#connections) connection.drain(status);
      if (this.#connections.size === 0) this.#stop();
    });
  }

  /**
   * Ends all calls with `status`. Call this before destroying the connections. Otherwise the calls
   * end without a status, and each client library picks one itself. grpc-js may pick INTERNAL.
   */
  failCalls(status: CallStatus): void {
    for (const connection of this.#connections) connection.failCalls(status);
  }

  /**
   * Schedules the next check to coincide with a tick of TickClock. An idle member wakes up for
   * those ticks anyway, so the check causes no extra wake-up.
   */
  #scheduleCheck(): void {
    const now = performance.now();
    const delayMs = nearestTick(now + CHECK_INTERVAL_MS) - now;
    this.#checking = setTimeout(() => this.#check(), delayMs).unref();
  }

  #check(): void {
    this.#scheduleCheck();
    const now = performance.now();
    for (const connection of this.#connections) connection.check(now);
  }

  #onClosed(connection: ServerConnection): void {
    this.#connections.delete(connection);
    if (this.#connections.size === 0) this.#stop();
  }

  /** Called when no client is connected. */
  #stop(): void {
    if (this.#checking) clearTimeout(this.#checking);
    this.#checking = null;
    if (this.#stopStatus) this.#onDrained();
  }
}

/**
 * Returns a function that gives the status for a call to an unknown method. The error messages are
 * the same as grpc-go's.
 *
 * @param paths the paths of all known methods
 */
function unknownMethodStatuses(paths: readonly string[]): (path: string) => CallStatus {
  const services = new Set(paths.map((path) => splitPath(path)[0]));
  return (path) => {
    const [service, method] = splitPath(path);
    if (method === undefined) {
      return {
        code: Status.UNIMPLEMENTED,
        message: `malformed method name: ${JSON.stringify(path)}`,
      };
    }
    const message = services.has(service)
      ? `unknown method ${method} for service ${service}`
      : `unknown service ${service}`;
    return { code: Status.UNIMPLEMENTED, message };
  };
}

/**
 * Splits `/package.Service/Method` into service and method. If the path has no second slash, the
 * method is undefined.
 */
function splitPath(path: string): [service: string, method: string | undefined] {
  const name = path.startsWith('/') ? path.slice(1) : path;
  const slash = name.lastIndexOf('/');
  return slash < 0 ? [name, undefined] : [name.slice(0, slash), name.slice(slash + 1)];
}
