import { backoffMs } from '../lib/backoff.js';
import type { Clock } from '../lib/clock.js';
import { onAbort } from '../lib/on-abort.js';
import {
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
  WatchService,
} from '../rpc/generated/etcdserverpb.js';
import type { Input } from '../rpc/message.js';
import { EtcdError, Status } from '../rpc/status.js';
import type { Calls } from './calls.js';
import { ChannelError, type ChannelStream } from './channel.js';
import { ClientError, isTokenError, toClientError } from './errors.js';

const { Watch } = WatchService;

/** The watch ID of a response that answers a progress request. */
export const ALL_WATCHES = -1n;
/**
 * The backoff between attempts to open a stream. The first retry is immediate, and then the delay
 * doubles with each failure.
 */
const BACKOFF = { firstMs: 50, maxMs: 1_000 };
/** A stream without watches stays open for this time, so that the next watch can use it. */
const IDLE_MS = 500;
/** The maximum number of create requests in flight. */
const MAX_CREATING = 64;
/** A stream gets a probe after one such interval of silence, and is replaced after a second one. */
const SILENCE_MS = 10_000;
const SILENT = new ChannelError(Status.UNAVAILABLE, 'the watch stream does not answer');
/**
 * A watch that every server refuses at once. A progress request would not do, because a server may
 * ignore it. The revision is refused before permissions are checked, so no denial is logged. Old
 * releases of etcd accept that revision, but refuse the empty range.
 */
const PROBE = { key: 'b', rangeEnd: 'a', startRevision: -1 };

/** One watch, as the stream sees it. */
export interface Subscriber {
  /** Returns the request that starts the watch, or resumes it after its last complete revision. */
  begin(): Input<WatchCreateRequest>;
  onReply(reply: WatchResponse, bytes: number): void;
  /** Called when the watch cannot continue. */
  fail(error: unknown): void;
}

/**
 * The watches of a client. They share one stream, with one exception: a stream keeps the token with
 * which it was opened. When that token has expired, the established watches continue undisturbed,
 * and new watches get a new stream.
 */
export class Watches {
  readonly #streams = new Map<Subscriber, WatchStream>();
  #current: WatchStream | null = null;

  /** @param closed fires when the client is closed */
  constructor(
    private readonly calls: Calls,
    private readonly closed: AbortSignal,
  ) {}

  add(subscriber: Subscriber): void {
    this.#current ??= new WatchStream(this.calls, this.closed, (refused) => {
      if (this.#streams.get(refused) === this.#current) this.#current = null;
      this.remove(refused);
      this.add(refused);
    });
    this.#streams.set(subscriber, this.#current);
    this.#current.add(subscriber);
  }

  remove(subscriber: Subscriber): void {
    this.#streams.get(subscriber)?.remove(subscriber);
    this.#streams.delete(subscriber);
  }

  requestProgress(subscriber: Subscriber): void {
    this.#streams.get(subscriber)?.requestProgress(subscriber);
  }
}

/**
 * Keeps a gRPC stream open for its watches. When the stream ends, a new one is opened, usually to
 * another member, and all watches resume there.
 */
class WatchStream {
  readonly #subscribers = new Set<Subscriber>();
  /** Ends the loop that keeps a stream open. Null if the loop is not running. */
  #running: AbortController | null = null;
  #idle: AbortController | null = null;
  #open: OpenStream | null = null;

  constructor(
    private readonly calls: Calls,
    private readonly closed: AbortSignal,
    private readonly onTokenExpired: (refused: Subscriber) => void,
  ) {}

