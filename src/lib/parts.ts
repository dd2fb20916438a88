import { unpooled } from './buffer-pool.js';

/** A message in one buffer, or in several if it is large. */
export type Gathered = Uint8Array | Parts;

/**
 * A buffer of at least this size becomes a part of its own. Smaller ones are concatenated, because
 * each part has an overhead, and a view could keep a much larger buffer in memory.
 */
export const LARGE_PART_BYTES = 16 * 1024;
/**
 * Small buffers are concatenated when they have reached this size, so that no single copy blocks
 * the event loop, and the garbage collector need not track an object for each of them.
 */
export const JOINED_PART_BYTES = 256 * 1024;

/**
 * Builds a message without copying its large pieces. Each copy of a large value brings V8's next
 * full garbage collection closer. The caller must not modify a buffer after adding it.
 */
export class Parts {
  length = 0;
  readonly #parts: Uint8Array[] = [];
  readonly #small: Uint8Array[] = [];
  #smallBytes = 0;

  add(bytes: Gathered): this {
    if (bytes instanceof Parts) {
      // Finished parts are not joined again, or each level of nesting would copy them.
      for (const part of bytes.#parts) this.list.push(part);
      this.length += bytes.length - bytes.#smallBytes;
      for (const piece of bytes.#small) this.add(piece);
      return this;
    }
    this.length += bytes.length;
    if (bytes.length >= LARGE_PART_BYTES) {
      this.list.push(unpooled(bytes));
    } else {
      this.#small.push(bytes);
      this.#smallBytes += bytes.length;
      if (this.#smallBytes >= JOINED_PART_BYTES) this.#joinSmall();
    }
    return this;
  }

  /** The parts, in order. */
  get list(): Uint8Array[] {
    this.#joinSmall();
    return this.#parts;
  }

  /** Returns the message, as a buffer if it has only one part. */
  finish(): Gathered {
    const { list } = this;
    return list.length > 1 ? this : (list[0] ?? Buffer.alloc(0));
  }

  #joinSmall(): void {
    if (this.#smallBytes > 0) this.#parts.push(Buffer.concat(this.#small, this.#smallBytes));
    this.#small.length = this.#smallBytes = 0;
  }
}

export function partsOf(message: Gathered): readonly Uint8Array[] {
  return message instanceof Parts ? message.list : [message];
}

/** Returns the message in one buffer. This copies a message that has several parts. */
export function joined(message: Gathered): Buffer {
  return Buffer.isBuffer(message) ? message : Buffer.concat(partsOf(message));
}

/** Copies the message into `target`, which must have room for it. */
export function copyInto(target: Uint8Array, position: number, message: Gathered): void {
  for (const part of partsOf(message)) {
    target.set(part, position);
    position += part.length;
  }
}

/** Freeing a smaller buffer early would cost more time than it saves. */
const MIN_FREED_BYTES = 64 * 1024;
const singleUse = new WeakSet<Uint8Array>();

/**
 * Allocates a part of a response that is sent to only one client, and is not read afterwards. V8
 * runs a full garbage collection whenever buffers have grown by a few dozen megabytes, so the
 * sender frees such a part itself, with `freeIfSingleUse`. The buffer is not initialized.
 */
export function allocateSingleUse(size: number): Buffer {
  if (size < MIN_FREED_BYTES) return Buffer.allocUnsafe(size);
  const part = Buffer.allocUnsafeSlow(size);
  singleUse.add(part);
  return part;
}

/** Frees a part from `allocateSingleUse`, which then has the length 0. Node.js 20 cannot do so. */
export function freeIfSingleUse(part: Uint8Array): void {
  if (singleUse.delete(part)) (part.buffer as { transfer?(size: number): unknown }).transfer?.(0);
}
