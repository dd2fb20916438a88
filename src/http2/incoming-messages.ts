import { gunzipSync, inflateSync } from 'node:zlib';
import { ENDLESS } from '../admission/turn-scheduler.js';
import { BufferPool } from '../lib/buffer-pool.js';
import { GrowingBuffer } from '../lib/growing-buffer.js';
import type { CallStatus } from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';

/** The size of the prefix of a gRPC message, which holds the Compressed-Flag and the length. */
export const MESSAGE_PREFIX_BYTES = 5;
const EMPTY = Buffer.alloc(0);

/**
 * A view keeps its whole buffer in memory. So `viewOrCopy` returns a view only if the buffer's size
 * is at most `2 * size + SPARE_BYTES`, where `size` is the size of the view.
 */
const SPARE_BYTES = 1024;
/** For this many bytes or fewer, copying in a loop is faster than `Buffer.copy`. */
const MAX_LOOP_BYTES = 64;
/** A copy keeps its block in memory. The blocks of the shared pool have 64 KiB in Node.js 26. */
const pool = new BufferPool(8 * 1024, 4 * 1024);

/**
 * Returns a part of `bytes`, normally as a view. It returns a copy instead if a view would retain
 * much more memory than the part needs.
 */
export function viewOrCopy(bytes: Buffer, start: number, end: number): Buffer {
  const size = end - start;
  if (bytes.buffer.byteLength <= 2 * size + SPARE_BYTES) return bytes.subarray(start, end);
  const copy = pool.allocUnsafe(size);
  if (size > MAX_LOOP_BYTES) bytes.copy(copy, 0, start, end);
  else for (let i = 0; i < size; i++) copy[i] = bytes[start + i] as number;
  return copy;
}

/**
 * Reassembles the messages of one call from its DATA frames. The gRPC specification calls their
 * format Length-Prefixed-Message.
 */
export class MessageReader {
  /** Collects the prefix of the next message, and after that the message itself. */
  readonly #received = new GrowingBuffer();
  #flag = 0;
  /** The length of the message, or null while its prefix is incomplete. */
  #length: number | null = null;

  /**
   * @param onLength called with the length of each message before its content is read. If it
   *   returns false, reading stops
   * @param onMessage called with each message and its Compressed-Flag. The reader does not validate
   *   the flag
   */
  constructor(
    private readonly onLength: (length: number) => boolean,
    private readonly onMessage: (flag: number, message: Buffer) => void,
  ) {}

  /** The number of bytes allocated for the message that is still being received. */
  get heldBytes(): number {
    return this.#received.capacity;
  }

  /** Whether a message has been received only in part. */
  get isOpen(): boolean {
    return this.#length !== null || this.#received.length > 0;
  }

  /**
   * @returns the position at which reading stopped: `end`, or the start of the next message if the
   *   time slice ended first
   */
  push(bytes: Buffer, start: number, end: number, slice = ENDLESS): number {
    for (let at = start; at < end;) {
      const wanted = this.#length ?? MESSAGE_PREFIX_BYTES;
      const size = Math.min(end - at, wanted - this.#received.length);
      const complete = this.#collect(bytes, at, at + size, wanted);
      if (!complete) break;
      at += size;
      const isPrefix = this.#length === null;
      if (isPrefix) {
        this.#flag = complete[0] as number;
        this.#length = complete.readUInt32BE(1);
        if (!this.onLength(this.#length)) break;
        if (this.#length > 0) continue;
      }
      this.#length = null;
      this.onMessage(this.#flag, isPrefix ? EMPTY : complete);
      if (at < end && slice.isOver) return at;
    }
    return end;
  }

  /** Adds a part of a prefix or a message. Returns all `wanted` bytes once they have arrived. */
  #collect(bytes: Buffer, start: number, end: number, wanted: number): Buffer | null {
    // Most messages between members arrive in one piece, and need not be copied.
    if (end - start === wanted) return viewOrCopy(bytes, start, end);
    this.#received.append(bytes.subarray(start, end), wanted);
    return this.#received.length < wanted ? null : this.#received.take();
  }
}

/**
 * Decompresses a message. On failure, returns the same status as grpc-go.
 *
 * @param flag 0 if the message is not compressed
 */
export function decompressed(
  flag: number,
  encoding: string,
  message: Buffer,
  maxBytes: number,
): Buffer | CallStatus {
  if (flag === 0) return message;
  const internal = (text: string): CallStatus => ({
    code: Status.INTERNAL,
    message: `grpc: ${text}`,
  });
  if (flag !== 1) return internal(`received unexpected payload format ${flag}`);
  if (encoding === 'identity') {
    return internal('compressed flag set with identity or empty encoding');
  }
  if (encoding !== 'gzip' && encoding !== 'deflate') {
    return {
      code: Status.UNIMPLEMENTED,
      message: `grpc: Decompressor is not installed for grpc-encoding "${encoding}"`,
    };
  }
  try {
    const inflate = encoding === 'gzip' ? gunzipSync : inflateSync;
    const inflated = inflate(message, { maxOutputLength: maxBytes });
    return viewOrCopy(inflated, 0, inflated.length);
  } catch (thrown) {
    const { code, message: reason } = thrown as NodeJS.ErrnoException;
    if (code !== 'ERR_BUFFER_TOO_LARGE') {
      return internal(`failed to decompress the received message: ${reason}`);
    }
    const text = `grpc: received message after decompression larger than max (${maxBytes})`;
    return { code: Status.RESOURCE_EXHAUSTED, message: text };
  }
}
