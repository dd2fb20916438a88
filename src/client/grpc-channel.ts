import * as grpc from '@grpc/grpc-js';
import { isResolving } from '../lib/names.js';
import { onAnyAbort } from '../lib/on-abort.js';
import { MaintenanceService } from '../rpc/generated/etcdserverpb.js';
import { Status } from '../rpc/status.js';
import { TlsChannelCredentials } from '../tls/channel-credentials.js';
import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from './channel.js';
import { aborted, CLIENT_PORT_HINT, ClientError, unlessAborted, unreachable } from './errors.js';
import { toGrpcTarget } from './grpc-resolver.js';
import { createTlsSource, type TlsOptions } from './tls-options.js';

/**
 * The interval between keepalive pings. It is above 5 s because an etcd server closes the
 * connection if a client pings more often than every 5 s.
 */
const KEEPALIVE_TIME_MS = 5_500;
const KEEPALIVE_TIMEOUT_MS = 3_000;
/**
 * The timeout of the call that `#connectionError` makes to find out why connecting failed. That
 * call returns immediately unless this process is stalled.
 */
const CONNECTION_ERROR_MS = 2_000;
/** How often a connection attempt checks whether it is still waiting for a DNS lookup. */
const LOOKUP_POLL_MS = 250;

const CHANNEL_OPTIONS: grpc.ClientOptions = {
  // No limit here, because the server already limits the size of responses.
  'grpc.max_receive_message_length': -1,
  // Disable gRPC's own retries, because calls.ts decides which calls can be repeated.
  'grpc.enable_retries': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 1_000,
  'grpc.use_local_subchannel_pool': 1,
  // Detects dead connections while calls or streams wait for a response.
  'grpc.keepalive_time_ms': KEEPALIVE_TIME_MS,
  'grpc.keepalive_timeout_ms': KEEPALIVE_TIMEOUT_MS,
};

const asIs = (bytes: Uint8Array): Buffer => bytes as Buffer;

/** A gRPC connection to one endpoint. Connects at the first call. */
export class GrpcChannel implements Channel {
  readonly #client: grpc.Client;
  readonly #host: string;
  readonly #closed = new AbortController();

  /**
   * @param tls the TLS settings. They apply to https endpoints and to endpoints without a scheme
   * @throws ClientError CLIENT_BAD_ENDPOINT
   */
  constructor(
    readonly endpoint: string,
    tls: TlsOptions | null = null,
  ) {
    const { target, host, isSecure } = parseEndpoint(endpoint);
    const source = createTlsSource(tls ?? {});
    const credentials =
      (isSecure ?? tls !== null)
        ? new TlsChannelCredentials({
            source,
            verifies: !tls?.insecureSkipVerify,
            host: tls?.serverName ?? host,
            allowed: { commonNames: [], hostnames: [] },
          })
        : grpc.credentials.createInsecure();
    this.#host = host;
    this.#client = new grpc.Client(target, credentials, CHANNEL_OPTIONS);
  }

