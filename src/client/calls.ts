import { backoffMs } from '../lib/backoff.js';
import type { TimeoutClock } from '../lib/clock.js';
import { Deadlines } from '../lib/deadlines.js';
import { asError, withCaller } from '../lib/errors.js';
import { is, type Rules } from '../lib/options.js';
import type { Random } from '../lib/random.js';
import {
  AuthService,
  KVService,
  type RangeRequest,
  type ResponseHeader,
} from '../rpc/generated/etcdserverpb.js';
import type { Input } from '../rpc/message.js';
import type { Method } from '../rpc/service.js';
import { Status } from '../rpc/status.js';
import { Batches, isUnbounded } from './batches.js';
import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  MOVED,
} from './channel.js';
import { type Endpoint, type Endpoints, MIN_ATTEMPT_MS } from './endpoints.js';
import {
  aborted,
  checkOptions,
  ClientError,
  isTokenError,
  noAnswer,
  STREAM_REFUSED,
  toClientError,
  unlessLate,
} from './errors.js';
import { NO_HEADER } from './seen-data.js';
import type { Shareable, SharedCalls } from './shared-calls.js';
import { SharedGets } from './shared-gets.js';
import type { Answer, CallOptions, Login, Token } from './types.js';

/** The backoff between attempts while no member has a leader. An election takes about a second. */
const BACKOFF = { firstMs: 25, maxMs: 200 };
/**
 * The client has a budget for retrying calls that an overloaded member has refused. Each retry
 * costs 1, and each successful call adds RETRIES_PER_SUCCESS to the budget. In the long run, the
 * client therefore sends at most RETRIES_PER_SUCCESS retries per successful call.
 */
const MAX_RETRY_BUDGET = 10;
const RETRIES_PER_SUCCESS = 0.1;
/**
 * The fraction of the call's remaining time that the first attempt may use, if the call can be
 * retried at another member. Later attempts get a larger fraction.
 */
const FIRST_ATTEMPT_PART = 1 / 3;
/**
 * The limit for a later attempt of a call without a timeout, which doubles each time. A proxy can
 * send several attempts to a member that hangs, and answers the pings itself.
 */
const LONG_ATTEMPT_MS = 20_000;
/** For the limit on calls in flight, a request counts as one more call per this many bytes. */
const BYTES_PER_CALL = 32 * 1024;
/** A call is reported as late after this time, which is longer than an election. */
const LATE_MS = 5_000;
/** The timeout for one authentication. */
const AUTHENTICATE_MS = 5_000;

export const CALL: Rules<CallOptions> = {
  signal: is.signal,
  timeoutMs: is.number,
  waitForReady: is.boolean,
  isIdempotent: is.boolean,
  requireLeader: is.boolean,
  isUrgent: is.boolean,
  onUnknownOutcome: is.function,
  isHarmless: is.boolean,
  onLate: is.function,
};

type Route = Pick<Method, 'path' | 'local' | 'blocking'>;

/** @param fail ends the stream with an error */
type OnOpen = (stream: ChannelStream, endpoint: string, fail: (error: Error) => void) => void;

/** What all attempts of a call have in common. */
interface Request<T> {
  readonly route: Route;
  readonly options: CallOptions;
  readonly isIdempotent: boolean;
  /**
   * Set once an attempt has failed in such a way that the member may still have executed the
   * request.
   */
  maybeExecuted?: true;
  readonly deadline: number;
  /** The number of attempts that have timed out. */
  timeouts: number;
  /** See `Endpoints.next`. */
  readonly weight: number;
  readonly isMovable: boolean;
  /**
   * If true, each attempt is limited to part of the call's remaining time, so that an unresponsive
   * member does not use up the whole timeout. It is set for calls that can be retried at another
   * member.
   */
  readonly splitsTime: boolean;
  readonly send: (endpoint: Endpoint, call: ChannelCall) => Promise<T>;
}

/** Sends calls and opens streams. Each one goes to the endpoint that `endpoints` selects next. */
export class Calls {
  #retryBudget = MAX_RETRY_BUDGET;
  readonly #timeouts: Deadlines;
  readonly #shared = new Map<Channel, Record<Sharing['way'], SharedCalls>>();

