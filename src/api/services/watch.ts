import { asOfNow, type Credentials } from '../../kv/auth/permissions.js';
import { KvError } from '../../kv/errors.js';
import type { KeyRange } from '../../kv/key.js';
import { FROM_KEY } from '../../kv/key.js';
import { encodeWatchNotice, type WatchNotice } from '../../kv/wire/watch.js';
import { type Clock, every } from '../../lib/clock.js';
import { Condition } from '../../lib/condition.js';
import { asError } from '../../lib/errors.js';
import type { Logger } from '../../lib/logger.js';
import type { Random } from '../../lib/random.js';
import type { KeyChange, MemberApi, Watch, WatchListener } from '../../member/api.js';
import { MemberError } from '../../member/errors.js';
import { SMALL_RESPONSE_BYTES } from '../../net/memory-budget.js';
import {
  type WatchCreateRequest,
  WatchCreateRequest_FilterType,
  WatchRequest,
  WatchService,
} from '../../rpc/generated/etcdserverpb.js';
import type {
  CallContext,
  CallStatus,
  ServerStream,
  ServiceTable,
  StreamHandler,
  StreamListener,
} from '../../rpc/handlers.js';
import { EtcdError, Status } from '../../rpc/status.js';
import { CODE_NAMES, etcd, statusOf } from '../errors.js';
import type { ResponseEncoder } from './handler.js';
import { EventResponses, type EventStyle } from './watch-responses.js';
import { WholeResponses } from './whole-responses.js';

/** etcd's default for `--watch-progress-notify-interval`. */
export const DEFAULT_PROGRESS_INTERVAL_MS = 10 * 60 * 1000;

/** The interval of each stream is up to a tenth longer, so that they do not all send at once. */
const JITTER_DIVISOR = 10;

export interface WatchServiceOptions {
  readonly progressIntervalMs: number;
  /** Larger responses are split for watches with `fragment`. */
  readonly fragmentBytes: number;
  readonly clock: Clock;
  readonly random: Random;
}

/** etcd's Watch service. */
export function watchService(
  member: MemberApi,
  encoder: ResponseEncoder,
  logger: Logger,
  { progressIntervalMs: intervalMs, fragmentBytes, clock, random }: WatchServiceOptions,
): ServiceTable {
  const responses = new EventResponses(encoder, fragmentBytes);
  const whole = new WholeResponses(clock);
  const open: StreamHandler = (stream, call) => {
    const progressIntervalMs = intervalMs + random.below(Math.ceil(intervalMs / JITTER_DIVISOR));
    return new WatchStream(stream, call, {
      member,
      encoder,
      responses,
      whole,
      logger,
      clock,
      progressIntervalMs,
    });
  };
  return { unary: new Map(), streams: new Map([[WatchService.Watch.path, open]]) };
}

/** The limit for watches on one stream. Compacted watches count until the client cancels them. */
const MAX_WATCHES_PER_STREAM = 100_000;

/** The limit for the events of one revision, for a watch without `fragment`. */
const MAX_WHOLE_RESPONSE_BYTES = 128 * 1024 * 1024;

/** What a watch needs besides its keys. */
const WATCH_BYTES = 2000;

/** The watch id in responses for rejected watches, and for the progress of the whole stream. */
const NO_WATCH = -1n;
const EMPTY_KEY = '\0';

const REFUSALS = {
  emptyRange: 'mvcc: watcher range is empty',
  duplicateId: 'mvcc: duplicate watch ID provided on the WatchStream',
  compacted: EtcdError.compacted,
  memory: 'etcdserver: too many watches, the memory for clients is short',
  tooMany: `etcdserver: too many watches on this stream, at most ${MAX_WATCHES_PER_STREAM}`,
  tooLarge: (revision: number) =>
    `etcdserver: the events of revision ${revision} have more than ${MAX_WHOLE_RESPONSE_BYTES} ` +
    'bytes, watch with the option fragment',
} as const;

/** Clients reconnect after this status and resume their watches. */
const UNREAD: CallStatus = etcd(
  Status.UNAVAILABLE,
  'the client does not read the answers to its watch requests',
);

