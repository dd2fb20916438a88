import { randomInt } from 'node:crypto';
import * as grpc from '@grpc/grpc-js';
import { SystemClock, withoutPauses } from '../lib/clock.js';
import { Deadlines } from '../lib/deadlines.js';
import { isResolving } from '../lib/names.js';
import { onAbort } from '../lib/on-abort.js';
import { countLongPauses } from '../lib/pauses.js';
import { AuthService, MaintenanceService } from '../rpc/generated/etcdserverpb.js';
import { TlsChannelCredentials } from '../tls/channel-credentials.js';
import {
  type Channel,
  type ChannelCall,
  type ChannelStream,
  type ChannelStreamListener,
  isAnswer,
} from './channel.js';
import {
  aborted,
  CLIENT_PORT_HINT,
  ClientError,
  noAnswer,
  NOT_GRPC,
  SILENT_HINT,
  unlessAborted,
  unlessLate,
  unreachable,
} from './errors.js';
import { GrpcConnection } from './grpc-connection.js';
import { sessionOf } from './grpc-internals.js';
import { FIRST_ADDRESS, SOCKET_SIGNAL, toGrpcTarget } from './grpc-resolver.js';
import { adaptReceiveWindow } from './receive-window.js';
import { createTlsSource, type TlsOptions } from './tls-options.js';

/**
 * The interval between keepalive pings. It is above 5 s because an etcd server closes the
 * connection if a client pings more often than every 5 s.
 */
const KEEPALIVE_TIME_MS = 5_500;
const KEEPALIVE_TIMEOUT_MS = 3_000;
/** A stopping member cannot be pinged. By default, it has this long to complete its calls. */
const STOPPING_TIMEOUT_MS = 10_000;
/**
 * The timeout of the call that `#connectionError` makes to find out why connecting failed. That
 * call returns immediately unless this process is stalled.
 */
const CONNECTION_ERROR_MS = 2_000;
/** How often a connection attempt checks whether it is still waiting for a DNS lookup. */
const LOOKUP_POLL_MS = 250;
/**
 * A load balancer can send a new connection to the same member. So `reconnect` dials several times,
 * and waits this long after each dial. Earlier dials continue meanwhile.
 */
const DIAL_WAITS_MS = [200, 200, 400, 400, 800, 1_000];
/** Before each dial, the current connection gets this long to show that it works after all. */
const HEAD_START_MS = 100;
/** After a long pause of this process, calls wait at most this long for a working connection. */
const CHECK_AFTER_PAUSE_MS = 1_000;

const CHANNEL_OPTIONS: grpc.ClientOptions = {
  // No limit here, because the server already limits the size of responses.
  'grpc.max_receive_message_length': -1,
  // Disable gRPC's own retries, because calls.ts decides which calls can be repeated.
  'grpc.enable_retries': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.enable_channelz': 0,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 1_000,
  'grpc.use_local_subchannel_pool': 1,
  // Detects dead connections while calls or streams wait for a response.
  'grpc.keepalive_time_ms': KEEPALIVE_TIME_MS,
  // `#adaptSession` enforces KEEPALIVE_TIMEOUT_MS, unless grpc-js has reconnected during a call.
  'grpc.keepalive_timeout_ms': 60_000,
};

