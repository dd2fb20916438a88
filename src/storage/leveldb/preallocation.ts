import { constants } from 'node:fs';
import { appendFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { FILLER, isWriteAheadLog } from './write-ahead-log.js';

/**
 * How many bytes of filler are appended to the write-ahead log at a time. The write that follows
 * has to wait until all of these bytes are synced.
 */
const PREALLOCATED_BYTES = 256 * 1024;
/**
 * No space is preallocated for a write above this size, because writing the filler first would cost
 * more time than it saves.
 */
const MAX_SMALL_WRITE_BYTES = 16 * 1024;
/** The approximate number of bytes that LevelDB adds to the keys and values of a small batch. */
const BATCH_OVERHEAD_BYTES = 32;

const STEP = Buffer.alloc(PREALLOCATED_BYTES, FILLER);

/**
 * Preallocates space in LevelDB's write-ahead log by appending filler bytes. Small writes then
 * overwrite existing blocks, so their sync does not have to wait for the journal of the file system
 * (docs/decisions/0028).
 *
 * This class only appends to the file, so it cannot overwrite a batch. If it misjudges how much
 * filler is left, or fails to append more, the only effect is that writes are slower.
 */
export class Preallocation {
  /** The estimated number of filler bytes that remain after the last write. */
  #unusedBytes = 0;

  constructor(private readonly location: string) {}

  /**
   * Subtracts a write from the estimate of the remaining filler. The caller must call this method
   * before each write. If it returns true, the caller should call `extend` before writing.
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
      // Ignore the error, because the next write also works without filler. If the disk is full or
      // failing, that write reports the error.
    }
  }
}
