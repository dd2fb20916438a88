import type { Gathered } from '../lib/parts.js';
import { SeededMap } from '../lib/seeded-map.js';
import { checkTerm } from '../raft/messages.js';
import { type Introduction, PeerMessage } from '../rpc/generated/raftkv.raft.js';
import type { CallStatus } from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';
import { MalformedMessageError } from '../rpc/wire.js';
import {
  type Args,
  decodeMessage,
  gatherArgs,
  receivedReply,
  type Reply,
  type RpcName,
} from './messages.js';
import type { PeerMeter } from './peer-meters.js';

/**
 * Limits on the requests in flight in one direction. A request may exceed the byte limit if it is
 * the only one in flight.
 */
export const MAX_OPEN_BYTES = 64 * 1024 * 1024;
const MAX_OPEN_REQUESTS = 10_000;
/** Replies are small, so a peer that respects these limits leaves fewer bytes unread. */
const MAX_UNREAD_REPLY_BYTES = 8 * 1024 * 1024;

/**
 * How long the other end may take to introduce itself. The time is generous because the other end
 * may first have to ask its peers whether this member belongs to the cluster.
 */
const INTRODUCTION_MS = 10_000;

/**
 * One end of a gRPC stream. The stream is either a call to the peer's server or a call from the
 * peer to this server.
 */
export interface MessageStream {
  /** The messages that wait until the other end reads. `end` must discard them. */
  readonly outgoing: { readonly bytes: number };
  send(message: Gathered): unknown;
  end(status: CallStatus): void;
}

/** The peer at the other end. */
interface StreamPeer {
  readonly meter: PeerMeter;
  /**
   * Handles a request. `request` is undefined if this version of raftkv does not know the type of
   * the request. The only error that this method rejects with is MalformedMessageError.
   */
  answer(request: PeerMessage['request']): Promise<PeerMessage['response']>;
  /**
   * Called when the stream is about to be closed because the peer has sent a malformed request or
   * response.
   */
  onMalformed(reason: string): void;
  /** The stream has ended. Called once. */
  onEnd(stream: PeerStream, reason: string): void;
}

const SILENT: CallStatus = {
  code: Status.DEADLINE_EXCEEDED,
  message: 'the other end did not introduce itself in time',
};

interface OpenRequest {
  readonly name: RpcName;
  /** The term of the request, or 0 if it is not a consensus request. */
  readonly term: number;
  readonly sizeBytes: number;
  settle(reply: object | null): void;
}

/**
 * One end of a stream between two members (proto/raft.proto). Both ends send requests. Requests
 * have no timeout, so a reply is accepted no matter how late it arrives. If the other end stops
 * responding, the connection is closed, and all requests in flight on it resolve to null.
 */
export class PeerStream {
  isOver = false;
  /** The incarnation ID of the process at the other end, once it has introduced itself. */
  incarnationId: bigint | undefined;
  /** Null until both ends have introduced themselves. */
  #peer: StreamPeer | null = null;
  #isIntroduced = false;
  #lastNumber = 0;
  readonly #open = new SeededMap<number, OpenRequest>();
  readonly #sent = new Load();
  readonly #received = new Load();
  readonly #timer = setTimeout(() => this.close(SILENT), INTRODUCTION_MS).unref();

  /**
   * @param onIntroduction called with the peer's first message. It must call `begin` or close the
   *   stream
   */
  constructor(
    private readonly stream: MessageStream,
    private readonly onIntroduction: (introduction: Introduction) => void,
  ) {}

  introduce(introduction: Introduction): void {
    this.stream.send(PeerMessage.encode({ introduction }));
  }

  /** Completes the handshake. Requests are allowed from now on. */
  begin(peer: StreamPeer): void {
    clearTimeout(this.#timer);
    this.#peer = peer;
  }

  /**
   * Resolves to the reply. Resolves to null if the peer reports a failure, if the connection
   * closes, or if too many requests are in flight.
   */
  call<N extends RpcName>(name: N, args: Args<N>): Promise<Reply<N> | null> {
    const number = ++this.#lastNumber;
    const bytes = gatherArgs(name, args, number);
    if (this.isOver || !this.#sent.add(bytes.length)) {
      if (this.#peer) this.#peer.meter.sentFailures++;
      return Promise.resolve(null);
    }
    return new Promise((resolve) => {
      const settle = (reply: object | null): void => resolve(reply as Reply<N> | null);
      this.#open.set(number, {
        name,
        term: 'term' in args ? args.term : 0,
        sizeBytes: bytes.length,
        settle,
      });
      this.#send(bytes);
    });
  }

