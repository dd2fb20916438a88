/**
 * The size of one part of an upload. At most two parts are in memory. S3 allows 10,000 parts, which
 * limits a backup to 78 GiB.
 */
export const PART_BYTES = 8 * 1024 * 1024;
/** While a part is being sent, this many bytes of the next part are read every READ_AHEAD_MS. */
const READ_AHEAD_BYTES = 256 * 1024;
const READ_AHEAD_MS = 10_000;

/**
 * Divides an upload into parts. All parts except the last have exactly PART_BYTES, because some
 * stores require equal sizes.
 */
export class Parts {
  readonly #chunks: AsyncIterator<Buffer>;
  #pending: Buffer[] = [];
  #pendingBytes = 0;
  #reading = Promise.resolve();

  constructor(chunks: AsyncIterable<Buffer>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** Returns the next part, or an empty buffer after the last one. */
  async next(): Promise<Buffer> {
    await this.#reading;
    await this.#readUpTo(PART_BYTES);
    const all = Buffer.concat(this.#pending);
    this.#pending = [all.subarray(PART_BYTES)];
    this.#pendingBytes = Math.max(0, all.length - PART_BYTES);
    return all.subarray(0, PART_BYTES);
  }

  /**
   * Waits for `upload`. Meanwhile, it reads a little of the next part at regular intervals, because
   * the member that produces the backup cancels the stream if nobody reads from it for a while.
   */
  async during<T>(upload: Promise<T>): Promise<T> {
    const readMore = () =>
      this.#readUpTo(Math.min(this.#pendingBytes + READ_AHEAD_BYTES, PART_BYTES));
    const timer = setInterval(() => {
      this.#reading = this.#reading.then(readMore);
      this.#reading.catch(() => undefined); // `next` throws the error
    }, READ_AHEAD_MS);
    return upload.finally(() => clearInterval(timer));
  }

  async #readUpTo(bytes: number): Promise<void> {
    while (this.#pendingBytes < bytes) {
      const next = await this.#chunks.next();
      if (next.done) return;
      this.#pending.push(next.value);
      this.#pendingBytes += next.value.length;
    }
  }
}