/** The limit for unread answers to requests, per stream. */
export const MAX_UNREAD_ANSWER_BYTES = 2 * 1024 * 1024;
/** What an unread answer counts in addition to its bytes. */
const UNREAD_ANSWER_BYTES = 200;

/** What a stream needs of its service. */
export interface WatchStreamContext {
  readonly member: MemberApi;
  readonly encoder: ResponseEncoder;
  readonly responses: EventResponses;
  readonly whole: WholeResponses;
  readonly logger: Logger;
  readonly progressIntervalMs: number;
  readonly clock: Clock;
}

/**
 * A large revision that is being sent. Meanwhile the stream sends nothing else: clients join
 * fragments only if no other response is between them.
 */
interface Transfer {
  readonly watch: Subscription;
  /** For a watch without `fragment`: the encoded parts so far. */
  readonly parts: Buffer[];
  bytes: number;
  /** All parts are there, and wait to be joined. */
  isComplete: boolean;
  /** Answers to requests that are sent afterwards. */
  readonly answers: Buffer[];
}

/** A stream of the method Watch with its watches. */
export class WatchStream implements StreamListener {
  readonly #watches = new Map<bigint, Subscription>();
  /** Watches that stopped because the client was slow, in that order. */
  readonly #waiting = new Set<Subscription>();
  /** Watches that may lack events up to the revision `#checkedRevision`. All others have them. */
  readonly #unchecked = new Set<Subscription>();
  #checkedRevision = 0;
  /** The number of watches without the compacted ones. */
  #activeCount = 0;
  /**
   * The client is slow. Events wait until it has read its messages, answers to requests have a
   * limit.
   */
  #isBlocked = false;
  #unreadAnswerBytes = 0;
  #transfer: Transfer | null = null;
  /** Notified when there may be room again, and when a transfer has ended. */
  readonly #changed = new Condition();
  #waitsForWholeResponses = false;
  #nextId = 0n;
  #stopProgress: (() => void) | null = null;
  #isOver = false;
  readonly #stopListening: () => void;

