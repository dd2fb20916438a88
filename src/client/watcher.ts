import { backoffMs } from '../lib/backoff.js';
import { Condition } from '../lib/condition.js';
import { onAbort, onAnyAbort } from '../lib/on-abort.js';
import {
  type WatchCreateRequest,
  WatchCreateRequest_FilterType,
  type WatchResponse as WatchReply,
  WatchService,
} from '../rpc/generated/etcdserverpb.js';
import { Event_EventType } from '../rpc/generated/mvccpb.js';
import type { Input } from '../rpc/message.js';
import { EtcdError, Status } from '../rpc/status.js';
import { type Calls, NO_HEADER } from './calls.js';
import { ChannelError, type ChannelStream } from './channel.js';
import { aborted, ClientError } from './errors.js';
import { keyOf } from './messages.js';
import type {
  Bytes,
  KeyValueEvent,
  ResponseHeader,
  Watcher,
  WatchRequestOptions,
  WatchResponse,
} from './types.js';

const { Watch } = WatchService;
const PROGRESS_REQUEST = Watch.request.encode({
  requestUnion: { case: 'progressRequest', value: {} },
});

/**
 * The backoff between attempts to open a stream. The first retry is immediate, and then the delay
 * doubles with each failure.
 */
const BACKOFF = { firstMs: 50, maxMs: 1_000 };
/**
 * The limit on the total size of unread responses. If it is exceeded, the watcher closes the
 * stream, and opens a new stream only after the application has read all of these responses.
 */
const MAX_UNREAD_BYTES = 4 * 1024 * 1024;
/** The memory overhead of a response, in addition to its message. */
const RESPONSE_BYTES = 1_000;

/** Thrown to close the stream when the unread responses exceed MAX_UNREAD_BYTES. */
const PAUSED = new Error('the application reads too slowly');

/**
 * A watch that has its own gRPC stream. When the stream ends, the watcher opens a new one to
 * another member.
 */
export class ResumingWatcher implements Watcher {
  readonly created: Promise<number>;
  readonly #request: Input<WatchCreateRequest>;
  /**
   * Aborted when the watch ends. The abort reason is the error that the iteration throws after it
   * has yielded the unread responses, or null for a normal end.
   */
  readonly #over = new AbortController();
  readonly #changed = new Condition();
  #stream: ChannelStream | null = null;
  /**
   * The number of streams that have failed or ended since the watch was last created successfully.
   */
  #failures = 0;
  /**
   * The first revision that has not been received yet. 0 means that the watch has not started, and
   * will start after the cluster's current revision.
   */
  #nextRevision: number;
  /** If a revision has arrived only in part, this holds the events received for it so far. */
  #partial: KeyValueEvent[] = [];
  #unread: { readonly response: WatchResponse; readonly bytes: number }[] = [];
  #unreadBytes = 0;
  #onCreated: (revision: number) => void = () => undefined;

  /** @param closed fires when the client is closed */
  constructor(
    private readonly calls: Calls,
    closed: AbortSignal,
    key: Bytes,
    private readonly options: WatchRequestOptions,
  ) {
    const { rangeEnd = '', startRevision = 0, prevKv = false, noPut, noDelete } = options;
    const { NOPUT, NODELETE } = WatchCreateRequest_FilterType;
    this.#nextRevision = startRevision;
    this.#request = {
      key: keyOf(key),
      rangeEnd: keyOf(rangeEnd),
      prevKv,
      filters: [...(noPut ? [NOPUT] : []), ...(noDelete ? [NODELETE] : [])],
      // Always ask for progress notifications. Without them, a watch that receives no events would
      // resume at an old revision, which may have been compacted.
      progressNotify: true,
      fragment: true,
    };
    this.created = new Promise((resolve, reject) => {
      this.#onCreated = resolve;
      onAbort(this.#over.signal, () => {
        reject((this.#over.signal.reason as Error | null) ?? aborted('', options.signal));
        this.#changed.notifyAll();
      });
    });
    // Prevent an unhandled rejection. A caller that does not await `created` gets the same error
    // from the iteration.
    this.created.catch(() => undefined);
    const removeListeners = onAnyAbort([closed, options.signal], () => this.close());
    void this.#run().finally(removeListeners);
  }

  requestProgress(): void {
    this.#stream?.send(PROGRESS_REQUEST);
  }

