import * as grpc from '@grpc/grpc-js';
import { SystemClock, withoutPauses } from '../lib/clock.js';
import { Deadlines } from '../lib/deadlines.js';
import { onAbort } from '../lib/on-abort.js';
import { DETAIL_TRAILER, Status } from '../rpc/status.js';
import {
  CANCELLED,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
  MOVED,
} from './channel.js';
import { aborted, REFUSED_AFTER_GOAWAY, STREAM_REFUSED } from './errors.js';
import { hasReceivedGoAway, missingBytes } from './grpc-internals.js';

/*
 * To cancel a call, gRPC resets its HTTP/2 stream. If the response is already on its way, it
 * arrives for a stream that is closed. Node.js 24 takes about 1,000 such frames for an attack, and
 * ends the connection in a way that grpc-js does not notice. So a connection avoids resets, and is
 * replaced if it needs many.
 */

/** After a short call was cancelled or has timed out, the server gets this long to answer it. */
const RESET_DELAY_MS = 1_000;
const MAX_RESETS = 100;
/** HTTP/2 has stream IDs for 2^30 calls, and grpc-js does not reconnect when they run out. */
const MAX_CALLS = 2 ** 28;
/** The header `grpc-timeout` has at most eight digits. */
const MAX_HEADER_TIMEOUT_MS = 99_999_999;

const TIMED_OUT = new ChannelError(Status.DEADLINE_EXCEEDED, 'the deadline has passed');
const NO_RESPONSE = { code: Status.INTERNAL, details: 'the response is missing' };
/** The messages of grpc-js for REFUSED_STREAM. */
const REFUSALS = [
  STREAM_REFUSED,
  'Write error: Stream closed with error code NGHTTP2_REFUSED_STREAM',
];

const asIs = (bytes: Uint8Array): Buffer => bytes as Buffer;

const controllers = new WeakMap<AbortSignal, AbortController>();
const unusedSignals = new FinalizationRegistry<() => void>((remove) => remove());

/**
 * Returns a signal that follows `parent` only while something else refers to it. Node.js never
 * removes a socket's abort listener, so a shared signal would keep every closed socket in memory.
 */
function weakSignal(parent: AbortSignal): AbortSignal {
  const controller = new AbortController();
  const weak = new WeakRef(controller);
  controllers.set(controller.signal, controller);
  unusedSignals.register(
    controller,
    onAbort(parent, () => weak.deref()?.abort()),
  );
  return controller.signal;
}

/** One client of grpc-js, and its calls. It connects to one address at a time. */
export class GrpcConnection {
  readonly #client: grpc.Client;
  readonly #sockets = new AbortController();
  readonly #clock = withoutPauses(new SystemClock());
  readonly #deadlines = new Deadlines(this.#clock);
  /** For each call in flight, a function that ends it if it is movable. */
  readonly #calls = new Set<() => void>();
  #startedCalls = 0;
  #resets = 0;
  #isRetired = false;

  /**
   * @param closed cancels all calls
   * @param requestReplacement is called after too many resets or calls
   */
  constructor(
    createClient: (newSocketSignal: () => AbortSignal) => grpc.Client,
    private readonly closed: AbortSignal,
    private readonly requestReplacement: () => void,
  ) {
    this.#client = createClient(() => weakSignal(this.#sockets.signal));
  }

  get channel(): grpc.ChannelInterface {
    return this.#client.getChannel();
  }