  constructor(
    readonly clock: TimeoutClock,
    readonly random: Random,
    readonly endpoints: Endpoints,
    private readonly authenticator: Authenticator | undefined,
    private readonly commandTimeoutMs: () => number,
  ) {
    this.#timeouts = new Deadlines(clock);
    for (const { channel } of endpoints.all) {
      if (channel.hasCheapCalls) continue;
      const gets = new SharedGets(channel, this.#timeouts);
      this.#shared.set(channel, { gets, batches: new Batches(channel, clock) });
    }
  }

  /**
   * Sends a request to the next endpoint. As long as the attempts fail with `retryable` errors, it
   * tries the other endpoints in turn. When all endpoints have failed, the call starts over,
   * provided that `waitForReady` is set or a member reported that it has no leader. After a
   * `too many requests` error, the call backs off before it tries the next endpoint. Rejects with
   * ClientError.
   */
  async call<Message, Response>(
    method: Method<Message, Response>,
    message: Input<Message>,
    options: CallOptions = {},
  ): Promise<Answer<Response>> {
    checkOptions('a call', options, CALL);
    const {
      timeoutMs = this.commandTimeoutMs(),
      isHarmless = method.readOnly,
      isIdempotent = isHarmless,
      waitForReady = false,
    } = options;
    const bytes = method.request.encode(message);
    const sharing = this.#shared.size > 0 && sharingOf(method, message, bytes, options);
    const { all } = this.endpoints;
    const canFailOver = all.length > 1 || (waitForReady && all[0]?.channel.reconnect !== undefined);
    const isLimited = !options.isUrgent && !method.blocking;
    const begunAt = this.clock.now();
    const request: Request<Answer<Response>> = {
      route: method,
      options,
      isIdempotent,
      deadline: begunAt + timeoutMs,
      timeouts: 0,
      weight: isLimited ? 1 + Math.floor(bytes.length / BYTES_PER_CALL) : 0,
      isMovable: isIdempotent && waitForReady,
      splitsTime: isIdempotent && canFailOver,
      send: async ({ channel }, call) => {
        const shared = sharing && this.#shared.get(channel)?.[sharing.way].send(call, sharing);
        if (shared) return this.#toAnswer((await shared) as Response, call);
        const response = await (method.clientStreams
          ? sendOnStream(channel, call, bytes)
          : channel.unary(call, bytes));
        return this.#toAnswer(method.response.decode(response), call);
      },
    };
    for (let retries = 0; ; retries++) {
      const pausedBeforeMs = this.clock.pausedMs();
      // Without a timeout, a silent member causes no error that could be reported.
      const timer = timeoutMs === Infinity ? this.#reportSilence(options) : 0;
      try {
        const response = await this.#sendToAny(request);
        this.#retryBudget = Math.min(this.#retryBudget + RETRIES_PER_SUCCESS, MAX_RETRY_BUDGET);
        return response;
      } catch (thrown) {
        const delayMs = backoffMs(BACKOFF, retries, this.random);
        const hasTime = this.clock.now() + delayMs < request.deadline;
        // An embedded member refuses requests that are old, even if this thread has delayed them.
        const wasPaused = this.clock.pausedMs() - pausedBeforeMs > MIN_ATTEMPT_MS;
        const mayRetry = (error: ClientError) =>
          (wasPaused && retries === 0) || this.#takeRetry(error, waitForReady, retries);
        if (!hasTime || !canRepeat(thrown) || !mayRetry(thrown)) {
          const maybeApplied = request.maybeExecuted && isIdempotent && !isHarmless;
          throw withCaller(maybeApplied ? asMaybeApplied(thrown) : thrown);
        }
        if (this.clock.now() - begunAt > LATE_MS) options.onLate?.(thrown);
        await this.clock.sleep(delayMs, options.signal);
      } finally {
        if (timer !== 0) this.#timeouts.delete(timer);
      }
    }
  }

  /** Records the header of a response, or fills in an empty one if the server sent none. */
  #toAnswer<Response>(response: Response, call: ChannelCall): Answer<Response> {
    const answer = response as Answer<Response> & { readonly header?: ResponseHeader };
    if (!('header' in answer)) return answer;
    if (answer.header === undefined) return { ...answer, header: NO_HEADER };
    if (call.requireLeader) this.endpoints.seen.record(answer.header);
    return answer;
  }

