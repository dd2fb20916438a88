import type { Socket } from 'node:net';
import type { PeerCertificate } from 'node:tls';
import { ConnectionBudget } from '../admission/connection-budget.js';
import { MemoryBudget } from '../admission/memory-budget.js';
import { GrpcServer } from '../http2/server.js';
import type { StreamCall } from '../http2/stream-call.js';
import { asError } from '../lib/errors.js';
import { MAX_MESSAGE_BYTES } from '../lib/limits.js';
import { LimitedLog } from '../lib/logger.js';
import { DisconnectedError } from '../net/handshake.js';
import { remoteIp } from '../net/peer-address.js';
import { isSecureUrl, parseEndpoint } from '../net/urls.js';
import { AdmitArgs, JoinService, Replica } from '../rpc/generated/raftkv.join.js';
import {
  ClusterDescription,
  type Introduction,
  RaftService,
} from '../rpc/generated/raftkv.raft.js';
import type { CallContext, CallStatus, StreamHandler, UnaryHandler } from '../rpc/handlers.js';
import { ProtocolText, Status } from '../rpc/status.js';
import { openListeners, TlsAcceptor } from '../tls/listeners.js';
import { acceptCaller } from '../tls/peer-secret.js';
import type { ServerTls } from '../tls/port-tls.js';
import type { Caller } from './handshake.js';
import type { JoinHandler } from './join.js';
import type { RequestHandler } from './messages.js';
import type { PeerOptions } from './peer.js';
import { type MessageStream, PeerStream } from './stream.js';
import type { GrpcTransport } from './transport.js';

/** Options for the peer port of a member, or of a replica that is not a member yet. */
interface PeerPortOptions {
  /**
   * The URLs to listen on, as `http://host:port` or `https://host:port`. Port 0 selects a free
   * port.
   */
  readonly listenUrls: readonly string[];
  /** The TLS settings for the https URLs. */
  readonly tls?: ServerTls | null;
  /**
   * The maximum number of connections. When it is reached, a connection that no member is using is
   * closed to make room for a new one.
   */
  readonly maxConnections?: number;
  /**
   * The memory budget for clients. A caller on the peer port counts against this budget until it
   * has been identified as a member.
   */
  readonly budget?: MemoryBudget;
  /** While the process is not a member, receives the introduction of each member that calls. */
  readonly onCalled?: (caller: Introduction) => void;
  /**
   * Handles the Join service. A member of a static cluster (one that runs without `--join`) sets
   * this field only while the member has no data.
   */
  readonly join?: JoinHandler | undefined;
  /** Describes the cluster. Returns null while this member does not know its cluster yet. */
  readonly describeCluster?: () => ClusterDescription | null;
}

export interface PeerServerOptions extends PeerPortOptions {
  readonly handler: RequestHandler;
}

export interface PeerServer {
  /** The URLs that the server listens on, with the ports that were actually bound. */
  readonly addresses: readonly string[];
  /** Closes all connections. */
  close(): Promise<void>;
}

/**
 * The HTTP/2 flow control window. It is large so that a snapshot chunk of 1 MiB does not have to
 * wait for window updates on a slow link.
 */
const WINDOW_BYTES = 4 * 1024 * 1024;
/**
 * How long a connection may be silent before the server pings it. The member that opened the
 * connection sends its own pings, at a shorter interval (see peer.ts).
 */
const KEEPALIVE_MS = 10_000;
/**
 * The minimum time between two log messages about rejecting a caller for the same reason. The limit
 * is needed because a rejected caller keeps retrying until an operator fixes the problem.
 */
const QUIET_MS = 600_000;

const CERTIFICATE_REMEDY =
  'give that peer a server certificate for the host in its peer URL, ' +
  'or allow its current certificate with --peer-cert-allowed-hostname';

