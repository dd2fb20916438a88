import type { Slice } from '../../admission/turn-scheduler.js';
import { asOfNow, type Credentials } from '../../kv/auth/permissions.js';
import { KvError } from '../../kv/errors.js';
import { FROM_KEY, type KeyRange } from '../../kv/key.js';
import { type Clock, every } from '../../lib/clock.js';
import { LimitedLog, type Logger, RoutineWarning } from '../../lib/logger.js';
import type { Random } from '../../lib/random.js';
import { SeededMap } from '../../lib/seeded-map.js';
import type { KeyChange, MemberApi, Watch, WatchListener } from '../../member/api.js';
import { WATCH_BYTES } from '../../member/watches/watch.js';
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
import { EtcdError } from '../../rpc/status.js';
import { CODE_NAMES, toStatus } from '../errors.js';
import type { ResponseEncoder } from './handler.js';
import { EventResponses } from './watch-responses.js';
import { type SenderContext, type SentWatch, WatchSender } from './watch-sender.js';
import { WholeResponses } from './whole-responses.js';

/** etcd's default for `--watch-progress-notify-interval`. */
export const DEFAULT_PROGRESS_INTERVAL_MS = 10 * 60 * 1000;

/**
 * Each stream lengthens its progress interval by a random amount of up to one tenth, so that the
 * streams do not all send their notifications at once.
 */
const JITTER_DIVISOR = 10;

export interface WatchServiceOptions {
  readonly progressIntervalMs: number;
  /** If a watch has the `fragment` option, responses larger than this are split. */
  readonly fragmentBytes: number;
  readonly maxReplyBytes: number;
  readonly clock: Clock;
  readonly random: Random;
}

/** etcd's Watch service. */
export function watchService(
  member: MemberApi,
  encoder: ResponseEncoder,
  logger: Logger,
  {
    progressIntervalMs: intervalMs,
    fragmentBytes,
    maxReplyBytes,
    clock,
    random,
  }: WatchServiceOptions,
): ServiceTable {
  const responses = new EventResponses(encoder, fragmentBytes);
  const whole = new WholeResponses(member.scheduler);
  const limitedLog = new LimitedLog(logger);
  const open: StreamHandler = (stream, call) => {
    const progressIntervalMs = intervalMs + random.below(Math.ceil(intervalMs / JITTER_DIVISOR));
    return new WatchStream(stream, call, {
      member,
      encoder,
      responses,
      whole,
      maxReplyBytes,
      logger,
      limitedLog,
      clock,
      progressIntervalMs,
    });
  };
  return { unary: new Map(), streams: new Map([[WatchService.Watch.path, open]]) };
}

/**
 * The watch id that a response carries if it rejects a new watch or reports the progress of the
 * whole stream.
 */
const NO_WATCH = -1n;
const EMPTY_KEY = '\0';

const REFUSALS = {
  emptyRange: EtcdError.emptyWatchRange,
  duplicateId: 'mvcc: duplicate watch ID provided on the WatchStream',
  compacted: EtcdError.compacted,
  memory: 'etcdserver: too many watches; the memory budget for clients is exhausted',
} as const;

/** The dependencies and settings that the Watch service passes to each stream. */
export interface WatchStreamContext extends SenderContext {
  readonly member: MemberApi;
  readonly logger: Logger;
  readonly limitedLog: LimitedLog;
  readonly progressIntervalMs: number;
  readonly clock: Clock;
}

/** One gRPC stream of the Watch method, and the watches that the client has created on it. */
export class WatchStream implements StreamListener {
  readonly sender: WatchSender;
  readonly #watches = new SeededMap<bigint, Subscription>();
  /**
   * Watches that may not have received all events up to `#checkedRevision`. All other watches are
   * known to have caught up to that revision.
   */
  readonly #unchecked = new Set<Subscription>();
  #checkedRevision = 0;
  /** The number of watches, not counting those that a compaction has ended. */
  #activeCount = 0;
  #nextId = 0n;
  #stopProgress: (() => void) | null = null;
  readonly #stopListening: () => void;

