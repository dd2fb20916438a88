import type { RequestListener } from 'node:http';
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { Owner } from '../../admission/callers.js';
import type { ConnectionBudget } from '../../admission/connection-budget.js';
import { MemoryBudget } from '../../admission/memory-budget.js';
import { GrpcServer } from '../../http2/server.js';
import type { GrpcServerOptions } from '../../http2/server-options.js';
import type { Logger } from '../../lib/logger.js';
import { peek } from '../../net/peek.js';
import { remoteIp } from '../../net/peer-address.js';
import { type OpenListeners, openListeners, TlsAcceptor } from '../../tls/listeners.js';
import { readCommonName } from '../../tls/peer-certificate.js';
import type { ServerTls } from '../../tls/port-tls.js';
import { SERVER_STOPPED, toStatus } from '../errors.js';
import { HttpServer } from './http-server.js';

export interface HttpListenerOptions {
  /**
   * The URLs to listen on: `http://host:port`, `https://host:port`, or a Unix socket. Port 0
   * selects a free port.
   */
  readonly listenUrls: readonly string[];
  /** Handles requests that are not gRPC. */
  readonly http: RequestListener;
  /** The TLS settings for `https` URLs. */
  readonly tls?: ServerTls | null;
  /** Limits the number of connections. By default there is no limit. */
  readonly connections?: ConnectionBudget;
  /** The budget to which the memory of clients is charged. Several ports may share it. */
  readonly budget?: MemoryBudget;
  readonly logger: Logger;
}

export interface ClientListenerOptions
  extends HttpListenerOptions, Omit<GrpcServerOptions, 'toStatus' | 'logger'> {
  /** gRPC connections are not served until this promise resolves. */
  readonly serving?: Promise<void>;
  /**
   * Called when the listener closes. It must end all HTTP requests that are waiting for an event.
   */
  readonly onDrain?: () => void;
}

/** A set of ports on which this member is listening. */
export interface OpenListener {
  /** The URLs that the member listens on, each with the port that was actually bound. */
  readonly addresses: readonly string[];
  /**
   * Shuts down gracefully. Stops accepting connections and calls, and ends streams so that their
   * clients connect to another member. Calls in flight have `graceMs` milliseconds to finish. It is
   * safe to call this twice.
   */
  close(graceMs: number): Promise<void>;
}

/**
 * Listens for HTTP without gRPC (`--listen-metrics-urls`, `--listen-client-http-urls`).
 *
 * @throws ListenError
 */
export async function listenForHttp(options: HttpListenerOptions): Promise<OpenListener> {
  const { listenUrls, tls, connections, logger, budget = new MemoryBudget({ logger }) } = options;
  const http = new HttpServer(options.http, budget);
  const accept = (socket: Socket): void => {
    const connection = http.accept(socket);
    connections?.handOver(socket, connection);
  };
  const acceptor = tls
    ? new TlsAcceptor({ ...tls, chooseProtocol: choose('http/1.1'), onSecure: accept, logger })
    : null;
  return withDrain(
    await openListeners(listenUrls, accept, acceptor, budget.scheduler, connections),
    () => http.drain(),
    logger,
  );
}

/**
 * Listens for gRPC and HTTP clients on the same ports. The protocol is detected from the first
 * bytes of a connection or, with TLS, from the ALPN result. gRPC clients offer only HTTP/2, so a
 * client that offers both HTTP/1.1 and HTTP/2 is not a gRPC client and is served with HTTP/1.1.
 *
 * @throws ListenError
 */
export async function listenForClients(options: ClientListenerOptions): Promise<OpenListener> {
  const {
    listenUrls,
    tls,
    connections,
    logger,
    serving,
    budget = new MemoryBudget({ logger }),
  } = options;
  const server = new GrpcServer({
    ...options,
    budget,
    toStatus: (error) => toStatus(error, logger),
  });
  const http = new HttpServer(options.http, budget);
  /**
   * Hands a connection to the gRPC or HTTP server. Thousands of clients can send their first bytes
   * at once, so the handover is queued in the scheduler to keep them from blocking the event loop.
   */
  const accept = async (socket: Socket, isGrpc: boolean, commonName: string | null) => {
    const drop = (): unknown => socket.destroy();
    socket.on('error', drop);
    if (isGrpc) await serving;
    budget.scheduler.run('input', new Owner(null, remoteIp(socket) ?? '', 0), () => {
      socket.off('error', drop);
      if (socket.destroyed) return false;
      const connection = isGrpc ? server.accept(socket, commonName) : http.accept(socket);
      connections?.handOver(socket, connection);
      return false;
    });
  };
  const acceptor = tls
    ? new TlsAcceptor({
        ...tls,
        chooseProtocol: choose('http/1.1', 'h2'),
        // As in etcd, a client that does not use ALPN is assumed to speak HTTP/1.1.
        onSecure: (socket, certificate) => {
          const commonName = certificate && readCommonName(certificate);
          void accept(socket, socket.alpnProtocol === 'h2', commonName);
        },
        logger,
      })
    : null;
  const onPlain = (socket: Socket): void =>
    peek(
      socket,
      HTTP2_START.length,
      (start) => void accept(socket, start.equals(HTTP2_START), null),
    );
  const listeners = await openListeners(
    listenUrls,
    onPlain,
    acceptor,
    budget.scheduler,
    connections,
  );
  const drain = () => {
    options.onDrain?.();
    return Promise.all([server.drain(SERVER_STOPPED), http.drain()]);
  };
  return withDrain(listeners, drain, logger, () => server.failCalls(SERVER_STOPPED));
}

/** Returns a function that picks the first protocol in `supported` that the client offers. */
function choose(...supported: readonly string[]): (offered: readonly string[]) => string | null {
  return (offered) => supported.find((protocol) => offered.includes(protocol)) ?? null;
}

/** The first bytes of an HTTP/2 connection. No HTTP/1.1 method starts with them. */
const HTTP2_START = Buffer.from('PRI ');

function withDrain(
  listeners: OpenListeners,
  drain: () => Promise<unknown>,
  logger: Logger,
  onGraceExpired?: () => void,
): OpenListener {
  const close = async (graceMs: number): Promise<void> => {
    listeners.stop();
    const late = sleep(graceMs, true, { ref: false });
    if ((await Promise.race([drain(), late])) === true) {
      logger.warn({ graceMs }, 'closing connections with calls in progress');
      onGraceExpired?.();
    }
    await listeners.destroy();
  };
  let closing: Promise<void> | null = null;
  return { addresses: listeners.addresses, close: (graceMs) => (closing ??= close(graceMs)) };
}