/** Accepts the connections of other members for `transport`. @throws ListenError */
export function startPeerServer(
  transport: GrpcTransport,
  options: PeerServerOptions,
): Promise<PeerServer> {
  transport.serve(options.handler);
  return openPeerPort(transport.options, options, transport);
}

type OnRejected = (remoteAddress: string, reason: string) => void;

/**
 * @param transport undefined for a replica that is not a member yet
 * @throws ListenError
 */
export async function openPeerPort(
  own: Pick<PeerOptions, 'logger' | 'secret'>,
  options: PeerPortOptions,
  transport?: GrpcTransport,
): Promise<PeerServer> {
  const { logger, secret = null } = own;
  const { tls } = options;
  const limitedLog = new LimitedLog(logger, undefined, QUIET_MS);
  const logRejection: OnRejected = (remoteAddress, reason) =>
    limitedLog.warn(reason, { remoteAddress, reason }, 'rejected a caller on the peer port');

  const budget = options.budget ?? new MemoryBudget({ logger });
  const unary = describeService(options, logRejection);
  const onStream = streamHandler(transport, options, logRejection);
  const streams = new Map([[RaftService.Stream.path, onStream]]);
  const server = new GrpcServer({
    table: { unary, streams },
    toStatus: ({ message }) => ({ code: Status.INTERNAL, message }),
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
  // When the limit is reached, an existing connection is closed to make room for a new one. A
  // member's connection is never chosen, because it is authenticated and has an open call.
  const connections = new ConnectionBudget(options.maxConnections ?? Infinity);

  const onConnection = (socket: Socket, certificate: PeerCertificate | null = null): void => {
    const remoteAddress = remoteIp(socket) ?? 'unix socket';
    acceptCaller(socket, secret).then(
      (stream) => {
        if (stream.destroyed) return;
        connections.handOver(socket, server.accept(stream, null, certificate));
      },
      (thrown: unknown) => {
        // A health check closes the connection without sending anything, so such disconnections are
        // not logged.
        if (!(thrown instanceof DisconnectedError)) {
          logRejection(remoteAddress, asError(thrown).message);
        }
      },
    );
  };
  const acceptor = tls
    ? new TlsAcceptor({
        ...tls,
        chooseProtocol: (offered) => (offered.includes('h2') ? 'h2' : null),
        onSecure: onConnection,
        logger,
      })
    : null;
  const listeners = await openListeners(
    options.listenUrls,
    onConnection,
    acceptor,
    budget.scheduler,
    connections,
  );
  return {
    addresses: listeners.addresses,
    // Do not wait for open calls to finish. The peers treat a stopped member like a crashed one, so
    // they will send their messages again.
    close: () => {
      listeners.stop();
      return listeners.destroy();
    },
  };
}

/**
 * Handles the gRPC stream that another member opens to this one. The caller introduces itself in
 * its first message, and its identity is checked once, at that point.
 */
function streamHandler(
  transport: GrpcTransport | undefined,
  { tls, onCalled }: PeerPortOptions,
  onRejected: OnRejected,
): StreamHandler {
  return (call, context) => {
    const { peerAddress, peerCertificate } = context;
    const checkCertificate: Caller['checkCertificate'] = (peerURLs) => {
      const hosts = peerURLs && toHosts(peerURLs);
      const reason = peerCertificate && tls?.checkMember(peerCertificate, hosts);
      return reason ? `${reason}; ${CERTIFICATE_REMEDY}` : null;
    };
    const onIntroduction = async (introduction: Introduction): Promise<void> => {
      if (transport === undefined) {
        if (checkCertificate(null) === null) onCalled?.(introduction);
        return stream.close({ code: Status.UNAVAILABLE, message: ProtocolText.notMemberYet });
      }
      const { fromId } = introduction;
      const answer = await transport.options.handshake.answer(introduction, {
        checkCertificate,
        isRunning: (incarnationId) => transport.getOrAddPeer(fromId).isRunning(incarnationId),
      });
      if (stream.isOver) return;
      if (answer.introduction) stream.introduce(answer.introduction);
      if (answer.refusal) {
        onRejected(peerAddress, answer.refusal.message);
        return stream.close(answer.refusal);
      }
      context.budget.onAuthenticated('');
      transport.getOrAddPeer(fromId).accept(stream, introduction);
    };
    const stream = new PeerStream(
      toMessageStream(call as StreamCall),
      (introduction) => void onIntroduction(introduction),
    );
    return {
      onMessage: (message) => stream.onMessage(message),
      onEnd: () => stream.close({ code: Status.OK, message: 'the peer ended the stream' }),
      onCancel: () => stream.onEnd('the peer closed the connection'),
    };
  };
}

function toMessageStream(call: StreamCall): MessageStream {
  return {
    outgoing: call.outgoing,
    send: (message) => call.send(message),
    // The status would wait behind the unread messages, so close the connection instead.
    end: (status) => (call.outgoing.bytes > 0 ? call.connection.memory.evict() : call.end(status)),
  };
}

/**
 * Returns the handlers of the gRPC methods that a process calls before it joins the cluster. They
 * reject a caller whose certificate is valid only for client authentication.
 */
function describeService({ describeCluster, join, tls }: PeerPortOptions, onRejected: OnRejected) {
  /**
   * Checks that the caller's certificate is valid for a member. Returns an error status if it is
   * not, and otherwise null. If `peerURLs` is given, the certificate must be valid for the member
   * with these URLs.
   */
  const check = (call: CallContext, peerURLs?: readonly string[]): CallStatus | null => {
    const hosts = peerURLs ? toHosts(peerURLs) : null;
    const reason = call.peerCertificate && tls?.checkMember(call.peerCertificate, hosts);
    if (!reason) return null;
    const message = `the caller cannot be a member: ${reason}; ${CERTIFICATE_REMEDY}`;
    onRejected(call.peerAddress, message);
    return { code: Status.PERMISSION_DENIED, message };
  };
  const methods = new Map<string, UnaryHandler>();
  const add = (path: string, handler: UnaryHandler) =>
    methods.set(path, (request, call, reply) => {
      const refusal = check(call);
      if (refusal) reply(refusal);
      else handler(request, call, reply);
    });

  add(RaftService.DescribeCluster.path, (_request, _call, reply) => {
    const cluster = describeCluster?.();
    if (cluster) reply(null, ClusterDescription.encode(cluster));
    else reply({ code: Status.UNAVAILABLE, message: ProtocolText.noClusterYet });
  });
  if (!join) return methods;
  add(JoinService.DescribeReplica.path, (_request, _call, reply) =>
    reply(null, Replica.encode(join.describe())),
  );
  add(JoinService.Admit.path, (request, call, reply) => {
    const args = AdmitArgs.decode(request);
    const refusal = check(call, args.peerURLs);
    if (refusal) return reply(refusal);
    admit(join, args).then(
      (cluster) => reply(null, ClusterDescription.encode(cluster)),
      (thrown: unknown) => reply({ code: Status.UNAVAILABLE, message: asError(thrown).message }),
    );
  });
  return methods;
}

/** Admits a replica to the cluster, after checking that its peer URLs are usable. */
async function admit(join: JoinHandler, args: AdmitArgs): Promise<ClusterDescription> {
  const { peerURLs } = args;
  if (peerURLs.length === 0 || !peerURLs.every(parseEndpoint)) {
    throw new Error('its peer URLs are not valid');
  }
  if (join.describe().peerURLs.some(isSecureUrl) && !peerURLs.every(isSecureUrl)) {
    throw new Error('it advertises a URL without TLS, but the cluster uses TLS; use https://');
  }
  return join.admit(args);
}

function toHosts(peerURLs: readonly string[]): string[] {
  return peerURLs.flatMap((url) => parseEndpoint(url)?.host ?? []);
}