  constructor(
    private readonly stream: ServerStream,
    private readonly call: CallContext,
    private readonly context: WatchStreamContext,
  ) {
    this.sender = new WatchSender(stream, context, (status) => this.#end(status));
    this.#stopListening = context.member.auth.onChanged(() => this.#onAuthChanged());
  }

  onMessage(message: Buffer): void {
    if (this.sender.isClosed) return;
    try {
      const { requestUnion: request } = WatchRequest.decode(message);
      if (request?.case === 'createRequest') this.#create(request.value);
      else if (request?.case === 'cancelRequest') this.#cancel(request.value.watchId);
      else if (request?.case === 'progressRequest') this.#reportProgress();
    } catch (thrown) {
      this.fail(thrown);
    }
  }

  /** The watches continue after the client has half-closed the stream. */
  onEnd(): void {}

  onCancel(): void {
    this.#close();
  }

  fail(error: unknown): void {
    this.#end(toStatus(error, this.context.logger));
  }

  sendCompacted(watch: Subscription, compactRevision: number): void {
    this.#activeCount--;
    this.#unchecked.delete(watch);
    this.sender.sendLastNotice(watch, { canceled: true, compactRevision }, 0);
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
    const denial = this.call.denial ?? this.#checkPermission(range, by);
    const refusal = denial ? goText(denial) : this.#findRefusal(range, request.watchId);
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
    const wanted = {
      ...range,
      startRevision,
      prevKv,
      noPut,
      noDelete,
      owner: this.call.budget.owner,
    };
    watch.source = member.watch(wanted, watch);
    this.#watches.set(watch.watchId, watch);
    this.#unchecked.add(watch);
    this.#activeCount++;
    if (watch.progressNotify) this.#startProgress();
    this.sender.sendNotice(watch.watchId, { created: true }, revision);
    this.call.budget.charge(watch.sizeBytes);
  }

  #findRefusal({ key, rangeEnd }: KeyRange, watchId: bigint): string | null {
    if (rangeEnd !== '' && rangeEnd !== FROM_KEY && rangeEnd <= key) return REFUSALS.emptyRange;
    if (watchId !== 0n && this.#watches.has(watchId)) return REFUSALS.duplicateId;
    return this.call.budget.mayGrow ? null : REFUSALS.memory;
  }

  /** Returns the error status if the caller may not read the range, and null otherwise. */
  #checkPermission(range: KeyRange, by: Credentials | null): CallStatus | null {
    const { member, logger } = this.context;
    try {
      member.auth.permissionsFor(by)?.checkRead(range);
      return null;
    } catch (thrown) {
      if (thrown instanceof KvError) return toStatus(thrown, logger);
      throw thrown;
    }
  }

  /**
   * Cancels each watch whose user has lost permission to read the watched keys. This differs from
   * etcd, which keeps such watches running.
   */
  #onAuthChanged(): void {
    if (!this.context.member.auth.view.isEnabled) return;
    for (const watch of [...this.#watches.values()]) {
      const denial = watch.isCompacted ? null : this.#checkPermission(watch.range, watch.by);
      if (denial === null) continue;
      this.call.onDenied?.(denial, watch.range);
      this.#cancelWith(watch, goText(denial));
    }
  }

