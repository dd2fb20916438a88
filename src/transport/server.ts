import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { ConnectionBudget } from '../admission/connection-budget.js';
import { MemoryBudget } from '../admission/memory-budget.js';
import { GrpcServer } from '../http2/server.js';
import { asError } from '../lib/errors.js';
import { MAX_MESSAGE_BYTES } from '../lib/limits.js';
import { LimitedLog } from '../lib/logger.js';
import { DisconnectedError } from '../net/handshake.js';
import { remoteAddressOf } from '../net/peer-address.js';
import {
  type ClusterDescription,
  type Introduction,
  RaftService,
} from '../rpc/generated/raftkv.raft.js';
import type { CallContext, CallStatus, StreamHandler, UnaryHandler } from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';
import { openListeners, TlsAcceptor } from '../tls/listeners.js';
import { peerCertificateOf } from '../tls/peer-certificate.js';
import { acceptCaller } from '../tls/peer-secret.js';
import type { ServerTls } from '../tls/port-tls.js';
import { type JoinHandler, joinMethods, NO_CLUSTER_YET } from './join.js';
import type { PeerOptions, RequestHandler } from './peer.js';
import { hostOf, PEER_URL } from './peer-urls.js';
import { PeerStream } from './stream.js';
import type { GrpcTransport } from './transport.js';

/** Options for the peer port of a member, or of a replica that is not a member yet. */
export interface PeerPortOptions {
  /** `http://host:port` or https. Port 0 selects a free port. */
  readonly listenUrls: readonly string[];
  /** For the https URLs. */
  readonly tls?: ServerTls | null;
  /** Above this limit, connections that no member is using are closed. */
  readonly maxConnections?: number;
  /** The clients' memory budget. Callers are charged to it until they are known to be members. */
  readonly budget?: MemoryBudget;
  /** Only in a self-managed cluster. */
  readonly join?: JoinHandler | undefined;
  /** Null while this member does not know its cluster yet. */
  readonly describeCluster?: () => ClusterDescription | null;
}

export interface PeerServerOptions extends PeerPortOptions {
  readonly handler: RequestHandler;
}

export interface PeerServer {
  /** The URLs, with the ports that were actually bound. */
  readonly addresses: readonly string[];
  /** Closes all connections. */
  close(): Promise<void>;
}

/** A snapshot chunk of 1 MiB must not wait for window updates on a slow link. */
const WINDOW_BYTES = 4 * 1024 * 1024;
/**
 * How long a connection may be silent before the server pings it. Connected members also ping each
 * other when a connection is silent.
 */
const KEEPALIVE_MS = 10_000;
/**
 * Each reason for rejecting a caller is logged at most once per this interval, because the caller
 * keeps retrying until an operator fixes the problem.
 */
const QUIET_MS = 600_000;

const CERTIFICATE_REMEDY =
  'give it a server certificate for the host of its peer URL, ' +
  'or allow this one with --peer-cert-allowed-hostname';

/** Accepts the connections of other members for `transport`. @throws ListenError */
export function startPeerServer(
  transport: GrpcTransport,
  options: PeerServerOptions,
): Promise<PeerServer> {
  transport.serve(options.handler);
  return openPeerPort(transport.options, options, (logRejection) => [
    [RaftService.Stream.path, streamHandler(transport, options, logRejection)],
  ]);
}

/**
 * Answers other replicas while this replica is not a member yet.
 * @throws ListenError
 */
export function startJoiningMemberServer(
  own: Pick<PeerOptions, 'logger' | 'secret'>,
  options: PeerPortOptions,
): Promise<PeerServer> {
  const refuse: StreamHandler = (call) => {
    call.end({ code: Status.UNAVAILABLE, message: 'the peer is no member yet' });
    return { onMessage() {}, onEnd() {}, onCancel() {} };
  };
  return openPeerPort(own, options, () => [[RaftService.Stream.path, refuse]]);
}

type OnRejected = (remoteAddress: string, reason: string) => void;

