import { StorageError } from '../../src/raft/errors.js';
import { type DiskSpeed, SimDisk } from '../../src/testing/simulation/disk.js';
import type { Machine, Scheduler } from '../../src/testing/simulation/scheduler.js';
import type { Batch } from '../../src/testing/simulation/volume.js';
import type { FaultyDatabase, FaultyVolume } from './faulty-volume.js';

/** A disk that stalls, fails and runs full when its volume says so. */
export class FaultyDisk extends SimDisk {
  constructor(
    scheduler: Scheduler,
    machine: Machine,
    protected override readonly volume: FaultyVolume,
    speed: DiskSpeed,
  ) {
    super(scheduler, machine, volume, speed);
  }

  override writeFile(name: string, content: Buffer): Promise<void> {
    if (!this.#takeRoom(content.length)) return Promise.reject(this.#full(name));
    return super.writeFile(name, content);
  }

  override async freeBytes(): Promise<number> {
    return this.volume.freeBytes;
  }

  override latencyMs(meanMs: number): number {
    const { volume, nowMs } = this;
    const stallMs = Math.max(0, volume.stalledUntilMs - nowMs);
    const latencyMs = stallMs + Math.min(super.latencyMs(meanMs), volume.longestMs);
    volume.busyUntilMs = Math.max(volume.busyUntilMs, nowMs + latencyMs);
    return latencyMs;
  }

  /**
   * Decides whether a write fails. The first write that fails may still have reached the disk, so
   * it stays in the list of unsynced writes. The exception is a write that fails for lack of space.
   * After the first failure, all writes fail without reaching the disk.
   */
  override writeFailure(name: string, stored: FaultyDatabase, batch: Batch): Error | null {
    if (!stored.hasFailed && !this.#takeRoom(sizeOf(batch))) {
      stored.hasFailed = true;
      stored.unsynced.splice(stored.unsynced.indexOf(batch), 1);
      return this.#full(name);
    }
    if (stored.hasFailed) {
      stored.unsynced.splice(stored.unsynced.indexOf(batch), 1);
    } else if (this.volume.failNextWrite) {
      this.volume.failNextWrite = false;
      stored.hasFailed = true;
    }
    return stored.hasFailed ? new DiskFault(`write to ${this.path}/${name} failed: EIO`) : null;
  }

  /** Reserves disk space. Returns false if there is not enough. */
  #takeRoom(bytes: number): boolean {
    if (bytes > this.volume.freeBytes) return false;
    this.volume.freeBytes -= bytes;
    return true;
  }

  /** The error that the real storage reports for a full disk. */
  #full(name: string): StorageError {
    const cause = new DiskFault('no space left on device');
    return new StorageError(`${this.path}/${name} cannot be written: ${cause.message}`, {
      isFull: true,
      cause,
    });
  }
}

function sizeOf({ operations }: Batch): number {
  return operations.reduce((sum, [key, value]) => sum + key.length + (value?.length ?? 0), 0);
}

/** A fault that the simulation has injected. */
class DiskFault extends Error {
  readonly code = 'SIM_DISK';
}

/** Whether an injected disk fault is the root cause of `error`. */
export function isDiskFailure(error: unknown): boolean {
  for (let cause: unknown = error; cause instanceof Error; cause = cause.cause) {
    if (cause instanceof DiskFault) return true;
  }
  return false;
}