  constructor(
    private readonly stream: ServerStream,
    private readonly call: CallContext,
    private readonly context: WatchStreamContext,
  ) {
    stream.onDrain(() => this.#onDrain());
    this.#stopListening = context.member.auth.onChanged(() => this.#onAuthChanged());
  }

  onMessage(message: Buffer): void {
    if (this.#isOver) return;
    try {
      const { requestUnion: request } = WatchRequest.decode(message);
      if (request?.case === 'createRequest') this.#create(request.value);
      else if (request?.case === 'cancelRequest') this.#cancel(request.value.watchId);
      else if (request?.case === 'progressRequest') this.#reportProgress();
    } catch (thrown) {
      this.#end(statusOf(asError(thrown), this.context.logger));
    }
  }

  /** The watches continue after the client has half-closed the stream. */
  onEnd(): void {}

  onCancel(): void {
    this.#close();
  }

  /** @returns false if the client is slow. The stream resumes the watch later */
  sendEvents(
    watch: Subscription,
    events: readonly KeyChange[],
    revision: number,
    isPartial: boolean,
  ): boolean {
    if (!this.canSend(watch)) return false;
    if (isPartial || this.#transfer !== null) {
      return this.#sendPart(watch, events, revision, isPartial);
    }
    const responses = this.context.responses.encode(events, revision, watch);
    if (!this.#hasRoomFor(responses)) return this.canSend(watch);
    watch.hadEvents = true;
    for (const response of responses) this.#send(response);
    return true;
  }

  /** As `sendEvents`, before there are events. */
  canSend(watch: Subscription): boolean {
    const transfer = this.#transfer;
    const canSend =
      transfer === null
        ? !this.#isBlocked
        : transfer.watch === watch && !transfer.isComplete && !(watch.fragment && this.#isBlocked);
    if (!canSend) this.#waiting.add(watch);
    return canSend;
  }

  /** If there is none, the stream is blocked until `#onDrain`. */
  #hasRoomFor(buffers: readonly Buffer[]): boolean {
    const bytes = buffers.reduce((sum, buffer) => sum + buffer.length, 0);
    const hasRoom = this.stream.hasRoom?.(bytes) ?? true;
    if (!hasRoom) this.#isBlocked = true;
    return hasRoom;
  }

  #sendPart(
    watch: Subscription,
    events: readonly KeyChange[],
    revision: number,
    isPartial: boolean,
  ): boolean {
    const { responses, whole } = this.context;
    if (this.#transfer === null && !watch.fragment && whole.isBusy) {
      this.#waitForWholeResponses(watch);
      return false;
    }
    const fragments = watch.fragment ? responses.encode(events, revision, watch, isPartial) : [];
    if (watch.fragment && !this.#hasRoomFor(fragments)) return this.canSend(watch);
    watch.hadEvents = true;
    const transfer = (this.#transfer ??= {
      watch,
      parts: [],
      bytes: 0,
      isComplete: false,
      answers: [],
    });
    if (watch.fragment) {
      for (const fragment of fragments) this.#send(fragment);
      if (!isPartial) this.#endTransfer();
      return true;
    }
    const part = responses.eventsField(events, watch.prevKv);
    transfer.parts.push(part);
    transfer.bytes += part.length;
    if (transfer.bytes > MAX_WHOLE_RESPONSE_BYTES) {
      this.#cancelWith(watch, REFUSALS.tooLarge(revision));
    } else if (!isPartial) {
      this.#sendWhole(transfer, revision);
    }
    return true;
  }

  #sendWhole(transfer: Transfer, revision: number): void {
    transfer.isComplete = true;
    transfer.parts.unshift(this.context.responses.prefix(revision, transfer.watch.watchId));
    this.context.whole.add({
      parts: transfer.parts,
      isCancelled: () => this.#transfer !== transfer,
      untilRoom: async () => {
        // A small response would wait for its own client, and all others would wait behind it.
        if (transfer.bytes <= SMALL_RESPONSE_BYTES) return;
        while (this.#transfer === transfer && !this.#hasRoomFor(transfer.parts)) {
          await this.#changed.wait();
        }
      },
      send: (response) => {
        this.#send(response);
        this.#endTransfer();
      },
      fail: (thrown) => this.fail(asError(thrown)),
    });
  }

  #waitForWholeResponses(watch: Subscription): void {
    this.#waiting.add(watch);
    if (this.#waitsForWholeResponses) return;
    this.#waitsForWholeResponses = true;
    void this.context.whole.becameIdle.wait().then(() => {
      this.#waitsForWholeResponses = false;
      this.#resumeWaiting();
    });
  }

  #endTransfer(): void {
    const answers = this.#transfer?.answers ?? [];
    this.#transfer = null;
    this.#changed.notifyAll();
    for (const answer of answers) this.#send(answer);
    if (!this.#isBlocked) this.#unreadAnswerBytes = 0;
    this.#resumeWaiting();
  }

  fail(error: Error): void {
    this.#end(statusOf(error, this.context.logger));
  }

  sendCompacted(watch: Subscription, compactRevision: number): void {
    this.#activeCount--;
    this.#unchecked.delete(watch);
    this.#answer(watch.watchId, { canceled: true, compactRevision }, 0);
    this.#abandonTransfer(watch);
  }

  #create(request: WatchCreateRequest): void {
    const { member } = this.context;
    const { revision } = member;
    const by = this.call.caller ?? null;
    const range = { key: request.key === '' ? EMPTY_KEY : request.key, rangeEnd: request.rangeEnd };
    if (request.startRevision < 0) {
      this.#refuse(REFUSALS.compacted, revision);
      return;
    }
    const denial = this.call.denial ?? this.#denialOf(range, by);
    const refusal = denial ? goText(denial) : this.#refusalOf(request);
    if (refusal !== null) {
      if (denial) this.call.onDenied?.(denial, range);
      this.#refuse(refusal, revision);
      return;
    }
    const { startRevision, prevKv, filters } = request;
    const watch = new Subscription(
      this,
      this.#idFor(request.watchId),
      request,
      range,
      by && asOfNow(by),
    );
    const noPut = filters.includes(WatchCreateRequest_FilterType.NOPUT);
    const noDelete = filters.includes(WatchCreateRequest_FilterType.NODELETE);
    const wanted = { ...range, startRevision, prevKv, noPut, noDelete };
    try {
      watch.source = member.watch(wanted, watch);
    } catch (thrown) {
      if (!(thrown instanceof MemberError) || thrown.code !== 'MEMBER_TOO_MANY_WATCHES') {
        throw thrown;
      }
      this.#refuse(statusOf(thrown, this.context.logger).message, revision);
      return;
    }
    this.#watches.set(watch.watchId, watch);
    this.#unchecked.add(watch);
    this.#activeCount++;
    if (watch.progressNotify) this.#startProgress();
    this.#answer(watch.watchId, { created: true }, revision);
    this.call.charge?.(watch.sizeBytes);
  }