async function openPeerPort(
  own: Pick<PeerOptions, 'logger' | 'secret'>,
  options: PeerPortOptions,
  streamsOf: (onRejected: OnRejected) => [path: string, handler: StreamHandler][],
): Promise<PeerServer> {
  const { logger, secret = null } = own;
  const { tls } = options;
  const limitedLog = new LimitedLog(logger, undefined, QUIET_MS);
  const logRejection: OnRejected = (remoteAddress, reason) =>
    limitedLog.warn(reason, { remoteAddress, reason }, 'rejected a caller on the peer port');

  const budget = options.budget ?? new MemoryBudget({ logger });
  const unary = describeService(options, logRejection);
  const streams = new Map(streamsOf(logRejection));
  const server = new GrpcServer({
    tables: [{ unary, streams }],
    statusOf: (error: Error): CallStatus => ({ code: Status.INTERNAL, message: error.message }),
    maxRequestBytes: MAX_MESSAGE_BYTES,
    windowBytes: WINDOW_BYTES,
    budget,
    // Members have a separate budget, so that consensus never waits for clients.
    memberBudget: new MemoryBudget({
      limitBytes: 16 * MAX_MESSAGE_BYTES,
      logger,
      scheduler: budget.scheduler,
      workClass: 'consensus',
    }),
    keepaliveIntervalMs: KEEPALIVE_MS,
    keepaliveTimeoutMs: KEEPALIVE_MS,
    logger,
  });
  // A member's connection is authenticated and has an open call, so unauthenticated clients cannot
  // displace it.
  const connections = new ConnectionBudget(options.maxConnections ?? Infinity);

  const onConnection = (socket: Socket): void => {
    const remoteAddress = remoteAddressOf(socket) ?? 'unix socket';
    const certificate = socket instanceof TLSSocket ? peerCertificateOf(socket) : null;
    if (socket instanceof TLSSocket && tls?.requiresClientCertificate && !certificate) {
      socket.destroy(); // it has closed since the handshake
      return;
    }
    acceptCaller(socket, secret).then(
      (stream) => {
        if (stream.destroyed) return;
        const connection = server.accept(stream, null, certificate);
        connections.handOver(socket, connection);
      },
      (thrown: unknown) => {
        // Health checks close the connection without a message. They are not logged.
        if (!(thrown instanceof DisconnectedError)) {
          logRejection(remoteAddress, asError(thrown).message);
        }
      },
    );
  };
  const chooseProtocol = (offered: readonly string[]): string | null =>
    offered.includes('h2') ? 'h2' : null;
  const acceptor = tls
    ? new TlsAcceptor({ ...tls, chooseProtocol, onSecure: onConnection, logger })
    : null;
  const listeners = await openListeners(options.listenUrls, onConnection, acceptor, connections);
  return {
    addresses: listeners.addresses,
    // Open calls are not awaited. Peers treat a member that stops like one that crashed, and resend
    // their messages.
    close: () => {
      listeners.stop();
      return listeners.destroy();
    },
  };
}

/**
 * The method for members. The caller introduces itself with its first message, and is checked once.
 */
function streamHandler(
  transport: GrpcTransport,
  { tls }: PeerServerOptions,
  onRejected: OnRejected,
): StreamHandler {
  return (call, context) => {
    const { peerAddress, peerCertificate } = context;
    const onIntroduction = async (introduction: Introduction): Promise<void> => {
      const { fromId } = introduction;
      const answer = await transport.options.handshake.answer(introduction, {
        checkCertificate: (peerURLs) => {
          const reason = peerCertificate && tls?.checkMember(peerCertificate, hostsOf(peerURLs));
          return reason ? `${reason}; ${CERTIFICATE_REMEDY}` : null;
        },
        isRunning: (incarnationId) => transport.isRunning(fromId, incarnationId),
      });
      if (stream.isOver) return;
      if (answer.introduction) stream.introduce(answer.introduction);
      if (answer.refusal) {
        onRejected(peerAddress, answer.refusal.message);
        return stream.close(answer.refusal);
      }
      context.budget.onAuthenticated('');
      transport.peerOf(fromId).accept(stream, introduction);
    };
    const stream = new PeerStream(call, (introduction) => void onIntroduction(introduction));
    return {
      onMessage: (message) => stream.onMessage(message),
      onEnd: () => stream.close({ code: Status.OK, message: 'the peer ended the stream' }),
      onCancel: () => stream.onEnd('the peer closed the connection'),
    };
  };
}

/** The methods for nodes that are about to join. They reject client-only certificates. */
function describeService(
  { describeCluster, join, tls }: PeerPortOptions,
  onRejected: OnRejected,
): ReadonlyMap<string, UnaryHandler> {
  const check = (call: CallContext, peerURLs?: readonly string[]): CallStatus | null => {
    const hosts = peerURLs ? hostsOf(peerURLs) : null;
    const reason = call.peerCertificate && tls?.checkMember(call.peerCertificate, hosts);
    if (!reason) return null;
    const message = `the caller cannot be a member: ${reason}; ${CERTIFICATE_REMEDY}`;
    onRejected(call.peerAddress, message);
    return { code: Status.PERMISSION_DENIED, message };
  };
  const checked =
    (handler: UnaryHandler): UnaryHandler =>
    (request, call, reply) => {
      const refusal = check(call);
      if (refusal) reply(refusal);
      else handler(request, call, reply);
    };
  const { path, response } = RaftService.DescribeCluster;
  const describe: UnaryHandler = (_request, _call, reply) => {
    const description = describeCluster?.() ?? null;
    if (description) reply(null, response.encode(description));
    else reply({ code: Status.UNAVAILABLE, message: NO_CLUSTER_YET });
  };
  const methods = [[path, describe] as const, ...(join ? joinMethods(join, check) : [])];
  return new Map(methods.map(([name, handler]) => [name, checked(handler)]));
}

function hostsOf(peerURLs: readonly string[]): string[] {
  return peerURLs.filter((url) => PEER_URL.test(url)).map(hostOf);
}
