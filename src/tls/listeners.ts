import type { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type PeerCertificate, type Server, type TLSSocket } from 'node:tls';
import type { ConnectionBudget } from '../admission/connection-budget.js';
import { FairQueue } from '../admission/fair-queue.js';
import type { TurnScheduler } from '../admission/turn-scheduler.js';
import { asError } from '../lib/errors.js';
import { groupBy } from '../lib/group-by.js';
import { LimitedLog, type Logger, RoutineWarning } from '../lib/logger.js';
import { setServerContext } from '../lib/private-fields.js';
import { isDisconnected, listen, type Listener } from '../net/listener.js';
import { peek } from '../net/peek.js';
import { remoteIp } from '../net/peer-address.js';
import { isSecureUrl, ListenError } from '../net/urls.js';
import type { TlsError } from './certificate-files.js';
import { certificateChain } from './chain.js';
import { readPeerCertificate, untrustedReason } from './peer-certificate.js';
import type { ServerTls } from './port-tls.js';

/** The first byte of a TLS handshake. No plain HTTP request starts with it. */
const HANDSHAKE_RECORD = 0x16;
/**
 * The size of a record header (type, version and length), and the maximum length of a record (RFC
 * 8446, 5.1).
 */
const RECORD_HEADER_BYTES = 5;
const MAX_RECORD_BYTES = 2 ** 14;

/**
 * The listeners that `openListeners` has opened for a list of URLs. Each URL may or may not use
 * TLS.
 */
export interface OpenListeners extends Omit<Listener, 'port'> {
  /** The URLs that are being listened on. A requested port 0 is replaced by the actual port. */
  readonly addresses: readonly string[];
}

/**
 * Listens on URLs of the forms `http://host:port`, `https://host:port`, `unix://path` and
 * `unixs://path`. If the same address is given both with and without TLS, the first byte of each
 * connection shows whether that connection uses TLS. On failure, this function closes all listeners
 * and rejects with ListenError.
 */
export async function openListeners(
  urls: readonly string[],
  onPlain: (socket: Socket) => void,
  acceptor: TlsAcceptor | null,
  scheduler: TurnScheduler,
  limit?: ConnectionBudget,
): Promise<OpenListeners> {
  const listeners: Listener[] = [];
  const addresses: string[] = [];
  const open: OpenListeners = {
    addresses,
    stop: () => listeners.forEach((listener) => listener.stop()),
    destroy: async () => void (await Promise.all(listeners.map((listener) => listener.destroy()))),
  };
  try {
    for (const same of groupBy(urls, withoutScheme).values()) {
      const isSecure = same.some(isSecureUrl);
      if (isSecure && !acceptor) {
        throw new ListenError(same.join(), 'there is no certificate for TLS');
      }
      const isShared = isSecure && !same.every(isSecureUrl);
      const accept = (socket: Socket, usesTls: boolean) =>
        usesTls ? acceptor?.accept(socket) : onPlain(socket);
      const onConnection = (socket: Socket): void => {
        if (isShared) peek(socket, 1, ([first]) => accept(socket, first === HANDSHAKE_RECORD));
        else accept(socket, isSecure);
      };
      const listener = await listen(same[0] as string, onConnection, { limit, scheduler });
      listeners.push(listener);
      const withPort = (url: string) => url.replace(/^(http.*):\d+\/?$/i, `$1:${listener.port}`);
      addresses.push(...same.map(withPort));
    }
    return open;
  } catch (thrown) {
    open.stop();
    await open.destroy();
    throw thrown;
  }
}

