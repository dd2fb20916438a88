import { Condition } from '../lib/condition.js';
import { onAbort, onAnyAbort } from '../lib/on-abort.js';
import {
  type WatchCreateRequest,
  WatchCreateRequest_FilterType,
  type WatchResponse as WatchReply,
} from '../rpc/generated/etcdserverpb.js';
import { Event_EventType } from '../rpc/generated/mvccpb.js';
import type { Input } from '../rpc/message.js';
import { EtcdError } from '../rpc/status.js';
import { aborted, ClientError } from './errors.js';
import { keyOf } from './messages.js';
import { NO_HEADER } from './seen-data.js';
import type {
  Bytes,
  KeyValueEvent,
  ResponseHeader,
  Watcher,
  WatchRequestOptions,
  WatchResponse,
} from './types.js';
import { ALL_WATCHES, type Subscriber, type Watches } from './watch-stream.js';

/**
 * The limit on the total size of unread responses. If it is exceeded, the watcher leaves the
 * stream, and resumes only after the application has read all of these responses.
 */
const MAX_UNREAD_BYTES = 4 * 1024 * 1024;
/** The memory overhead of a response, in addition to its message. */
const RESPONSE_BYTES = 1_000;

/** One watch. It remembers where to resume, and buffers the responses for the application. */
export class ResumingWatcher implements Watcher, Subscriber {
  readonly created: Promise<number>;
  readonly #request: Input<WatchCreateRequest>;
  /**
   * Aborted when the watch ends. The abort reason is the error that the iteration throws after it
   * has yielded the unread responses, or null for a normal end.
   */
  readonly #over = new AbortController();
  readonly #changed = new Condition();
  #isPaused = false;
  /** The revision at which the server has last created the watch. */
  #createdRevision = 0;
  /**
   * The first revision that has not been received yet. 0 means that the watch has not started, and
   * will start after the cluster's current revision.
   */
  #nextRevision: number;
  /** If a revision has arrived only in part, this holds the events received for it so far. */
  #partial: KeyValueEvent[] = [];
  #partialBytes = 0;
  #unread: { readonly response: WatchResponse; readonly bytes: number }[] = [];
  #unreadBytes = 0;
  #onCreated: (revision: number) => void = () => undefined;

  /** @param closed fires when the client is closed */
  constructor(
    private readonly watches: Watches,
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
    // etcd's gRPC proxy would never answer, which would keep all later watches from starting.
    const end = keyOf(rangeEnd);
    const isEmpty = end > '\0' && end <= keyOf(key);
    if (isEmpty) this.fail(new ClientError('CLIENT_REJECTED', EtcdError.emptyWatchRange));
    else watches.add(this);
    const removeListeners = onAnyAbort([closed, options.signal], () => this.close());
    onAbort(this.#over.signal, () => {
      removeListeners();
      watches.remove(this);
    });
  }

  requestProgress(): void {
    this.watches.requestProgress(this);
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
          yield next.response;
        } else if (!signal.aborted) {
          if (this.#isPaused) this.watches.add(this);
          this.#isPaused = false;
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

  begin(): Input<WatchCreateRequest> {
    this.#partial = [];
    this.#partialBytes = 0;
    return { ...this.#request, startRevision: this.#nextRevision };
  }

  fail(error: unknown): void {
    this.#over.abort(error);
  }

  onReply(reply: WatchReply, bytes: number): void {
    const { header = NO_HEADER, created } = reply;
    if (created) {
      const creation = this.#createdRevision === 0 ? 'first' : 'resumed';
      this.#createdRevision = header.revision;
      this.#nextRevision ||= header.revision + 1;
      this.#onCreated(header.revision);
      if (this.options.reportsCreation) this.#deliver({ header, events: [], creation }, 0);
    } else if (reply.events.length > 0) {
      this.#onEvents(reply, header, bytes);
    } else {
      this.#onProgress(header, reply.watchId === ALL_WATCHES);
    }
  }

  #onEvents(reply: WatchReply, header: ResponseHeader, bytes: number): void {
    for (const { type, kv, prevKv } of reply.events) {
      if (kv === undefined || kv.modRevision < this.#nextRevision) continue;
      this.#partial.push({ type: type === Event_EventType.DELETE ? 'delete' : 'put', kv, prevKv });
    }
    this.#partialBytes += bytes;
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
    this.#deliver({ header, events }, this.#partialBytes);
    this.#partialBytes = 0;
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
    // In etcd, the creation of this watch can overtake the answer to another watch's request. Such
    // an answer does not cover the events that this watch still has to receive.
    const { revision } = header;
    if (isRequested && this.#nextRevision <= revision && revision <= this.#createdRevision) return;
    if (!isRequested) this.#nextRevision = header.revision + 1;
    if (isRequested || this.options.progressNotify) this.#deliver({ header, events: [] }, 0);
  }

  #deliver(response: WatchResponse, bytes: number): void {
    this.#unread.push({ response, bytes: bytes + RESPONSE_BYTES });
    this.#unreadBytes += bytes + RESPONSE_BYTES;
    this.#changed.notifyAll();
    if (this.#unreadBytes <= MAX_UNREAD_BYTES) return;
    this.#isPaused = true;
    this.watches.remove(this);
  }
}