  #refuse(cancelReason: string, revision: number): void {
    this.sender.sendNotice(NO_WATCH, { created: true, canceled: true, cancelReason }, revision);
  }

  /** Returns the watch id that the client has chosen, or the next free id if `chosen` is 0. */
  #idFor(chosen: bigint): bigint {
    if (chosen !== 0n) return chosen;
    while (this.#watches.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  #cancel(watchId: bigint): void {
    const watch = this.#watches.get(watchId);
    if (watch !== undefined) this.#cancelWith(watch, '');
  }

  cancelTooLarge(watch: Subscription, reason: string): void {
    const { path: method } = WatchService.Watch;
    const fields = { method, peerAddress: this.call.peerAddress, reason };
    this.context.limitedLog.warn(method, fields, RoutineWarning.limitExceeded);
    this.#cancelWith(watch, reason);
  }

  #cancelWith(watch: Subscription, cancelReason: string): void {
    watch.source.cancel();
    this.#watches.delete(watch.watchId);
    this.call.budget.charge(-watch.sizeBytes);
    this.#unchecked.delete(watch);
    if (!watch.isCompacted) this.#activeCount--;
    this.sender.sendLastNotice(
      watch,
      { canceled: true, cancelReason },
      this.context.member.revision,
    );
  }

  /**
   * Answers a progress request, but only if all watches have received all events, as in etcd.
   * Watches that are known to be caught up are not checked again. Otherwise, on a stream with many
   * watches, a few kilobytes of progress requests could block the member for seconds.
   */
  #reportProgress(): void {
    if (this.sender.isBusy || this.#activeCount === 0) return;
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
    this.sender.sendNotice(NO_WATCH, {}, revision);
  }

  #startProgress(): void {
    this.#stopProgress ??= every(this.context.clock, this.context.progressIntervalMs, () =>
      this.#notifyProgress(),
    );
  }

  #notifyProgress(): void {
    for (const watch of this.#watches.values()) {
      if (!watch.progressNotify) continue;
      const isDue = !watch.hadEvents && watch.source.isCaughtUp && !this.sender.isBusy;
      watch.hadEvents = false;
      if (isDue) this.sender.sendNotice(watch.watchId, {}, this.context.member.revision);
    }
  }

  #end(status: CallStatus): void {
    if (this.sender.isClosed) return;
    this.#close();
    this.stream.end(status);
  }

  #close(): void {
    this.sender.close();
    this.#stopProgress?.();
    this.#stopListening();
    this.#unchecked.clear();
    const { scheduler } = this.context.member;
    void scheduler.finish('watches', this.call.budget.owner, this.#cancelAll(scheduler));
  }

  *#cancelAll(slice: Slice): Generator<void, void> {
    for (const watch of this.#watches.values()) {
      watch.source.cancel();
      if (slice.isOver) yield;
    }
    this.#watches.clear();
  }
}

/**
 * Formats a status the way Go formats a gRPC error. Clients search for this text in the cancel
 * reason of a watch.
 */
function goText({ code, message }: CallStatus): string {
  return `rpc error: code = ${CODE_NAMES[code] ?? 'Unknown'} desc = ${message}`;
}

/**
 * One watch of a stream. If a compaction ends the watch, its id stays in use until the client
 * cancels it.
 */
class Subscription implements WatchListener, SentWatch {
  readonly prevKv: boolean;
  readonly fragment: boolean;
  readonly progressNotify: boolean;
  /** Whether the watch has had events in the current progress interval. */
  hadEvents = false;
  isCompacted = false;
  /**
   * The underlying watch in the member. The stream sets this field before it registers the
   * subscription.
   */
  source!: Watch;

  constructor(
    private readonly stream: WatchStream,
    readonly watchId: bigint,
    request: WatchCreateRequest,
    readonly range: KeyRange,
    /** The user that created the watch. */
    readonly by: Credentials | null,
  ) {
    this.prevKv = request.prevKv;
    this.fragment = request.fragment;
    this.progressNotify = request.progressNotify;
  }

  /** The memory that this watch occupies. */
  get sizeBytes(): number {
    return WATCH_BYTES + this.range.key.length + this.range.rangeEnd.length;
  }

  onEvents(events: readonly KeyChange[], revision: number, isPartial: boolean): boolean {
    return this.stream.sender.sendEvents(this, events, revision, isPartial);
  }

  canReceive(): boolean {
    return this.stream.sender.canSend(this);
  }

  onTooLarge(reason: string): void {
    this.stream.cancelTooLarge(this, reason);
  }

  onFailed(error: unknown): void {
    this.stream.fail(error);
  }

  onCompacted(compactRevision: number): void {
    this.isCompacted = true;
    this.stream.sendCompacted(this, compactRevision);
  }
}