function withoutScheme(url: string): string {
  return url.replace(/^(http|unix)s?:\/\//i, '').replace(/\/$/, '');
}

/** A client that has not finished its handshake after this time is disconnected. */
const HANDSHAKE_MS = 30_000;
/**
 * How many keys one connection may use. Each KeyUpdate message of TLS 1.3 makes OpenSSL derive a
 * key outside the scheduler. Ordinary clients send one only after gigabytes of data.
 */
const MAX_KEYS = 1_000;

/**
 * Paces TLS handshakes. Node answers a ClientHello as soon as the whole message has arrived, and
 * computing the answer blocks the event loop for milliseconds. This queue therefore hands Node only
 * one complete ClientHello per turn of the event loop, so that Raft heartbeats continue.
 *
 * Each port has its own queue, so members do not wait behind clients. Within a queue, the remote
 * hosts take turns, so a flood from one host does not hold up the others.
 */
export class HandshakeQueue {
  /**
   * The handshakes that wait for their turn. An entry's `begin` is set to null when its socket
   * closes.
   */
  readonly #waiting = new FairQueue<{ begin: (() => void) | null }>();

  add(socket: Socket, handshake: () => void): void {
    socket.on('error', () => socket.destroy());
    peek(socket, RECORD_HEADER_BYTES, (header) => {
      const isHandshake = header.length === RECORD_HEADER_BYTES && header[0] === HANDSHAKE_RECORD;
      const bytes = isHandshake ? Math.min(header.readUInt16BE(3), MAX_RECORD_BYTES) : 0;
      peek(socket, RECORD_HEADER_BYTES + bytes, () => {
        const entry: { begin: (() => void) | null } = {
          begin: () => socket.destroyed || handshake(),
        };
        socket.once('close', () => (entry.begin = null));
        this.#waiting.push([remoteIp(socket)], entry);
        if (this.#waiting.amount === 1) setImmediate(this.#beginNext);
      });
    });
  }

  readonly #beginNext = (): void => {
    let next = this.#waiting.shift();
    while (next && !next.begin) next = this.#waiting.shift();
    this.#waiting.charge(1);
    if (this.#waiting.amount > 0) setImmediate(this.#beginNext);
    next?.begin?.();
  };
}

interface TlsAcceptorOptions extends ServerTls {
  /**
   * Selects the protocol of the connection (ALPN). Returns null if none of the offered protocols is
   * supported.
   */
  readonly chooseProtocol: (offered: readonly string[]) => string | null;
  /** Only `certificate` identifies the client. It is null if the port requires none. */
  readonly onSecure: (socket: TLSSocket, certificate: PeerCertificate | null) => void;
  readonly logger: Logger;
}

/** Performs the server side of TLS handshakes on connections that a listener has accepted. */
export class TlsAcceptor {
  readonly #server: Server;
  readonly #limited: LimitedLog;
  readonly #queue = new HandshakeQueue();
  #authorities: readonly X509Certificate[] = [];

  constructor(private readonly options: TlsAcceptorOptions) {
    this.#limited = new LimitedLog(options.logger);
    this.#server = createServer({
      requestCert: options.requiresClientCertificate,
      // Untrusted certificates are rejected by #onSecure instead of by Node, so that the log can
      // name the client and the reason for the rejection.
      rejectUnauthorized: false,
      handshakeTimeout: HANDSHAKE_MS,
      noDelay: true,
      ALPNCallback: ({ protocols }) => options.chooseProtocol(protocols) ?? undefined,
    });
    this.#server.on('secureConnection', (socket) => void this.#onSecure(socket));
    const keyCounts = new WeakMap<Socket, number>();
    this.#server.on('keylog', (_secret, socket) => {
      const count = (keyCounts.get(socket) ?? 0) + 1;
      keyCounts.set(socket, count);
      if (count === MAX_KEYS) this.#reject(socket, 'it has sent too many TLS key updates');
    });
    this.#server.on('tlsClientError', (error, socket) =>
      this.#reject(socket, whyHandshakeFailed(error)),
    );
  }

  accept(socket: Socket): void {
    this.#queue.add(socket, () => void this.#handshake(socket));
  }

  async #handshake(socket: Socket): Promise<void> {
    try {
      const { context, authorities } = await this.options.source.current();
      if (socket.destroyed) return;
      this.#authorities = authorities;
      setServerContext(this.#server, context);
      this.#server.emit('connection', socket);
    } catch (thrown) {
      this.#reject(socket, asError(thrown).message);
    }
  }

  async #onSecure(socket: TLSSocket): Promise<void> {
    if (isDisconnected(socket)) return this.#reject(socket, null);
    socket.on('error', () => socket.destroy());
    // This closes the connection at the first attempt. SSL_OP_NO_RENEGOTIATION would refuse each of
    // thousands of attempts while the member stalls. Other runtimes may lack the method.
    socket.disableRenegotiation?.();
    try {
      const certificate = await this.#verify(socket);
      if (!socket.destroyed) this.options.onSecure(socket, certificate);
    } catch (thrown) {
      this.#reject(socket, asError(thrown).message);
    }
  }

  /**
   * Resolves to the client's certificate, or to null if none is required. Rejects with the reason
   * if the client is not accepted.
   */
  async #verify(socket: TLSSocket): Promise<PeerCertificate | null> {
    const { requiresClientCertificate, revocations, checkClient } = this.options;
    // Read the certificates before the first `await`, and never again. On a runtime that allows
    // renegotiation, the socket may later show a certificate that was not verified.
    const isTrusted = requiresClientCertificate && socket.authorized;
    const certificate = isTrusted ? readPeerCertificate(socket) : null;
    if (requiresClientCertificate && !certificate) throw new Error(untrustedReason(socket));
    const chain = revocations ? certificateChain(socket, this.#authorities) : [];
    const refusal =
      (certificate && (await checkClient(socket, certificate))) ??
      (await revocations?.admit(socket, chain));
    if (refusal) throw new Error(refusal);
    return certificate;
  }

  #reject(socket: Socket, reason: string | null): void {
    const remoteAddress = remoteIp(socket);
    socket.on('error', () => undefined);
    socket.destroy();
    // Port scans and health checks close the connection without a handshake. They are not logged.
    // Nor are gRPC clients that reach a starting member, which serves only HTTP.
    if (reason === null || reason === 'no application protocol') return;
    this.#limited.warn(
      `${remoteAddress} ${reason}`,
      { remoteAddress, reason },
      RoutineWarning.connectionRejected,
    );
  }
}

/** The reason for a failed handshake. Null if the client closed the connection. */
export function whyHandshakeFailed({ reason, code, message }: TlsError): string | null {
  if (code === 'ECONNRESET') return null;
  if (reason === 'http request' || reason === 'wrong version number') {
    return 'the peer does not use TLS';
  }
  return reason ?? message;
}
