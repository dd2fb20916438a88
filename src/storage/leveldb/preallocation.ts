import { constants } from 'node:fs';
import { appendFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { FILLER, isWriteAheadLog } from './write-ahead-log.js';

/** How much the file grows at a time. The next write waits while this is synced. */
const PREALLOCATED_BYTES = 256 * 1024;
/**
 * A write above this size extends the file itself, because writing filler first would cost more
 * than it saves.
 */
const MAX_SMALL_WRITE_BYTES = 16 * 1024;
/** About what LevelDB adds to the keys and values of a small batch. */
const BATCH_OVERHEAD_BYTES = 32;

const STEP = Buffer.alloc(PREALLOCATED_BYTES, FILLER);

/**
 * Extends the write-ahead log of a LevelDB before small writes need the space. They then overwrite
 * blocks that exist, and their sync does not wait for the journal of the file system
 * (docs/decisions/0028).
 *
 * It only appends, so it cannot overwrite a batch. A wrong estimate or a failure costs only speed.
 */
export class Preallocation {
  /** The estimated number of filler bytes that remain after the last write. */
  #unusedBytes = 0;

  constructor(private readonly location: string) {}

  /**
   * Must be called before each write. Returns whether `extend` should be called before the write.
   */
  use(writeBytes: number): boolean {
    const missingBytes = writeBytes + BATCH_OVERHEAD_BYTES - this.#unusedBytes;
    const mustExtend = missingBytes > 0 && writeBytes <= MAX_SMALL_WRITE_BYTES;
    this.#unusedBytes = Math.max(0, (mustExtend ? PREALLOCATED_BYTES : 0) - missingBytes);
    return mustExtend;
  }

  /** Appends filler to the file that LevelDB writes to. No write may be in flight. */
  async extend(): Promise<void> {
    try {
      const logs = (await readdir(this.location)).filter(isWriteAheadLog);
      const [newest] = logs.sort((a, b) => parseInt(b) - parseInt(a));
      const flag = constants.O_WRONLY | constants.O_APPEND;
      if (newest !== undefined) await appendFile(join(this.location, newest), STEP, { flag });
    } catch {
      // The write does not need the filler. If the disk is full or failing, the write reports the
      // error.
    }
  }
}
