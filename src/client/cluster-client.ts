import { type Clock, SystemClock, withoutPauses } from '../lib/clock.js';
import { callChannel } from '../lib/diagnostics.js';
import type { Logger } from '../lib/logger.js';
import { is, isObject, rule, type Rules } from '../lib/options.js';
import { type Random, SystemRandom } from '../lib/random.js';
import type { Input } from '../rpc/message.js';
import type { Method } from '../rpc/service.js';
import { Authenticator, CALL, Calls } from './calls.js';
import type { Channel, ChannelStream } from './channel.js';
import { Client } from './client.js';
import { defaultTimeout } from './default-timeout.js';
import { Endpoints } from './endpoints.js';
import { aborted, checkOptions } from './errors.js';
import type {
  Answer,
  Bytes,
  CallOptions,
  Login,
  Token,
  Watcher,
  WatchRequestOptions,
} from './types.js';
import { Watches } from './watch-stream.js';
import { ResumingWatcher } from './watcher.js';

/** The options that all kinds of clients accept. */
export interface ClusterClientOptions {
  /** Timeout for connecting to one endpoint, in milliseconds. Default: 2000. */
  readonly dialTimeoutMs?: number;
  /** Timeout of a call, in milliseconds. Default: 5000. */
  readonly commandTimeoutMs?: number;
  /**
   * The credentials, if authentication is enabled. With a user and password, the client renews its
   * token automatically. It cannot renew a token that is passed directly.
   */
  readonly auth?: Login | Token | undefined;
  /** Default: the system clock. @experimental */
  readonly clock?: Clock;
  /**
   * The source of jitter for the reconnect backoff. Default: the system's random numbers.
   * @experimental
   */
  readonly random?: Random;
  /** Receives the warnings of the client. @internal */
  readonly logger?: Logger;
}

/** Validates the option `auth`, which must be a `Login` or a `Token`. */
const AUTH = rule('{ username, password } or { token } with string values', (value) => {
  if (!isObject(value)) return false;
  const names = Object.keys(value).sort().join();
  const areStrings = Object.values(value).every((field) => typeof field === 'string');
  return areStrings && (names === 'password,username' || names === 'token');
});

const WATCH: Rules<WatchRequestOptions> = {
  rangeEnd: is.bytes,
  startRevision: is.integer,
  prevKv: is.boolean,
  noPut: is.boolean,
  noDelete: is.boolean,
  progressNotify: is.boolean,
  reportsCreation: is.boolean,
  signal: is.signal,
};

export const CLUSTER_CLIENT: Rules<ClusterClientOptions> = {
  dialTimeoutMs: is.number,
  commandTimeoutMs: is.number,
  auth: AUTH,
  clock: is.object,
  random: is.object,
  logger: is.object,
};

/** A client that switches to another member when the member that it uses fails. */
export class ClusterClient extends Client {
  readonly #calls: Calls;
  readonly #watches: Watches;
  readonly #closed = new AbortController();

  /**
   * @param channels one channel per endpoint. Closing the client closes these channels.
   * @throws ClientError CLIENT_BAD_ENDPOINT if `channels` is empty
   * @internal
   */
  constructor(channels: readonly Channel[], options: ClusterClientOptions = {}) {
    super();
    checkOptions('a client', options, CLUSTER_CLIENT);
    const {
      dialTimeoutMs = 2_000,
      commandTimeoutMs = 5_000,
      auth,
      random = new SystemRandom(),
    } = options;
    const clock = withoutPauses(options.clock ?? new SystemClock());
    const endpoints = new Endpoints(channels, clock, dialTimeoutMs, options.logger);
    this.#calls = new Calls(
      clock,
      random,
      endpoints,
      auth && new Authenticator(auth),
      defaultTimeout(commandTimeoutMs),
    );
    this.#watches = new Watches(this.#calls, this.closed);
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  override call<Request, Response>(
    method: Method<Request, Response>,
    request: Input<Request>,
    options?: CallOptions,
  ): Promise<Answer<Response>> {
    const call = () => this.#calls.call(method, request, options);
    if (!callChannel.hasSubscribers) return call();
    return callChannel.tracePromise(call, { method: method.path, request });
  }

  /**
   * Calls a method that returns a stream of responses, such as `MaintenanceService.Snapshot`.
   * `onResponse` must process each response synchronously, because there is no flow control. By
   * default the call has no timeout. Rejects with ClientError, or with the error that `onResponse`
   * throws.
   */
  async receive<Request, Response>(
    method: Method<Request, Response>,
    request: Input<Request>,
    onResponse: (response: Response) => void,
    options: CallOptions = {},
  ): Promise<void> {
    checkOptions('receive', options, CALL);
    const onMessage = (message: Buffer): void => onResponse(method.response.decode(message));
    const bytes = method.request.encode(request);
    const onOpen = (stream: ChannelStream): void => {
      stream.send(bytes);
      stream.end();
    };
    return this.#calls.stream(method, options, onOpen, onMessage);
  }

  override watch(key: Bytes, options: WatchRequestOptions = {}): Watcher {
    checkOptions('watch', options, WATCH);
    if (this.closed.aborted) throw aborted('');
    return new ResumingWatcher(this.#watches, this.closed, key, options);
  }

  override close(): void {
    this.#closed.abort();
    for (const { channel } of this.#calls.endpoints.all) channel.close();
  }
}