  add(subscriber: Subscriber): void {
    this.#idle?.abort(null);
    this.#subscribers.add(subscriber);
    this.#open?.add(subscriber);
    if (this.#running !== null) return;
    this.#running = new AbortController();
    const removeListener = onAbort(this.closed, () => this.#stop());
    void this.#run(this.#running.signal).finally(removeListener);
  }

  remove(subscriber: Subscriber): void {
    if (!this.#subscribers.delete(subscriber)) return;
    this.#open?.remove(subscriber);
    if (this.#subscribers.size > 0 || this.#running === null) return;
    const { signal } = (this.#idle = new AbortController());
    void this.calls.clock.sleep(IDLE_MS, signal).then(() => {
      if (!signal.aborted) this.#stop();
    });
  }

  requestProgress(subscriber: Subscriber): void {
    this.#open?.requestProgress(subscriber);
  }

  #stop(): void {
    this.#idle?.abort(null);
    this.#running?.abort(null);
    this.#running = null;
    this.#open = null;
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { clock, random } = this.calls;
    for (let failures = 0; !signal.aborted; failures++) {
      const error: unknown = await this.#follow(signal).catch((thrown: unknown) => thrown);
      if (signal.aborted) return;
      if (this.#open?.hasResumedAll) failures = 0;
      const suspect = this.#open?.suspect;
      this.#open = null;
      if (!canResumeAfter(error)) {
        for (const subscriber of suspect ? [suspect] : [...this.#subscribers]) {
          subscriber.fail(error);
        }
      }
      if (this.#subscribers.size === 0) return this.#stop();
      if (failures > 0) await clock.sleep(backoffMs(BACKOFF, failures - 1, random), signal);
    }
  }

  /** Opens a stream to one member, and handles its responses until the stream ends. */
  #follow(signal: AbortSignal): Promise<void> {
    const ended = new AbortController();
    const following = this.calls.stream(
      Watch,
      { signal, isIdempotent: true },
      (stream, endpoint, fail) => {
        this.#open = new OpenStream(stream, endpoint, this.onTokenExpired);
        for (const subscriber of this.#subscribers) this.#open.add(subscriber);
        if (stream.missingBytes) this.#open.monitor(this.calls.clock, ended.signal).catch(fail);
      },
      (message) => this.#open?.onMessage(message),
    );
    return following.finally(() => ended.abort(null));
  }
}

/** The watches on one gRPC stream. */
class OpenStream {
  /** Whether there was a moment when the server had created all watches. */
  hasResumedAll = false;
  readonly #waiting = new Set<Subscriber>();
  /** The create requests in flight, oldest first. A probe or a removed watch has null. */
  readonly #creating: { readonly watchId: bigint; subscriber: Subscriber | null }[] = [];
  readonly #byId = new Map<bigint, Subscriber>();
  readonly #ids = new Map<Subscriber, bigint>();
  readonly #awaitingProgress = new Set<Subscriber>();
  #lastId = 0n;
  #messages = 0;
  /**
   * etcd's gRPC proxy ignores the IDs that a client chooses, and answers create requests in any
   * order. So watches are created one at a time until the server has accepted an ID.
   */
  #maxCreating = 1;

  constructor(
    private readonly stream: ChannelStream,
    private readonly endpoint: string,
    private readonly onTokenExpired: (refused: Subscriber) => void,
  ) {}

  /** If the server rejects a stream that has worked, the cause is the oldest open request. */
  get suspect(): Subscriber | null | undefined {
    return this.#ids.size > 0 ? this.#creating[0]?.subscriber : undefined;
  }

  add(subscriber: Subscriber): void {
    this.#waiting.add(subscriber);
    this.#createWaiting();
  }

  remove(subscriber: Subscriber): void {
    this.#waiting.delete(subscriber);
    this.#awaitingProgress.delete(subscriber);
    const creation = this.#creating.find((pending) => pending.subscriber === subscriber);
    if (creation) creation.subscriber = null;
    const watchId = this.#ids.get(subscriber);
    if (watchId === undefined) return;
    this.#ids.delete(subscriber);
    this.#byId.delete(watchId);
    this.#cancel(watchId);
  }

  requestProgress(subscriber: Subscriber): void {
    if (!this.#ids.has(subscriber)) return;
    this.#awaitingProgress.add(subscriber);
    this.#send({ case: 'progressRequest', value: {} });
  }

  /**
   * Rejects if the server leaves a request unanswered and sends nothing else. Pings cannot show
   * this, because an HTTP/2 proxy answers them even if the member behind it hangs.
   */
  async monitor(clock: Clock, ended: AbortSignal): Promise<void> {
    for (;;) {
      const messages = this.#messages;
      const missingBytes = this.stream.missingBytes?.();
      const expectsAnswer = this.#creating.length > 0;
      // A sleep counts the pauses of this process, but the clock does not.
      for (const end = clock.now() + SILENCE_MS; clock.now() < end;) {
        await clock.sleep(Math.ceil(end - clock.now()), ended);
        if (ended.aborted) return;
      }
      if (this.#messages > messages || this.stream.missingBytes?.() !== missingBytes) continue;
      if (expectsAnswer) throw SILENT;
      if (this.#creating.length === 0) this.#create(null);
    }
  }

  /** @throws an error that ends the stream */
  onMessage(message: Buffer): void {
    this.#messages++;
    const reply = Watch.response.decode(message);
    if (reply.watchId === ALL_WATCHES && !reply.created) {
      for (const subscriber of this.#awaitingProgress) subscriber.onReply(reply, 0);
      return this.#awaitingProgress.clear();
    }
    const subscriber = reply.created ? this.#onCreated(reply) : this.#byId.get(reply.watchId);
    if (!subscriber) return;
    if (reply.canceled) this.#onCanceled(subscriber, reply);
    else subscriber.onReply(reply, message.length);
  }

  /** Returns the watch that the reply belongs to, unless it has been removed. */
  #onCreated({ watchId, canceled }: WatchResponse): Subscriber | null {
    const { subscriber = null, watchId: chosenId } = this.#creating.shift() ?? {};
    if (watchId === chosenId) this.#maxCreating = MAX_CREATING;
    this.#createWaiting();
    if (canceled) return subscriber;
    this.hasResumedAll ||= this.#creating.length === 0;
    if (subscriber === null) {
      this.#cancel(watchId);
    } else {
      this.#byId.set(watchId, subscriber);
      this.#ids.set(subscriber, watchId);
    }
    return subscriber;
  }

  /** @throws ChannelError if all watches need a new stream */
  #onCanceled(subscriber: Subscriber, { compactRevision, cancelReason }: WatchResponse): void {
    if (compactRevision !== 0 || cancelReason === EtcdError.compacted) {
      return subscriber.fail(
        new ClientError('CLIENT_COMPACTED', EtcdError.compacted, { compactRevision }),
      );
    }
    // Treat a cancellation without a reason as temporary, so that the watch is created again.
    if (cancelReason === '') {
      throw new ChannelError(Status.UNAVAILABLE, 'the server has canceled the watch');
    }
    const text = cancelReason.replace(/^rpc error: code = \w+ desc = /, '');
    const refusal = new ChannelError(Status.FAILED_PRECONDITION, text);
    const error = toClientError(refusal, this.endpoint);
    if (isTokenError(error) && this.hasResumedAll) return this.onTokenExpired(subscriber);
    // If the stream fails with a token error, the client logs in again.
    if (isTokenError(error) || error.retryable) throw refusal;
    subscriber.fail(error);
  }

  #createWaiting(): void {
    for (const subscriber of this.#waiting) {
      if (this.#creating.length >= this.#maxCreating) return;
      this.#waiting.delete(subscriber);
      this.#create(subscriber);
    }
  }

  #create(subscriber: Subscriber | null): void {
    const watchId = ++this.#lastId;
    this.#creating.push({ watchId, subscriber });
    this.#send({ case: 'createRequest', value: { ...(subscriber?.begin() ?? PROBE), watchId } });
  }

  #cancel(watchId: bigint): void {
    this.#send({ case: 'cancelRequest', value: { watchId } });
  }

  #send(requestUnion: NonNullable<Input<WatchRequest>['requestUnion']>): void {
    this.stream.send(Watch.request.encode({ requestUnion }));
  }
}

/** @param error undefined if the server has ended the stream with status OK */
function canResumeAfter(error: unknown): boolean {
  if (!(error instanceof ClientError)) return error === undefined;
  return error.retryable || error.code !== 'CLIENT_REJECTED';
}
