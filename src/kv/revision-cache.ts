/**
 * The number of segments in the cache. When the cache is full, it discards one segment at a time. A
 * record that is larger than a segment is not cached.
 */
const SEGMENTS = 32;

/**
 * The size of the header before each record in a segment: the main revision (8 bytes), the
 * sub-revision (4) and the length (4).
 */
const HEAD_BYTES = 16;

/**
 * The multiplier that hashes a main revision to a slot. The sub-revisions of that revision use the
 * slots that follow. Multiplying by the golden ratio spreads the main revisions evenly over the
 * slots, which leaves as much room as possible between them for the sub-revisions.
 */
const GOLDEN_RATIO_32 = 0x9e3779b9;

/**
 * Caches the records that were most recently read from the store (see RevisionStore.read). They are
 * copied into a few large buffers, because one object per record would cost the garbage collector
 * more time than the cache saves.
 */
export class RevisionCache {
  readonly #segmentBytes: number;
  /**
   * The segments form a ring. The oldest segment is replaced with a new buffer instead of being
   * overwritten, so views into it stay valid.
   */
  readonly #segments: Buffer[] = [];
  /**
   * A hash table that holds the address of the latest record for each hash. An address is a byte
   * offset across all segments that were ever allocated.
   */
  #slots: Float64Array | null = null;
  /**
   * The number of the segment that is being filled. The numbering starts at SEGMENTS, so that
   * segment 0 counts as already discarded. An empty slot, which contains address 0, is then treated
   * as a cache miss.
   */
  #newest = SEGMENTS;
  #freeBytes = 0;

  /** @param bytesPerSlot should be well below the size of a record, so that few records collide */
  constructor(
    private readonly maxBytes: number,
    private readonly bytesPerSlot = 128,
  ) {
    this.#segmentBytes = Math.floor(maxBytes / SEGMENTS);
  }

  /**
   * Returns a view of the cached record. As long as the view is referenced, the whole segment that
   * contains the record stays in memory.
   */
  get(main: number, sub: number): Buffer | undefined {
    const address = this.#slots?.[findSlot(main, sub, this.#slots.length)];
    if (address === undefined) return undefined;
    const number = Math.floor(address / this.#segmentBytes);
    if (number <= this.#newest - SEGMENTS) return undefined;
    const segment = this.#segments[number % SEGMENTS]!;
    const at = address - number * this.#segmentBytes;
    if (segment.readDoubleLE(at) !== main || segment.readUInt32LE(at + 8) !== sub) return undefined;
    return segment.subarray(at + HEAD_BYTES, at + HEAD_BYTES + segment.readUInt32LE(at + 12));
  }

  /**
   * Copies `record` into the cache and returns a view of the copy. Returns `record` itself if it is
   * too large to cache.
   */
  add(main: number, sub: number, record: Buffer): Buffer {
    const size = HEAD_BYTES + record.length;
    if (size > this.#segmentBytes) return record;
    if (size > this.#freeBytes) {
      this.#segments[++this.#newest % SEGMENTS] = Buffer.allocUnsafeSlow(this.#segmentBytes);
      this.#freeBytes = this.#segmentBytes;
    }
    const segment = this.#segments[this.#newest % SEGMENTS]!;
    const at = this.#segmentBytes - this.#freeBytes;
    this.#freeBytes -= size;
    const slots = this.#openSlots();
    slots[findSlot(main, sub, slots.length)] = this.#newest * this.#segmentBytes + at;
    segment.writeDoubleLE(main, at);
    segment.writeUInt32LE(sub, at + 8);
    segment.writeUInt32LE(record.length, at + 12);
    const copy = segment.subarray(at + HEAD_BYTES, at + HEAD_BYTES + record.length);
    copy.set(record);
    return copy;
  }

  /**
   * Like `add`, but only for a record that is offered for the second time, and only until the cache
   * is full. So it never evicts a record.
   */
  addIfRepeated(main: number, sub: number, record: Buffer): Buffer {
    const slots = this.#openSlots();
    const slot = findSlot(main, sub, slots.length);
    if (slots[slot]! > 0 || this.#newest >= 2 * SEGMENTS) return record;
    if (slots[slot] === -main) return this.add(main, sub, record);
    // A negative address counts as a cache miss.
    slots[slot] = -main;
    return record;
  }

  #openSlots(): Float64Array {
    return (this.#slots ??= new Float64Array(Math.ceil(this.maxBytes / this.bytesPerSlot)));
  }

  clear(): void {
    this.#newest = SEGMENTS;
    this.#segments.length = 0;
    this.#slots = null;
    this.#freeBytes = 0;
  }
}

function findSlot(main: number, sub: number, slots: number): number {
  const fraction = (Math.imul(main, GOLDEN_RATIO_32) >>> 0) / 2 ** 32;
  return (Math.floor(fraction * slots) + sub) % slots;
}