  /** Called for each message that arrives from the peer. */
  onMessage(bytes: Buffer): void {
    if (this.isOver) return;
    try {
      const { number, introduction, request, response } = decodeMessage(bytes);
      const peer = this.#peer;
      if (peer) peer.meter.receivedBytes += bytes.length;
      if (introduction) {
        if (this.#isIntroduced) throw new MalformedMessageError('received a second introduction');
        this.#isIntroduced = true;
        this.incarnationId = introduction.incarnation?.id;
        this.onIntroduction(introduction);
      } else if (!peer) {
        throw new MalformedMessageError(
          'received a message before both ends had introduced themselves',
        );
      } else if (response) {
        this.#onResponse(peer, number, response);
      } else {
        void this.#answer(peer, number, request, bytes.length);
      }
    } catch (error) {
      this.#closeIfMalformed(error);
    }
  }

  /**
   * Closes the stream if `error` reports a malformed message. The content of that message is
   * ignored.
   *
   * @throws `error` itself if it is any other kind of error
   */
  #closeIfMalformed(error: unknown): void {
    if (!(error instanceof MalformedMessageError)) throw error;
    this.#peer?.onMalformed(error.message);
    if (!this.isOver) this.close({ code: Status.INVALID_ARGUMENT, message: error.message });
  }

  close(status: CallStatus): void {
    this.stream.end(status);
    this.onEnd(status.message);
  }

  /** Called when the stream has ended. Safe to call more than once. */
  onEnd(reason: string): void {
    if (this.isOver) return;
    this.isOver = true;
    clearTimeout(this.#timer);
    for (const [number, request] of this.#open) {
      this.#open.delete(number);
      request.settle(null);
    }
    this.#peer?.onEnd(this, reason);
  }

  #onResponse(peer: StreamPeer, number: number, response: PeerMessage['response']): void {
    const request = this.#open.get(number);
    if (!request) {
      throw new MalformedMessageError(`received a response to the unknown request ${number}`);
    }
    const reply = response?.case === 'failure' ? null : receivedReply(request.name, response);
    if (reply && 'term' in reply) checkTerm(reply.term, request.term);
    if (reply === null) peer.meter.sentFailures++;
    this.#open.delete(number);
    this.#sent.remove(request.sizeBytes);
    request.settle(reply);
  }

  /** Answers one request from the peer. Several requests can be in progress at the same time. */
  async #answer(
    peer: StreamPeer,
    number: number,
    request: PeerMessage['request'],
    sizeBytes: number,
  ): Promise<void> {
    if (!this.#received.add(sizeBytes)) {
      this.close({
        code: Status.RESOURCE_EXHAUSTED,
        message: 'too many requests are in flight',
      });
      return;
    }
    try {
      const response = await peer.answer(request);
      this.#received.remove(sizeBytes);
      if (!this.isOver) this.#send(PeerMessage.encode({ number, response }));
    } catch (error) {
      this.#closeIfMalformed(error);
    }
  }

  #send(bytes: Gathered): void {
    if (this.#peer) this.#peer.meter.sentBytes += bytes.length;
    this.stream.send(bytes);
    if (this.stream.outgoing.bytes > this.#sent.bytes + MAX_UNREAD_REPLY_BYTES) {
      this.close({
        code: Status.RESOURCE_EXHAUSTED,
        message: 'the peer does not read its replies',
      });
    }
  }
}

/**
 * Counts the requests in flight in one direction. The sender and the receiver each keep such a
 * count, and the receiver's is never higher than the sender's. A sender that respects the limits
 * therefore never exceeds them at the receiver.
 */
class Load {
  #requests = 0;
  bytes = 0;

  /** Counts a request. Returns false, without counting it, if it would exceed a limit. */
  add(sizeBytes: number): boolean {
    const isFull = this.#requests >= MAX_OPEN_REQUESTS || this.bytes + sizeBytes > MAX_OPEN_BYTES;
    if (isFull && this.#requests > 0) return false;
    this.#requests++;
    this.bytes += sizeBytes;
    return true;
  }

  remove(sizeBytes: number): void {
    this.#requests--;
    this.bytes -= sizeBytes;
  }
}
