/** The error of a failed call, with the gRPC status code and the server's message. */
export class ChannelError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

export interface ChannelCall {
  /** Full method path, such as `/etcdserverpb.KV/Put`. */
  readonly path: string;
  /** The timeout of the call, or Infinity for none. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /**
   * Sends the metadata `hasleader: true`: the member fails the call, or ends the stream, while it
   * has no leader.
   */
  readonly requireLeader?: boolean | undefined;
  /** The token of the authenticated user (metadata `token`). */
  readonly token?: string | undefined;
}

/** The client's end of a stream. */
export interface ChannelStream {
  send(message: Uint8Array): void;
  /** Half-closes the stream: the client sends no more messages. */
  end(): void;
  /** Cancels the stream. The listener is not called afterwards. */
  cancel(): void;
}

export interface ChannelStreamListener {
  onMessage(message: Buffer): void;
  /**
   * `error` is null if the server ended the stream with status OK. Called at most once, and never
   * after cancel().
   */
  onEnd(error: ChannelError | null): void;
}

/**
 * A connection to one member: gRPC over the network, or a local protocol to the member of an
 * embedded node. Both use the encoded protobuf messages of etcd's API, so the same client works
 * with both.
 */
export interface Channel {
  /** The name of the endpoint in errors. */
  readonly endpoint: string;
  /** Whether a call can be sent without connecting first. */
  readonly isConnected: boolean;
  /**
   * Connects without sending a request. Rejects with ClientError CLIENT_UNREACHABLE or
   * CLIENT_ABORTED.
   *
   * @param maxMs a slow lookup of the host name extends `timeoutMs` up to this time
   */
  ready(timeoutMs: number, signal?: AbortSignal, maxMs?: number): Promise<void>;
  /** Rejects with ChannelError, or with ClientError if the request was not sent. */
  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer>;
  /** Throws ClientError or ChannelError if the stream cannot be opened. */
  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream;
  /** Cancels all calls and streams. Later calls fail. */
  close(): void;
}
