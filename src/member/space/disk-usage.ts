export interface DiskUsageParts {
  /** Measures the files of the key space. */
  readonly sizeBytes: () => Promise<number>;
  /** Measures the free space of the disk. */
  readonly freeBytes: () => Promise<number>;
}

/** The latest measurements of the disk, for code that cannot wait for a new one. */
export class DiskUsage {
  #dbSizeBytes = 0;
  #freeBytes = Infinity;

  constructor(private readonly parts: DiskUsageParts) {}

  /** The size of the files of the key space. 0: not measured yet. */
  get dbSizeBytes(): number {
    return this.#dbSizeBytes;
  }

  /** Infinity: not measured yet. */
  get freeBytes(): number {
    return this.#freeBytes;
  }

  async measure(): Promise<void> {
    this.#dbSizeBytes = await this.parts.sizeBytes();
    await this.measureFreeSpace();
  }

  async measureFreeSpace(): Promise<void> {
    this.#freeBytes = await this.parts.freeBytes();
  }
}
