import { EtcdError, ProtocolText, Status } from '../rpc/status.js';

/** The error of a failed call, with the gRPC status code and the server's message. */
export class ChannelError extends Error {
  /** @param detail see `CallStatus`. Other messages stay as they are, to be recognized later */
  constructor(
    readonly status: number,
    message: string,
    readonly detail?: string,
  ) {
    super(detail && message === ProtocolText.replyTooLarge ? `${message}: ${detail}` : message);
  }
}

export const CANCELLED = new ChannelError(Status.CANCELLED, 'the call was cancelled');

/** Ends a call that can continue on a new connection. The endpoint has not failed. */
export const MOVED = new ChannelError(Status.UNAVAILABLE, 'the connection was replaced');

/** Whether a call has failed with an answer that shows that the member is working. */
export function isAnswer(thrown: unknown): boolean {
  if (!(thrown instanceof ChannelError) || thrown.message === EtcdError.notForLearners) {
    return false;
  }
  return thrown.status !== Status.UNAVAILABLE && thrown.status !== Status.DEADLINE_EXCEEDED;
}

export interface ChannelCall {
  /** Full method path, such as `/etcdserverpb.KV/Put`. */
  readonly path: string;
  /** The timeout of the call, or Infinity for none. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /**
   * Whether to send the metadata `hasleader: true`. With this metadata, a member that has no leader
   * fails the call or ends the stream.
   */
  readonly requireLeader?: boolean | undefined;
  /** Whether the call waits for an event, such as the release of a lock. */
  readonly isBlocking?: boolean | undefined;
  /** Whether a cancellation must stop the transfer of the response without delay. */
  readonly resetsAtOnce?: boolean;
  /** Whether the caller repeats the call if `reconnect` ends it with `MOVED`. */
  readonly isMovable?: boolean;
  /** The token of the authenticated user. It is sent in the metadata field `token`. */
  readonly token?: string | undefined;
}

/** The client's end of a stream. */
export interface ChannelStream {
  send(message: Uint8Array): void;
  /** Half-closes the stream: the client sends no more messages. */
  end(): void;
  /** Cancels the stream. The listener is not called afterwards. */
  cancel(): void;
  /**
   * How many bytes of a partly received message have yet to arrive, or 0. Only a stream over the
   * network has this method.
   */
  missingBytes?(): number;
}

export interface ChannelStreamListener {
  onMessage(message: Buffer): void;
  /**
   * Called when the stream ends. `error` is null if the server ended the stream with status OK.
   * This method is called at most once, and never after cancel().
   */
  onEnd(error: ChannelError | null): void;
}

/**
 * A connection to one member. It uses either gRPC over the network or, for the member of an
 * embedded node, a local protocol. Both kinds carry the encoded protobuf messages of etcd's API, so
 * the same client works with both.
 */
export interface Channel {
  /** The endpoint's name, as shown in error messages. */
  readonly endpoint: string;
  /** Whether a call can be sent without connecting first. */
  readonly isConnected: boolean;
  /** Identifies the current network connection. A channel within the process has none. */
  readonly session?: object | undefined;
  /** True if a call costs so little that gets would be slower if they shared requests. */
  readonly hasCheapCalls?: boolean;
  /**
   * Connects without sending a request. Rejects with ClientError CLIENT_UNREACHABLE,
   * CLIENT_TIMEOUT or CLIENT_ABORTED.
   *
   * @param maxMs the time limit that applies instead of `timeoutMs` if the DNS lookup is slow
   */
  ready(timeoutMs: number, signal?: AbortSignal, maxMs?: number): Promise<void>;
  /**
   * Sends a request and resolves to the response. Rejects with ChannelError if the call fails, or
   * with ClientError if the request could not be sent at all.
   */
  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer>;
  /** Throws ClientError or ChannelError if the stream cannot be opened. */
  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream;
  /**
   * Unless the current member works, looks for another one behind the same endpoint, and sends
   * later calls there. A channel that always reaches the same member lacks this method.
   */
  reconnect?(onReplaced: () => void): void;
  /** Cancels all calls and streams. Later calls fail. */
  close(): void;
}