  #reportSilence({ onLate }: CallOptions): number {
    const deadline = this.clock.now() + LATE_MS;
    return this.#timeouts.add({ deadline, onDeadline: () => onLate?.(noAnswer()) });
  }

  /**
   * Returns whether a call may be retried after a backoff. A retry after a `too many requests`
   * error is deducted from the retry budget.
   */
  #takeRetry(error: ClientError, waitForReady: boolean, retries: number): boolean {
    const { reason } = error;
    const mayPassAtOnce = isTokenError(error) || error.message.startsWith(STREAM_REFUSED);
    if (retries === 0 && mayPassAtOnce) return true;
    if (reason !== 'TOO_MANY_REQUESTS') return waitForReady || reason === 'NO_LEADER';
    if (this.#retryBudget < 1) return false;
    this.#retryBudget--;
    return true;
  }

  /**
   * Opens a stream to the next endpoint. Resolves when the server ends the stream with status OK.
   * Rejects with ClientError, or with the error that `onMessage` throws.
   */
  stream(
    route: Route,
    options: CallOptions,
    onOpen: OnOpen,
    onMessage: (message: Buffer) => void,
  ): Promise<void> {
    return this.#send({
      route: { ...route, blocking: true },
      options,
      isIdempotent: true,
      deadline: this.clock.now() + (options.timeoutMs ?? Infinity),
      timeouts: 0,
      weight: 0,
      isMovable: options.isIdempotent === true,
      splitsTime: false,
      send: (endpoint, call) => exchange(endpoint, call, onOpen, onMessage),
    });
  }

  /**
   * Tries the endpoints until an attempt succeeds. It makes at most as many attempts as there are
   * endpoints.
   */
  async #sendToAny<T>(request: Request<T>): Promise<T> {
    let failure: ClientError | undefined;
    for (let attempt = 0; attempt < this.endpoints.all.length; attempt++) {
      try {
        return await this.#send(request);
      } catch (thrown) {
        if (!canRepeat(thrown) || thrown.reason === 'TOO_MANY_REQUESTS') throw thrown;
        // Do not replace a "no leader" error with a later error, because the lack of a leader also
        // explains why the other members fail.
        if (failure?.reason !== 'NO_LEADER') failure = thrown;
        if (thrown.code === 'CLIENT_UNREACHABLE' || this.clock.now() >= request.deadline) break;
      }
    }
    throw failure as ClientError;
  }

  /**
   * Sends the request to the next endpoint, with the token of the user. Rejects with ClientError.
   */
  async #send<T>(request: Request<T>): Promise<T> {
    const { route, options, isIdempotent, deadline, weight } = request;
    const { signal, requireLeader = !route.local } = options;
    const { endpoint, inFlight } = await this.endpoints.next(weight, deadline, signal);
    const sentAt = this.clock.now();
    const { channel } = endpoint;
    let login: Promise<string | undefined> | undefined;
    try {
      const timedOut = () => noAnswer(channel.endpoint);
      const check = requireLeader && this.endpoints.seen.check(channel);
      if (check) {
        const checkDeadline = sentAt + this.#attemptTimeoutMs(request);
        await unlessLate(check, signal, this.#timeouts, checkDeadline, timedOut);
      }
      login = this.authenticator?.token(channel);
      const token = login && (await unlessLate(login, signal, this.#timeouts, deadline, timedOut));
      const timeoutMs = this.#attemptTimeoutMs(request);
      if (timeoutMs <= 0) throw timedOut();
      return await request.send(endpoint, {
        path: route.path,
        timeoutMs,
        signal,
        requireLeader,
        isBlocking: route.blocking,
        isMovable: request.isMovable,
        token,
      });
    } catch (thrown) {
      let failure = toClientError(thrown, channel.endpoint, !isIdempotent);
      if (signal?.aborted && thrown instanceof ChannelError) {
        failure = aborted(channel.endpoint, signal, failure.maybeApplied);
      }
      if (toClientError(thrown, channel.endpoint, true).maybeApplied) {
        request.maybeExecuted = true;
        options.onUnknownOutcome?.();
      }
      if (failure.code === 'CLIENT_TIMEOUT') request.timeouts++;
      if (thrown !== MOVED) this.endpoints.onFailure(endpoint, failure, sentAt);
      if (!login || !this.authenticator?.canRenew(failure, login)) throw failure;
      throw new ClientError('CLIENT_UNAVAILABLE', failure.message, {
        endpoint: channel.endpoint,
        retryable: true,
      });
    } finally {
      inFlight.leave(weight);
    }
  }

  #attemptTimeoutMs({ deadline, splitsTime, timeouts }: Request<unknown>): number {
    const leftMs = deadline - this.clock.now();
    if (!splitsTime) return leftMs;
    // After a timeout at each endpoint, it is more likely that the request itself takes long.
    const longAttempts = timeouts - this.endpoints.all.length;
    if (longAttempts >= 0) return leftMs < Infinity ? leftMs : LONG_ATTEMPT_MS * 2 ** longAttempts;
    const partMs =
      (leftMs === Infinity ? this.commandTimeoutMs() : leftMs) * FIRST_ATTEMPT_PART * 2 ** timeouts;
    return Math.min(leftMs, Math.max(partMs, MIN_ATTEMPT_MS));
  }
}

