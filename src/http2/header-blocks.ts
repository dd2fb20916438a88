import { GrowingBuffer } from '../lib/growing-buffer.js';
import { ConnectionError, ErrorCode } from './frames.js';
import { HpackDecoder } from './hpack.js';

/**
 * The limit for the headers of one call (SETTINGS_MAX_HEADER_LIST_SIZE). Node's HTTP/2 server has
 * the same limit. gRPC clients send far less.
 */
export const MAX_HEADER_LIST_BYTES = 64 * 1024;
/** The limit for one encoded header block. */
const MAX_BLOCK_BYTES = 64 * 1024;
/**
 * The maximum number of cached header blocks. The cache needs one entry for each combination of
 * method and metadata.
 */
const MAX_CACHED_BLOCKS = 64;
/**
 * The limit for the total decoded size of the cached headers. It is needed because a block of a few
 * bytes can refer to a large header many times. The headers of a call usually take about 400 bytes.
 */
const MAX_CACHED_BYTES = 16 * 1024;
/**
 * Blocks longer than this are not cached, because they contain literal values, which are usually
 * different in the next call.
 */
const MAX_CACHED_BLOCK_BYTES = 64;

/** Decoded headers. The object is immutable, so calls with equal headers can share it. */
export interface Head {
  /** The size of the headers (RFC 9113, 6.5.2). */
  readonly bytes: number;
}

/** Reassembles the header blocks of one connection from their fragments, and decodes them. */
export class HeaderBlocks<H extends Head> {
  readonly #decoder = new HpackDecoder(MAX_HEADER_LIST_BYTES);
  /**
   * Caches decoded headers, with the encoded block as the key. When a client calls a method
   * repeatedly, it usually sends identical blocks that contain only references to the dynamic
   * table. Equal blocks decode to equal headers as long as that table does not change.
   */
  readonly #cache = new Map<string, H>();
  #cacheGeneration = 0;
  #cachedBytes = 0;
  /**
   * The most recent cache hit. It is checked first, because building a cache key for each call
   * would cost 5 % of the throughput.
   */
  #lastKey = '';
  #lastHead: H | null = null;
  /** The stream whose header block is incomplete, or 0 if there is none. */
  openStreamId = 0;
  /**
   * The flags of the HEADERS frame, if a header block is split over several frames.
   */
  openFlags = 0;
  readonly #fragments = new GrowingBuffer();

  /** @param createHead builds the headers from a list of alternating names and values */
  constructor(private readonly createHead: (fields: readonly string[]) => H) {}

  /** The number of bytes allocated for the header block that is still being received. */
  get heldBytes(): number {
    return this.#fragments.capacity;
  }

  /**
   * Starts collecting a block that is split over several frames. Until the block is complete, only
   * CONTINUATION frames of the same stream may follow.
   */
  begin(streamId: number, flags: number): void {
    this.openStreamId = streamId;
    this.openFlags = flags;
  }

  /** Adds a fragment to the incomplete block. */
  append(bytes: Buffer, start: number, end: number): void {
    this.#fragments.append(bytes.subarray(start, end), MAX_BLOCK_BYTES);
    if (this.#fragments.length <= MAX_BLOCK_BYTES) return;
    throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'a header block exceeds the size limit');
  }

  /** Returns the whole block after its last fragment has been appended. */
  finish(): Buffer {
    this.openStreamId = 0;
    return this.#fragments.take();
  }

  /**
   * Decodes a complete block. Returns null if the headers are too large. Call this method for every
   * block, in the order received, even if the headers are not needed, because each block can change
   * the dynamic table.
   *
   * @throws ConnectionError when the block is malformed
   */
  read(bytes: Buffer, start: number, end: number): H | null {
    if (this.#lastHead && isEqual(this.#lastKey, bytes, start, end)) return this.#lastHead;
    const isCacheable = end - start <= MAX_CACHED_BLOCK_BYTES;
    const key = isCacheable ? bytes.toString('latin1', start, end) : '';
    const cached = isCacheable ? this.#cache.get(key) : undefined;
    this.#lastKey = key;
    this.#lastHead = cached ?? null;
    if (cached) return cached;
    const head = this.createHead(this.#decoder.decode(bytes, start, end));
    if (this.#decoder.generation !== this.#cacheGeneration) {
      this.#cacheGeneration = this.#decoder.generation;
      this.#cache.clear();
      this.#cachedBytes = 0;
    } else if (isCacheable && this.#hasRoomFor(head)) {
      this.#cache.set(key, head);
      this.#cachedBytes += head.bytes;
    }
    return this.#decoder.isTooLarge ? null : head;
  }

  #hasRoomFor({ bytes }: H): boolean {
    if (this.#decoder.isTooLarge || this.#cache.size >= MAX_CACHED_BLOCKS) return false;
    return this.#cachedBytes + bytes <= MAX_CACHED_BYTES;
  }
}

/** Whether `text` equals the bytes from `start` to `end`, read as Latin-1. */
function isEqual(text: string, bytes: Buffer, start: number, end: number): boolean {
  if (text.length !== end - start) return false;
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) !== bytes[start + i]) return false;
  return true;
}