/** A gRPC connection to one endpoint. Connects at the first call. */
export class GrpcChannel implements Channel {
  readonly #host: string;
  readonly #closed = new AbortController();
  readonly #open: (options?: grpc.ChannelOptions) => GrpcConnection;
  readonly #timeouts = new Deadlines(withoutPauses(new SystemClock()));
  readonly #adaptedSessions = new WeakSet();
  #connection: GrpcConnection;
  #isReconnecting = false;
  /** New calls wait for the first dial of `reconnect`, which usually finds a working member. */
  #firstDial: Promise<void> | null = null;
  /** Random, so that the clients of a failed member do not all move to the same address. */
  #firstAddress = randomInt(2 ** 16);
  #longPauses = countLongPauses();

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
    this.#open = (options) =>
      new GrpcConnection(
        (newSignal) =>
          new grpc.Client(target, credentials, {
            ...CHANNEL_OPTIONS,
            ...options,
            [SOCKET_SIGNAL]: newSignal,
          }),
        this.#closed.signal,
        () => void this.#replace(),
      );
    this.#connection = this.#open();
  }

  get isConnected(): boolean {
    this.#checkAfterPause();
    if (this.#closed.signal.aborted || this.#firstDial) return false;
    return this.#connection.isConnected;
  }

  get session(): object | undefined {
    return sessionOf(this.#connection.channel);
  }

  /**
   * Waits until the channel is connected. Rejects as soon as a connection attempt fails, or after
   * `timeoutMs`. A slow DNS lookup extends the wait up to `maxMs`.
   */
  async ready(timeoutMs: number, signal?: AbortSignal, maxMs = timeoutMs): Promise<void> {
    const { clock } = this.#timeouts;
    let deadline = clock.now() + timeoutMs;
    const lastDeadline = clock.now() + Math.max(timeoutMs, maxMs);
    this.#checkAfterPause();
    if (this.#firstDial) {
      const late = () => noAnswer(this.endpoint);
      await unlessLate(this.#firstDial, signal, this.#timeouts, lastDeadline, late);
    }
    for (;;) {
      if (this.#closed.signal.aborted) throw aborted(this.endpoint);
      if (signal?.aborted) throw aborted(this.endpoint, signal);
      const { channel } = this.#connection;
      const state = channel.getConnectivityState(true);
      if (state === grpc.connectivityState.READY) return;
      if (state === grpc.connectivityState.TRANSIENT_FAILURE) {
        throw unreachable(this.endpoint, await this.#connectionError());
      }
      const waitsForDns = isResolving(this.#host);
      if (waitsForDns) deadline = Math.min(clock.now() + timeoutMs, lastDeadline);
      if (clock.now() >= deadline) {
        const reason = waitsForDns
          ? 'DNS does not answer'
          : `no connection within ${Math.round(timeoutMs)} ms; ${SILENT_HINT}`;
        throw unreachable(this.endpoint, reason);
      }
      const waitMs = Math.min(deadline - clock.now(), LOOKUP_POLL_MS);
      const changed = new AbortController();
      // grpc-js compares with `new Date()`, which differs from a mocked `Date.now`.
      const wakeAt = new Date().getTime() + waitMs;
      channel.watchConnectivityState(state, wakeAt, () => changed.abort(null));
      // The sleep also ends if fake timers have stopped the timer of grpc-js.
      await unlessAborted(clock.sleep(waitMs, changed.signal), signal);
    }
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    this.#adaptSession();
    return this.#connection.unary(call, request);
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    this.#adaptSession();
    return this.#connection.stream(call, listener);
  }

  reconnect(onReplaced: () => void, holdMs?: number): void {
    const suspect = this.#connection;
    void this.#replace(suspect, holdMs).then(() => {
      if (this.#connection === suspect) return;
      onReplaced();
      suspect.moveCalls();
    });
  }

  close(): void {
    if (this.#closed.signal.aborted) return;
    this.#closed.abort();
    this.#connection.retire();
  }

  /** Must be called before each call, because grpc-js may have reconnected. */
  #adaptSession(): void {
    const session = sessionOf(this.#connection.channel);
    if (session === undefined || session.destroyed || this.#adaptedSessions.has(session)) return;
    this.#adaptedSessions.add(session);
    adaptReceiveWindow(session);
    // The timer of grpc-js counts a pause of this process, and fires before the answer is read.
    const sendPing = session.ping.bind(session);
    const ping = (onEnd: (error: Error | null) => void): boolean => {
      const timeoutMs = session.closed ? STOPPING_TIMEOUT_MS : KEEPALIVE_TIMEOUT_MS;
      const deadline = this.#timeouts.clock.now() + timeoutMs;
      const timer = this.#timeouts.add({ deadline, onDeadline: () => onEnd(noAnswer()) });
      // After a GOAWAY, Node.js would cancel the ping, and grpc-js would drop the remaining calls.
      if (session.closed && !session.destroyed) {
        session.once('close', () => this.#timeouts.delete(timer));
        return true;
      }
      return sendPing((error) => {
        this.#timeouts.delete(timer);
        onEnd(error);
      });
    };
    Object.assign(session, { ping });
  }

  /**
   * The server may have closed the connection while this process was frozen. A write would then
   * fail with an unknown outcome, so calls wait until the connection is checked or replaced.
   */
  #checkAfterPause(): void {
    const longPauses = countLongPauses();
    if (longPauses === this.#longPauses || this.#closed.signal.aborted) return;
    this.#longPauses = longPauses;
    if (this.#connection.isConnected) this.reconnect(() => undefined, CHECK_AFTER_PAUSE_MS);
  }

  /**
   * Replaces the connection, unless no dial succeeds, for example because DNS is down.
   * @param suspect the current connection, if it should stay in case that its member works
   * @param holdMs how long new calls wait for the first dial. Default: until the second dial
   */
  async #replace(suspect?: GrpcConnection, holdMs?: number): Promise<void> {
    if (this.#isReconnecting) return;
    this.#isReconnecting = true;
    const over = new AbortController();
    const removeListener = onAbort(this.#closed.signal, () => over.abort(null));
    for (const [position, waitMs] of DIAL_WAITS_MS.entries()) {
      if (over.signal.aborted) break;
      const dial = this.#dial(over, suspect);
      const waited = new SystemClock().sleep(waitMs, over.signal);
      if (position === 0) {
        const held = new SystemClock().sleep(holdMs ?? waitMs, over.signal);
        this.#firstDial = Promise.race([dial, held]).finally(() => (this.#firstDial = null));
      }
      await waited;
    }
    over.abort(null);
    removeListener();
    this.#isReconnecting = false;
  }

  /** Opens a connection. Aborts `over` if either that connection or `suspect` works. */
  async #dial(over: AbortController, suspect?: GrpcConnection): Promise<void> {
    const { signal } = over;
    if (suspect) {
      const checked = isWorking(suspect, signal).then((works) => works && over.abort(null));
      await Promise.race([checked, new SystemClock().sleep(HEAD_START_MS, signal)]);
      if (signal.aborted) return;
    }
    const connection = this.#open({ [FIRST_ADDRESS]: this.#firstAddress++ });
    if (!(await isWorking(connection, signal)) || signal.aborted) return connection.retire();
    this.#connection.retire();
    this.#connection = connection;
    over.abort(null);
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

function isWorking(connection: GrpcConnection, signal: AbortSignal): Promise<boolean> {
  // This method needs no token, and only a member that reaches the majority answers it.
  const { path } = AuthService.AuthStatus;
  const call = { path, timeoutMs: Infinity, requireLeader: true, signal };
  return connection.unary(call, Buffer.alloc(0)).then(() => true, isAnswer);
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
    'the peer closed the connection; it may be a peer port (2380 by default) instead of a ' +
      'client port, or require TLS (https://) or a different certificate',
  ],
  [/the peer does not use TLS/, 'the peer does not use TLS; use http:// to connect without it'],
  [
    // Matches the error that Node reports if the server's first bytes are not HTTP/2, and the error
    // of a TLS handshake that did not negotiate HTTP/2.
    /^Protocol error|the peer answers in HTTP\/1\.1/,
    `${NOT_GRPC}; is it a replica that is starting or waiting to join ` +
      '(see `raftkv status`), a proxy that supports only HTTP/1.1, ' +
      `a metrics port, or another program? ${CLIENT_PORT_HINT}`,
  ],
]);

function explain(text: string): string {
  for (const [pattern, explanation] of EXPLANATIONS) if (pattern.test(text)) return explanation;
  return text.replaceAll(/\s+/g, ' ') || 'no connection';
}
