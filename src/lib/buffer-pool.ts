const BLOCK_BYTES = 64 * 1024;

/**
 * Allocates buffers that stay in use after their request has finished, and that are released
 * roughly in the order of their creation. If such a buffer came from Node's shared pool, it would
 * keep a whole block of that pool in memory, including the parts that unrelated requests and
 * responses have used.
 */
export class BufferPool {
  #block = Buffer.alloc(0);
  #usedBytes = 0;

  /** The buffer is not initialized. */
  allocUnsafe(size: number): Buffer {
    if (size > BLOCK_BYTES / 8) return Buffer.allocUnsafeSlow(size);
    if (this.#usedBytes + size > this.#block.length) {
      this.#block = Buffer.allocUnsafeSlow(BLOCK_BYTES);
      this.#usedBytes = 0;
    }
    const start = this.#usedBytes;
    this.#usedBytes += size;
    return this.#block.subarray(start, this.#usedBytes);
  }
}
