/**
 * Allocates buffers that can stay in use for a long time, and that are released roughly in the
 * order of their creation. If such a buffer came from Node's shared pool, it would keep a whole
 * block of that pool in memory, including the parts that unrelated requests and responses have
 * used.
 */
export class BufferPool {
  #block = Buffer.alloc(0);
  #usedBytes = 0;

  /** @param maxPooledBytes a larger buffer gets its own memory */
  constructor(
    private readonly blockBytes = 64 * 1024,
    private readonly maxPooledBytes = blockBytes / 8,
  ) {}

  /** The buffer is not initialized. */
  allocUnsafe(size: number): Buffer {
    if (size > this.maxPooledBytes) return Buffer.allocUnsafeSlow(size);
    if (this.#usedBytes + size > this.#block.length) {
      this.#block = Buffer.allocUnsafeSlow(this.blockBytes);
      this.#usedBytes = 0;
    }
    const start = this.#usedBytes;
    this.#usedBytes += size;
    return this.#block.subarray(start, this.#usedBytes);
  }
}

/**
 * Returns `bytes`, or a copy if they would keep a much larger buffer in memory, such as a block of
 * Node's shared pool. Use it for bytes that wait for as long as a client chooses.
 */
export function unpooled<T extends Uint8Array>(bytes: T): T | Buffer {
  if (bytes.buffer.byteLength <= 2 * bytes.length) return bytes;
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}
