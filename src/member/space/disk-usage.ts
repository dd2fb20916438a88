import type { MemberContext } from '../context.js';
import type { KeySpace } from '../member-disk.js';

/** The latest measurements of the disk, for code that cannot wait for a new one. */
export class DiskUsage {
  #dbSizeBytes = 0;
  /** The size of the records that were in the files when they were measured. */
  #measuredRecordBytes = 0;
  #freeBytes = Infinity;

  constructor(
    private readonly context: MemberContext,
    private readonly keySpace: Pick<KeySpace, 'sizeBytes'>,
    /** Measures the free space of the disk. */
    private readonly measureFreeBytes: () => Promise<number>,
  ) {}

  /**
   * The size of the key space's files plus the records added since the last measurement. That
   * measurement can be seconds old, which is enough time for a new member to receive all data.
   */
  get dbSizeBytes(): number {
    return this.#dbSizeBytes + Math.max(0, this.context.kv().bytes - this.#measuredRecordBytes);
  }

  /** Infinity: not measured yet. */
  get freeBytes(): number {
    return this.#freeBytes;
  }

  async measure(): Promise<void> {
    const { bytes, pendingBytes } = this.context.kv();
    this.#dbSizeBytes = await this.keySpace.sizeBytes();
    this.#measuredRecordBytes = Math.max(0, bytes - pendingBytes);
    await this.measureFreeSpace();
  }

  async measureFreeSpace(): Promise<void> {
    this.#freeBytes = await this.measureFreeBytes();
  }
}