/** Keeps one token for all calls of a client, because every member accepts the same token. */
export class Authenticator {
  /**
   * A promise for the current token. It resolves to undefined if authentication is disabled. The
   * field is null if the next call has to authenticate first.
   */
  #token: Promise<string | undefined> | null = null;

  constructor(private readonly login: Login | Token) {}

  /**
   * Returns the token, and authenticates first if there is none. Concurrent callers share one
   * authentication request. Rejects with ClientError.
   */
  token(channel: Channel): Promise<string | undefined> {
    return (this.#token ??= this.#authenticate(channel));
  }

  /**
   * Whether a call that failed with this error can succeed with a new token.
   *
   * @param used the promise that `token()` returned for the failed call
   */
  canRenew(error: ClientError, used: Promise<string | undefined>): boolean {
    if ('token' in this.login || !isTokenError(error)) return false;
    if (used === this.#token) this.#token = null;
    return true;
  }

  async #authenticate(channel: Channel): Promise<string | undefined> {
    if ('token' in this.login) return this.login.token;
    const { username: name, password } = this.login;
    const { path, request, response } = AuthService.Authenticate;
    try {
      const call = { path, timeoutMs: AUTHENTICATE_MS, requireLeader: true };
      return response.decode(await channel.unary(call, request.encode({ name, password }))).token;
    } catch (thrown) {
      const failure = toClientError(thrown, channel.endpoint);
      if (failure.reason === 'AUTH_NOT_ENABLED') return undefined;
      this.#token = null;
      throw failure;
    }
  }
}

interface Sharing extends Shareable {
  readonly way: 'gets' | 'batches';
}

/** Returns how a call can share a request with others, or undefined if it must go alone. */
function sharingOf(
  method: Pick<Method, 'path' | 'batched' | 'response'>,
  message: unknown,
  bytes: Buffer,
  { isHarmless, isUrgent }: CallOptions,
): Sharing | undefined {
  const range = message as Input<RangeRequest>;
  if (method.path === KVService.Range.path && !range.rangeEnd) {
    return { way: 'gets', method, bytes, kind: range.serializable ? 'local' : 'read' };
  }
  if (!method.batched || isUnbounded(range)) return undefined;
  // A member has a queue for each of these, and a batch takes as long as its slowest call.
  const kind = isHarmless ? 'read' : isUrgent ? 'urgent' : 'write';
  return { way: 'batches', method, bytes, kind };
}

function canRepeat(thrown: unknown): thrown is ClientError {
  return thrown instanceof ClientError && thrown.retryable && thrown.code !== 'CLIENT_ABORTED';
}

/**
 * Returns the error with `maybeApplied` set. This is used if one of a call's attempts may have
 * applied the write.
 */
function asMaybeApplied(thrown: unknown): unknown {
  if (!(thrown instanceof ClientError)) return thrown;
  // Copy the error, because the same error object is shared by all calls that wait for the same
  // login or connection.
  const { code, message, cause } = thrown;
  return new ClientError(code, message, { ...thrown, cause, maybeApplied: true });
}

/**
 * Sends one request on a stream, and returns the response. etcd's gRPC proxy ends a stream with an
 * error as soon as it is half-closed. So this function half-closes only after the response, and
 * ignores the status.
 */
function sendOnStream(channel: Channel, call: ChannelCall, request: Uint8Array): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const stream = channel.stream(call, {
      onMessage(response) {
        resolve(response);
        stream.end();
      },
      onEnd: (error) => reject(error ?? NO_RESPONSE),
    });
    stream.send(request);
  });
}

const NO_RESPONSE = new ChannelError(Status.UNAVAILABLE, 'the server ended the stream');

function exchange(
  { channel, streams }: Endpoint,
  call: ChannelCall,
  onOpen: OnOpen,
  onMessage: (message: Buffer) => void,
): Promise<void> {
  let fail: (error: Error) => void;
  const ended = new Promise<void>((resolve, reject) => {
    fail = (error) => {
      stream.cancel();
      reject(error);
    };
    const stream = channel.stream(call, {
      onMessage: (message) => {
        try {
          onMessage(message);
        } catch (thrown) {
          fail(asError(thrown));
        }
      },
      onEnd: (error) => (error === null ? resolve() : reject(error)),
    });
    streams.add(fail);
    onOpen(stream, channel.endpoint, fail);
  });
  return ended.finally(() => streams.delete(fail));
}
