import { EMPTY_BODY } from '../../kv/wire/responses.js';
import { encodeWatchId, eventsSize, FRAGMENT, writeEvents } from '../../kv/wire/watch.js';
import type { KeyChange } from '../../member/api.js';
import type { ResponseEncoder } from './handler.js';

/** The options of a watch that affect how its responses are encoded. */
export interface EventStyle {
  readonly watchId: bigint;
  readonly prevKv: boolean;
  /** Whether large responses are split into fragments. */
  readonly fragment: boolean;
}

/**
 * The maximum number of responses cached for the same events. A response contains the watch id, so
 * each id needs its own response. A small cache is enough, because most streams number their
 * watches from 0 and thus use the same few ids.
 */
const KEPT_RESPONSES = 8;

/**
 * Encodes events as WatchResponses. If several streams have identical watches, the response is
 * encoded once and shared among them. This works because `WatchHub` calls those watches one after
 * the other with the same array of events, in one turn of the event loop.
 */
export class EventResponses {
  #events: readonly KeyChange[] | null = null;
  readonly #kept = new Map<string, readonly Buffer[]>();
  readonly #fields = new WeakMap<readonly KeyChange[], Buffer>();

  /**
   * @param fragmentBytes the size limit for each part of a split response. A part that contains
   *   only one event may exceed the limit.
   */
  constructor(
    private readonly encoder: ResponseEncoder,
    private readonly fragmentBytes: number,
  ) {}

  /**
   * Encodes the events as one response, or as several fragments if the response has to be split.
   * The caller must not modify `events` afterwards.
   *
   * @param isPartial whether the last response is also marked as a fragment
   */
  encode(
    events: readonly KeyChange[],
    revision: number,
    style: EventStyle,
    isPartial = false,
  ): readonly Buffer[] {
    if (events !== this.#events) {
      this.#kept.clear();
      if (this.#events === null) queueMicrotask(() => this.#forget());
      this.#events = events;
    }
    const name = `${style.watchId} ${style.prevKv} ${style.fragment} ${revision}`;
    const known = this.#kept.get(name);
    if (known !== undefined) return known;
    const responses = this.#encode(events, revision, style, isPartial);
    if (this.#kept.size < KEPT_RESPONSES) this.#kept.set(name, responses);
    return responses;
  }

  /** Encodes the fields that precede the events in a response: the header and the watch id. */
  prefix(revision: number, watchId: bigint): Buffer {
    return Buffer.concat([this.encoder.encode(revision, EMPTY_BODY), encodeWatchId(watchId)]);
  }

  /**
   * Encodes the `events` field for one part of a revision whose events are delivered in several
   * parts. `prevKv` is not part of the cache key, because all watches that receive the same array
   * of events have the same `prevKv`.
   */
  eventsField(events: readonly KeyChange[], prevKv: boolean): Buffer {
    let field = this.#fields.get(events);
    if (field === undefined) {
      field = respond(
        EMPTY_BODY,
        EMPTY_BODY,
        events.map((event) => event.encoded(prevKv)),
      );
      this.#fields.set(events, field);
    }
    return field;
  }

  #forget(): void {
    this.#events = null;
    this.#kept.clear();
  }

  #encode(
    events: readonly KeyChange[],
    revision: number,
    { watchId, prevKv, fragment }: EventStyle,
    isPartial: boolean,
  ): Buffer[] {
    const encoded = events.map((event) => event.encoded(prevKv));
    const prefix = this.prefix(revision, watchId);
    const lastFlag = isPartial ? FRAGMENT : EMPTY_BODY;
    if (
      !fragment ||
      encoded.length < 2 ||
      prefix.length + lastFlag.length + eventsSize(encoded) < this.fragmentBytes
    ) {
      return [respond(prefix, lastFlag, encoded)];
    }
    const pieces = this.#split(encoded, prefix.length + FRAGMENT.length);
    return pieces.map((piece, index) =>
      respond(prefix, index < pieces.length - 1 ? FRAGMENT : lastFlag, piece),
    );
  }

  /** Splits the events into the parts of a response. Each part has at least one event. */
  #split(events: readonly Buffer[], prefixBytes: number): Buffer[][] {
    const pieces: Buffer[][] = [];
    let piece: Buffer[] = [];
    let bytes = prefixBytes;
    for (const event of events) {
      const eventBytes = eventsSize([event]);
      if (piece.length > 0 && bytes + eventBytes >= this.fragmentBytes) {
        pieces.push(piece);
        piece = [];
        bytes = prefixBytes;
      }
      piece.push(event);
      bytes += eventBytes;
    }
    pieces.push(piece);
    return pieces;
  }
}

function respond(prefix: Buffer, flag: Buffer, events: readonly Buffer[]): Buffer {
  const response = Buffer.allocUnsafe(prefix.length + flag.length + eventsSize(events));
  response.set(prefix, 0);
  response.set(flag, prefix.length);
  writeEvents(response, prefix.length + flag.length, events);
  return response;
}
