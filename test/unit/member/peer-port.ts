import { GrpcClient } from '../../../src/http2/client.js';
import { MAX_MESSAGE_BYTES } from '../../../src/lib/limits.js';
import { Member } from '../../../src/member/member.js';
import { PeerMessage, RaftService } from '../../../src/rpc/generated/raftkv.raft.js';
import type { CallStatus } from '../../../src/rpc/handlers.js';
import { createTransport } from '../../../src/testing/simulation/network.js';
import { dial } from '../../../src/transport/dial.js';
import { encodeArgs, type RpcName, type Rpcs } from '../../../src/transport/messages.js';
import { startPeerServer } from '../../../src/transport/server.js';
import { GrpcTransport } from '../../../src/transport/transport.js';
import { until } from '../../support/until.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { campaign } from '../raft/support/node-control.js';
import type { Cleanup } from '../storage/fixtures.js';
import { knowing, testHandshake } from '../transport/member.js';
import { agreeingPeers, memberHome, peers } from './support.js';

export const MEMBER = 1n;
export const HONEST = 2n;
export const HOSTILE = 3n;
export const VOTERS = [MEMBER, HONEST, HOSTILE];

/** One stream of a peer to a peer port. It sends whatever it is given. */
export class RawPeer {
  /** Null while the stream is open. */
  status: CallStatus | null = null;
  readonly ended: Promise<CallStatus>;
  /** Called with each request of the member. */
  onRequest: (message: PeerMessage) => void = () => {};
  readonly #call: ReturnType<GrpcClient['stream']>;
  /** By the number of the request. The introduction has 0. */
  readonly #waiting = new Map<number, (message: PeerMessage) => void>();
  #lastNumber = 0;

  constructor(
    url: string,
    readonly id: bigint,
  ) {
    const client = new GrpcClient({
      dial: (signal) => dial(url, {}, signal),
      maxMessageBytes: MAX_MESSAGE_BYTES,
    });
    let onEnd!: (status: CallStatus) => void;
    this.ended = new Promise<CallStatus>((resolve) => (onEnd = resolve)).then((status) => {
      client.close();
      return (this.status = status);
    });
    const onMessage = (bytes: Buffer): void => {
      const message = PeerMessage.decode(bytes);
      if (message.request) this.onRequest(message);
      else this.#waiting.get(message.number)?.(message);
    };
    this.#call = client.stream(RaftService.Stream.path, { onMessage, onEnd });
  }

  async introduce(isForEntries = false): Promise<this> {
    const introduction = testHandshake(this.id).introduce(MEMBER, isForEntries);
    this.send(PeerMessage.encode({ introduction }));
    await this.#responseTo(0);
    return this;
  }

  send(bytes: Buffer): void {
    if (this.status === null) this.#call.send(bytes);
  }

  /** Resolves to the response, or to undefined when the stream ends first. */
  ask<N extends RpcName>(name: N, args: Rpcs[N]['args']): Promise<PeerMessage['response']> {
    const number = ++this.#lastNumber;
    this.send(encodeArgs(name, args, number));
    return this.#responseTo(number);
  }

  #responseTo(number: number): Promise<PeerMessage['response']> {
    return new Promise((resolve) => {
      this.#waiting.set(number, ({ response }) => resolve(response));
      void this.ended.then(() => resolve(undefined));
    });
  }
}

/**
 * Starts a real member behind its peer port. As leader it commits with HONEST, which accepts all
 * entries. As follower it knows no leader yet. Its requests to HOSTILE use the streams that the
 * test opens.
 */
export async function startBehindPeerPort(t: Cleanup, role: 'leader' | 'follower') {
  const lines: LogLine[] = [];
  const logger = recordingLogger(lines);
  const handshake = testHandshake(MEMBER, {}, () => knowing(HONEST, HOSTILE));
  const grpc = new GrpcTransport({ memberId: MEMBER, handshake, logger });
  const honest = role === 'leader' ? agreeingPeers : peers();
  const transport = createTransport((rpc, peer, args, timeoutMs) =>
    (peer === HOSTILE ? grpc : honest)[rpc](peer, args, timeoutMs),
  );
  const home = await memberHome(t, VOTERS);
  const started = await home.start(transport, {}, { logger });
  const { member } = started;
  const server = await startPeerServer(grpc, {
    listenUrls: ['http://127.0.0.1:0'],
    handler: member.peerHandler,
  });
  t.after(() => {
    grpc.close();
    return server.close();
  });
  if (role === 'leader') {
    campaign(Member.inspect(member).node);
    await until('the incarnation is published', () => member.isPublished);
  }
  const url = server.addresses[0] as string;
  const connect = (id: bigint, isForEntries = false) =>
    new RawPeer(url, id).introduce(isForEntries);
  return { ...started, home, lines, url, connect };
}
