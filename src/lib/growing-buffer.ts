const FIRST_BYTES = 1024;
/** The buffer is at most this many times as large as the bytes that have arrived. */
const GROWTH = 4;

/**
 * A single buffer that collects bytes as they arrive in pieces. Keeping the pieces in a list could
 * take a hundred times as much memory as the bytes themselves, because each Buffer object takes
 * about 100 bytes, and a client may send a single byte at a time.
 */
export class GrowingBuffer {
  #bytes: Buffer | null = null;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** The size of the allocated buffer, in bytes. */
  get capacity(): number {
    return this.#bytes?.length ?? 0;
  }

  /**
   * @param maxLength the expected final length, or an upper bound on it
   */
  append(piece: Uint8Array, maxLength: number): void {
    const needed = this.#length + piece.length;
    if (!this.#bytes || this.#bytes.length < needed) {
      // Derive the sizes from the final one, so that the outgrown buffers add only a third to it.
      let size = Math.max(maxLength, needed);
      while (size > Math.max(FIRST_BYTES, GROWTH * needed)) size = Math.ceil(size / GROWTH);
      // A buffer from the pool of Node.js would keep more memory alive than `capacity` reports.
      const larger = Buffer.allocUnsafeSlow(size);
      this.#bytes?.copy(larger, 0, 0, this.#length);
      this.#bytes = larger;
    }
    this.#bytes.set(piece, this.#length);
    this.#length = needed;
  }

  /** Returns the content, and leaves this buffer empty. */
  take(): Buffer {
    const content = this.#bytes?.subarray(0, this.#length) ?? Buffer.alloc(0);
    this.#bytes = null;
    this.#length = 0;
    return content;
  }
}