  #refusalOf({ key, rangeEnd, watchId }: WatchCreateRequest): string | null {
    const from = key === '' ? EMPTY_KEY : key;
    if (rangeEnd !== '' && rangeEnd !== FROM_KEY && rangeEnd <= from) return REFUSALS.emptyRange;
    if (watchId !== 0n && this.#watches.has(watchId)) return REFUSALS.duplicateId;
    if (this.call.mayGrow === false) return REFUSALS.memory;
    return this.#watches.size >= MAX_WATCHES_PER_STREAM ? REFUSALS.tooMany : null;
  }

  /** The status if the caller may not read the range; null: it may. */
  #denialOf(range: KeyRange, by: Credentials | null): CallStatus | null {
    const { member, logger } = this.context;
    try {
      member.auth.permissionsOf(by)?.checkRead(range);
      return null;
    } catch (thrown) {
      if (thrown instanceof KvError) return statusOf(thrown, logger);
      throw thrown;
    }
  }

  /** Cancels watches whose user has lost the permission. etcd does not do that. */
  #onAuthChanged(): void {
    if (!this.context.member.auth.view.isEnabled) return;
    for (const watch of [...this.#watches.values()]) {
      const denial = watch.isCompacted ? null : this.#denialOf(watch.range, watch.by);
      if (denial === null) continue;
      this.call.onDenied?.(denial, watch.range);
      this.#cancelWith(watch, goText(denial));
    }
  }

  #refuse(cancelReason: string, revision: number): void {
    this.#answer(NO_WATCH, { created: true, canceled: true, cancelReason }, revision);
  }

  /** The id that the client has chosen, or the next free one. */
  #idFor(chosen: bigint): bigint {
    if (chosen !== 0n) return chosen;
    while (this.#watches.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  #cancel(watchId: bigint): void {
    const watch = this.#watches.get(watchId);
    if (watch !== undefined) this.#cancelWith(watch, '');
  }

  #cancelWith(watch: Subscription, cancelReason: string): void {
    watch.source.cancel();
    this.#watches.delete(watch.watchId);
    this.call.charge?.(-watch.sizeBytes);
    this.#waiting.delete(watch);
    this.#unchecked.delete(watch);
    if (!watch.isCompacted) this.#activeCount--;
    this.#answer(watch.watchId, { canceled: true, cancelReason }, this.context.member.revision);
    this.#abandonTransfer(watch);
  }

  /** Clients discard the fragments of a watch that ends. */
  #abandonTransfer(watch: Subscription): void {
    if (this.#transfer?.watch === watch) this.#endTransfer();
  }

  /** Whether a response would have to wait. */
  get #isBusy(): boolean {
    return this.#isBlocked || this.#transfer !== null;
  }

  /**
   * Answers only if all watches have received all events, as in etcd. Does not check them all each
   * time: a few kilobytes of requests on a stream with many watches would stop the member for
   * seconds.
   */
  #reportProgress(): void {
    if (this.#isBusy || this.#activeCount === 0) return;
    const { revision } = this.context.member;
    if (revision !== this.#checkedRevision) {
      this.#checkedRevision = revision;
      for (const watch of this.#watches.values()) {
        if (!watch.isCompacted) this.#unchecked.add(watch);
      }
    }
    for (const watch of this.#unchecked) {
      if (!watch.source.isCaughtUp) return;
      this.#unchecked.delete(watch);
    }
    this.#answer(NO_WATCH, {}, revision);
  }

  #startProgress(): void {
    this.#stopProgress ??= every(this.context.clock, this.context.progressIntervalMs, () =>
      this.#notifyProgress(),
    );
  }

  #notifyProgress(): void {
    for (const watch of this.#watches.values()) {
      if (!watch.progressNotify) continue;
      const isDue = !watch.hadEvents && watch.source.isCaughtUp && !this.#isBusy;
      watch.hadEvents = false;
      if (isDue) this.#answer(watch.watchId, {}, this.context.member.revision);
    }
  }

  #send(response: Buffer): void {
    if (!this.stream.send(response)) this.#isBlocked = true;
  }

  #onDrain(): void {
    this.#isBlocked = false;
    this.#changed.notifyAll();
    if (this.#transfer === null) this.#unreadAnswerBytes = 0;
    this.#resumeWaiting();
  }

  #resumeWaiting(): void {
    if (this.#isBlocked) return;
    const waiting = this.#transfer === null ? [...this.#waiting] : [this.#transfer.watch];
    for (const watch of waiting) {
      this.#waiting.delete(watch);
      watch.source.resume();
    }
  }

  #answer(watchId: bigint, notice: WatchNotice, revision: number): void {
    if (this.#isOver) return;
    const response = this.context.encoder.encode(revision, encodeWatchNotice(watchId, notice));
    if (this.#isBusy) this.#unreadAnswerBytes += response.length + UNREAD_ANSWER_BYTES;
    if (this.#unreadAnswerBytes > MAX_UNREAD_ANSWER_BYTES) this.#end(UNREAD);
    else if (this.#transfer === null) this.#send(response);
    else this.#transfer.answers.push(response);
  }

  #end(status: CallStatus): void {
    if (this.#isOver) return;
    this.#close();
    this.stream.end(status);
  }

  #close(): void {
    this.#isOver = true;
    this.#stopProgress?.();
    this.#stopListening();
    for (const watch of this.#watches.values()) watch.source.cancel();
    this.#watches.clear();
    this.#waiting.clear();
    this.#unchecked.clear();
    this.#transfer = null;
    this.#changed.notifyAll();
  }
}

/** The text of a gRPC error in Go. Clients search for it in the cancel reason of a watch. */
function goText({ code, message }: CallStatus): string {
  return `rpc error: code = ${CODE_NAMES[code] ?? 'Unknown'} desc = ${message}`;
}

/** One watch of a stream. A compacted watch keeps its id until the client cancels it. */
class Subscription implements WatchListener, EventStyle {
  readonly prevKv: boolean;
  readonly fragment: boolean;
  readonly progressNotify: boolean;
  /** Since the last progress notification. */
  hadEvents = false;
  isCompacted = false;
  /** The watch of the member. Set before the stream lists this one. */
  source!: Watch;

  constructor(
    private readonly stream: WatchStream,
    readonly watchId: bigint,
    request: WatchCreateRequest,
    /** The range that it watches. */
    readonly range: KeyRange,
    /** The user that created the watch. */
    readonly by: Credentials | null,
  ) {
    this.prevKv = request.prevKv;
    this.fragment = request.fragment;
    this.progressNotify = request.progressNotify;
  }

  /** The memory that it takes. */
  get sizeBytes(): number {
    return WATCH_BYTES + this.range.key.length + this.range.rangeEnd.length;
  }

  onEvents(events: readonly KeyChange[], revision: number, isPartial: boolean): boolean {
    return this.stream.sendEvents(this, events, revision, isPartial);
  }

  canReceive(): boolean {
    return this.stream.canSend(this);
  }

  onFailed(error: Error): void {
    this.stream.fail(error);
  }

  onCompacted(compactRevision: number): void {
    this.isCompacted = true;
    this.stream.sendCompacted(this, compactRevision);
  }
}