  /** Ends the iteration at once and discards unread responses. */
  close(): void {
    this.#unread = [];
    this.#over.abort(null);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchResponse, void> {
    const { signal } = this.#over;
    try {
      for (;;) {
        const next = this.#unread.shift();
        if (next !== undefined) {
          this.#unreadBytes -= next.bytes;
          if (this.#unread.length === 0) this.#changed.notifyAll();
          yield next.response;
        } else if (!signal.aborted) {
          await this.#changed.wait();
        } else if (signal.reason === null) {
          return;
        } else {
          throw signal.reason;
        }
      }
    } finally {
      this.close();
    }
  }

  async #run(): Promise<void> {
    const { signal } = this.#over;
    while (!signal.aborted) {
      try {
        await this.#follow();
        this.#failures++;
      } catch (thrown) {
        if (thrown === PAUSED) while (this.#unread.length > 0) await this.#changed.wait();
        else if (canResumeAfter(thrown)) this.#failures++;
        else this.#over.abort(thrown);
      }
      const { clock, random } = this.calls;
      if (this.#failures > 1) {
        await clock.sleep(backoffMs(BACKOFF, this.#failures - 2, random), signal);
      }
    }
  }

  /** Opens a stream to one member, and handles its responses until the stream ends. */
  #follow(): Promise<void> {
    this.#partial = [];
    const value = { ...this.#request, startRevision: this.#nextRevision };
    const request = Watch.request.encode({ requestUnion: { case: 'createRequest', value } });
    const onMessage = (message: Buffer): void =>
      this.#onReply(Watch.response.decode(message), message.length);
    return this.calls
      .stream(
        Watch,
        { signal: this.#over.signal },
        request,
        onMessage,
        (stream) => (this.#stream = stream),
      )
      .finally(() => (this.#stream = null));
  }

  /** @throws an error that ends the stream */
  #onReply(reply: WatchReply, bytes: number): void {
    const { header = NO_HEADER, created, canceled } = reply;
    if (canceled) throw cancellation(reply);
    if (created) {
      this.#failures = 0;
      this.#nextRevision ||= header.revision + 1;
      this.#onCreated(header.revision);
    } else if (reply.events.length > 0) {
      this.#onEvents(reply, header, bytes);
    } else {
      this.#onProgress(header, reply.watchId === -1n);
    }
  }

  #onEvents(reply: WatchReply, header: ResponseHeader, bytes: number): void {
    for (const { type, kv, prevKv } of reply.events) {
      if (kv === undefined || kv.modRevision < this.#nextRevision) continue;
      this.#partial.push({ type: type === Event_EventType.DELETE ? 'delete' : 'put', kv, prevKv });
    }
    const last = this.#partial.at(-1)?.kv.modRevision;
    // The next fragment may contain more events of the last revision. Earlier revisions are
    // complete.
    const end = reply.fragment
      ? this.#partial.findIndex(({ kv }) => kv.modRevision === last)
      : this.#partial.length;
    const events = this.#partial.splice(0, end);
    const lastComplete = events.at(-1)?.kv.modRevision;
    if (lastComplete === undefined) return;
    this.#nextRevision = lastComplete + 1;
    this.#deliver({ header, events }, bytes);
  }

  /**
   * Handles a progress notification. If it is the answer to `requestProgress()`, the revision at
   * which the watch resumes stays unchanged. The reason is that etcd before 3.4.25 can answer a
   * progress request before it has sent all events up to the reported revision.
   *
   * @param isRequested true for an answer to `requestProgress()`, false for a periodic notification
   */
  #onProgress(header: ResponseHeader, isRequested: boolean): void {
    // Ignore the notification if a revision has arrived only in part, or if the member is behind
    // the revision that this watch has already reached.
    if (this.#partial.length > 0 || header.revision < this.#nextRevision - 1) return;
    if (!isRequested) this.#nextRevision = header.revision + 1;
    if (isRequested || this.options.progressNotify) this.#deliver({ header, events: [] }, 0);
  }

  /** @throws PAUSED if the unread responses now exceed MAX_UNREAD_BYTES */
  #deliver(response: WatchResponse, bytes: number): void {
    this.#unread.push({ response, bytes: bytes + RESPONSE_BYTES });
    this.#unreadBytes += bytes + RESPONSE_BYTES;
    this.#changed.notifyAll();
    if (this.#unreadBytes > MAX_UNREAD_BYTES) throw PAUSED;
  }
}

function canResumeAfter(thrown: unknown): boolean {
  if (!(thrown instanceof ClientError) || thrown.code === 'CLIENT_COMPACTED') return false;
  return thrown.retryable || thrown.code !== 'CLIENT_REJECTED';
}

/** The error for a watch that the server has rejected or canceled. */
function cancellation({ compactRevision, cancelReason }: WatchReply): ChannelError | ClientError {
  if (compactRevision !== 0 || cancelReason === EtcdError.compacted) {
    return new ClientError('CLIENT_COMPACTED', EtcdError.compacted, { compactRevision });
  }
  // Treat a cancellation without a reason as temporary, so that the watch is created again.
  if (cancelReason === '') {
    return new ChannelError(Status.UNAVAILABLE, 'the server has canceled the watch');
  }
  const words = cancelReason.replace(/^rpc error: code = \w+ desc = /, '');
  return new ChannelError(Status.FAILED_PRECONDITION, words);
}