  get isConnected(): boolean {
    return this.channel.getConnectivityState(false) === grpc.connectivityState.READY;
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      const onEnd = (failure: grpc.ServiceError | null, response?: Buffer): void => {
        release();
        if (response !== undefined) return resolve(response);
        reject(toError(active, failure ?? NO_RESPONSE));
      };
      const metadata = this.#prepare(call);
      const active = this.#client.makeUnaryRequest(call.path, asIs, asIs, request, metadata, onEnd);
      const release = this.#track(active, call, reject);
    });
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    const active = this.#client.makeBidiStreamRequest(call.path, asIs, asIs, this.#prepare(call));
    let isOver = false;
    const end = (error: ChannelError | null): void => {
      if (!isOver) listener.onEnd(error);
      isOver = true;
    };
    const release = this.#track(active, call, (error) => {
      end(error);
      // This lets the server end the stream of a lease renewal without a reset.
      if (!call.isBlocking) active.end();
    });
    active.on('data', (message: Buffer) => {
      if (!isOver) listener.onMessage(message);
    });
    // Ignore the error event, because the status event reports the same errors.
    active.on('error', () => undefined);
    active.on('status', (status: grpc.StatusObject) => {
      release();
      end(status.code === grpc.status.OK ? null : toError(active, status));
    });
    return {
      send: (message) => isOver || active.write(message),
      end: () => void active.end(),
      missingBytes: () => missingBytes(active),
      cancel: () => {
        isOver = true;
        this.#reset(active);
      },
    };
  }

  /** Ends the movable calls with `MOVED`. */
  moveCalls(): void {
    for (const move of this.#calls) move();
  }

  /** Closes the connection as soon as its calls have ended. */
  retire(): void {
    this.#isRetired = true;
    this.#closeIfUnused();
  }

  #closeIfUnused(): void {
    if (!this.#isRetired || this.#calls.size > 0) return;
    this.#client.close();
    this.#clock.defer(() => this.#sockets.abort());
  }

  /** Returns the metadata of a call. Throws if the call must not be sent. */
  #prepare({ signal, timeoutMs, requireLeader, token }: ChannelCall): grpc.Metadata {
    if (this.closed.aborted) throw aborted('');
    if (signal?.aborted) throw aborted('', signal);
    const metadata = new grpc.Metadata();
    if (requireLeader) metadata.set('hasleader', 'true');
    if (token !== undefined) metadata.set('token', token);
    // Only the server learns the deadline, because grpc-js would reset the stream when it passes.
    if (timeoutMs < MAX_HEADER_TIMEOUT_MS) metadata.set('grpc-timeout', `${Math.ceil(timeoutMs)}m`);
    return metadata;
  }

  /**
   * Calls `fail` when the call is cancelled or times out. Returns a function that must be called
   * when grpc-js has ended the call.
   */
  #track(
    active: grpc.Call,
    { signal, timeoutMs, isMovable, isBlocking, resetsAtOnce = isBlocking }: ChannelCall,
    fail: (error: ChannelError) => void,
  ): () => void {
    const setTimer = (ms: number, onDeadline: () => void) =>
      this.#deadlines.add({ deadline: this.#clock.now() + ms, onDeadline });
    const abandon = (error: ChannelError, delayMs = resetsAtOnce ? 0 : RESET_DELAY_MS): void => {
      fail(error);
      this.#deadlines.delete(timer);
      if (delayMs === 0) this.#reset(active);
      else timer = setTimer(delayMs, () => this.#reset(active));
    };
    // Even a call without a timeout has a timer, which keeps the process alive if the socket dies.
    let timer = setTimer(Math.min(timeoutMs, Number.MAX_SAFE_INTEGER), () => abandon(TIMED_OUT));
    const removeCloseListener = onAbort(this.closed, () => abandon(CANCELLED, 0));
    const removeListener = signal && onAbort(signal, () => abandon(CANCELLED));
    const move = (): void => {
      if (isMovable) abandon(MOVED);
    };
    this.#calls.add(move);
    if (++this.#startedCalls % MAX_CALLS === 0) this.requestReplacement();
    return () => {
      this.#deadlines.delete(timer);
      removeCloseListener();
      removeListener?.();
      this.#calls.delete(move);
      this.#closeIfUnused();
    };
  }

  /**
   * Cancels a call now and again a little later. The second cancellation is needed because grpc-js
   * sends a call a few microtasks after creating it, even if the call was cancelled in between.
   */
  #reset(active: grpc.Call): void {
    active.cancel();
    this.#clock.defer(() => active.cancel());
    if (++this.#resets % MAX_RESETS === 0 && !this.#isRetired) this.requestReplacement();
  }
}

function toError(
  active: grpc.Call,
  { code, details, metadata }: { code: number; details: string; metadata?: grpc.Metadata },
): ChannelError {
  if (REFUSALS.includes(details)) {
    details = hasReceivedGoAway(active) ? REFUSED_AFTER_GOAWAY : STREAM_REFUSED;
  }
  // etcd 3.7 cancels a call at its deadline, sometimes before the client's own timer fires.
  const status = code === Status.CANCELLED ? Status.DEADLINE_EXCEEDED : code;
  return new ChannelError(status, details, metadata?.get(DETAIL_TRAILER).join());
}