  get isConnected(): boolean {
    if (this.#closed.signal.aborted) return false;
    return this.#client.getChannel().getConnectivityState(false) === grpc.connectivityState.READY;
  }

  /**
   * Waits until the channel is connected. Rejects as soon as a connection attempt fails, or after
   * `timeoutMs`. A slow DNS lookup extends the wait up to `maxMs`.
   */
  async ready(timeoutMs: number, signal?: AbortSignal, maxMs = timeoutMs): Promise<void> {
    let deadline = Date.now() + timeoutMs;
    const lastDeadline = Date.now() + Math.max(timeoutMs, maxMs);
    for (;;) {
      if (this.#closed.signal.aborted) throw aborted(this.endpoint);
      if (signal?.aborted) throw aborted(this.endpoint, signal);
      const channel = this.#client.getChannel();
      const state = channel.getConnectivityState(true);
      if (state === grpc.connectivityState.READY) return;
      if (state === grpc.connectivityState.TRANSIENT_FAILURE) {
        throw unreachable(this.endpoint, await this.#connectionError());
      }
      const waitsForDns = isResolving(this.#host);
      if (waitsForDns) deadline = Math.min(Date.now() + timeoutMs, lastDeadline);
      if (Date.now() >= deadline) {
        const reason = waitsForDns ? 'DNS does not answer' : `no connection within ${timeoutMs} ms`;
        throw unreachable(this.endpoint, reason);
      }
      const wakeAt = Math.min(deadline, Date.now() + LOOKUP_POLL_MS);
      const changed = new Promise((resolve) =>
        channel.watchConnectivityState(state, wakeAt, resolve),
      );
      await unlessAborted(changed, signal);
    }
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      if (this.#isOver(call)) throw CANCELLED;
      const onEnd = (failure: grpc.ServiceError | null, response?: Buffer): void => {
        release();
        if (response !== undefined) return resolve(response);
        const { code = Status.INTERNAL, details = 'the response is missing' } = failure ?? {};
        // etcd 3.7 cancels a call at its deadline, sometimes before the client's own timer fires.
        // Report such a cancellation as a timeout.
        const isLate = failure?.code === grpc.status.CANCELLED && !this.#isOver(call);
        reject(new ChannelError(isLate ? Status.DEADLINE_EXCEEDED : code, details));
      };
      const active = this.#client.makeUnaryRequest(
        call.path,
        asIs,
        asIs,
        request,
        createMetadata(call),
        { deadline: Date.now() + call.timeoutMs },
        onEnd,
      );
      const release = this.#cancelAtEnd(active, call);
    });
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    if (this.#isOver(call)) throw CANCELLED;
    const active = this.#client.makeBidiStreamRequest(call.path, asIs, asIs, createMetadata(call), {
      deadline: Date.now() + call.timeoutMs,
    });
    const release = this.#cancelAtEnd(active, call);
    let isOver = false;
    active.on('data', (message: Buffer) => {
      if (!isOver) listener.onMessage(message);
    });
    // Ignore the error event, because the status event reports the same errors.
    active.on('error', () => undefined);
    active.on('status', ({ code, details }: grpc.StatusObject) => {
      release();
      if (!isOver) listener.onEnd(code === grpc.status.OK ? null : new ChannelError(code, details));
      isOver = true;
    });
    return {
      send: (message) => isOver || active.write(message),
      end: () => void active.end(),
      cancel: () => {
        isOver = true;
        cancelTwice(active);
      },
    };
  }

  close(): void {
    if (this.#closed.signal.aborted) return;
    this.#closed.abort();
    this.#client.close();
  }

  #isOver({ signal }: ChannelCall): boolean {
    return this.#closed.signal.aborted || signal?.aborted === true;
  }

  /**
   * Cancels the call when its signal fires, or when the channel is closed. Returns a function that
   * removes the listeners.
   */
  #cancelAtEnd(active: grpc.Call, { signal }: ChannelCall): () => void {
    return onAnyAbort([this.#closed.signal, signal], () => cancelTwice(active));
  }

  /**
   * Finds out why the connection failed. A gRPC channel does not expose the reason, but the error
   * of a failed call does, so this method makes a call. It uses the Status RPC, so that the call is
   * harmless if it happens to succeed.
   */
  async #connectionError(): Promise<string> {
    const call = { path: MaintenanceService.Status.path, timeoutMs: CONNECTION_ERROR_MS };
    const text = await this.unary(call, Buffer.alloc(0)).then(
      () => '',
      ({ message }: Error) => message,
    );
    return explain(
      /Last error: (?:Error: )?(.*?)(?:\. Resolution note:.*)?$/s.exec(text)?.[1] ?? text,
    );
  }
}

const CANCELLED = new ChannelError(Status.CANCELLED, 'the call was cancelled before it was sent');

/**
 * Cancels a call now and again a little later. The second cancellation is needed because grpc-js
 * sends a call a few microtasks after creating it, even if the call was cancelled in between.
 */
function cancelTwice(call: grpc.Call): void {
  call.cancel();
  setImmediate(() => call.cancel());
}

function createMetadata(call: ChannelCall): grpc.Metadata {
  const metadata = new grpc.Metadata();
  if (call.requireLeader) metadata.set('hasleader', 'true');
  if (call.token !== undefined) metadata.set('token', call.token);
  return metadata;
}

/**
 * Parses `host:port`, with or without `http://` or `https://` in front.
 *
 * @returns `target`, the address in gRPC's syntax; `host`, without the brackets of an IPv6 address;
 *   and `isSecure`, which is true for https and false for http. If the endpoint has no scheme,
 *   `isSecure` is null, and TLS is used if the client has TLS options
 * @throws ClientError CLIENT_BAD_ENDPOINT
 */
function parseEndpoint(endpoint: string) {
  const refuse = (why: string): never => {
    throw new ClientError('CLIENT_BAD_ENDPOINT', `endpoint "${endpoint}": ${why}`, { endpoint });
  };
  if (/^unixs:/i.test(endpoint)) return refuse('TLS needs a host; use https://host:port');
  if (/^unix:/i.test(endpoint)) return { target: endpoint, host: '', isSecure: false };
  const parts = /^(?:(https?):\/\/)?(\[[0-9a-fA-F:.%]+\]|[^/:@?#[\]\s]+):(\d{1,5})\/?$/i.exec(
    endpoint,
  );
  if (parts === null) return refuse('expected host:port, such as 127.0.0.1:2379');
  const [, scheme, host = '', port = ''] = parts;
  if (Number(port) > 65_535) return refuse('the port must be at most 65535');
  return {
    target: toGrpcTarget(`${host}:${port}`),
    host: host.replace(/^\[|\]$/g, ''),
    isSecure: scheme === undefined ? null : scheme.toLowerCase() === 'https',
  };
}

/**
 * Explanations for common system errors. Failed TLS handshakes need no explanation, because their
 * messages are already readable.
 */
const EXPLANATIONS = new Map([
  [/ECONNREFUSED/, 'connection refused'],
  [/ENOTFOUND/, 'this host name is not known'],
  [/EAI_AGAIN/, 'the DNS lookup of this host name failed'],
  [/EHOSTUNREACH|ENETUNREACH/, 'no route to this host'],
  [
    /^Failed to connect|socket hang up|Connection closed|ECONNRESET|EPIPE/,
    'the peer closed the connection; it may require TLS (https://) or a different certificate',
  ],
  [/the peer does not use TLS/, 'the peer does not use TLS; use http:// to connect without it'],
  [
    // Matches the error that Node reports if the server's first bytes are not HTTP/2, and the error
    // of a TLS handshake that did not negotiate HTTP/2.
    /^Protocol error|the peer answers in HTTP\/1\.1/,
    'this port does not serve gRPC; is it a replica that is waiting to join ' +
      '(see `raftkv status`), a proxy that supports only HTTP/1.1, ' +
      `a metrics port, or another program? ${CLIENT_PORT_HINT}`,
  ],
]);

function explain(text: string): string {
  for (const [pattern, explanation] of EXPLANATIONS) if (pattern.test(text)) return explanation;
  return text.replaceAll(/\s+/g, ' ') || 'no connection';
}
