import { spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** A small file system for the data of one member. Mounting one needs root privileges. */
export class SmallDisk {
  readonly #filler: string;

  private constructor(readonly path: string) {
    this.#filler = join(path, 'file of another program');
  }

  /** Returns null if file systems may not be mounted. */
  static mount(path: string, sizeMib = 320): SmallDisk | null {
    mkdirSync(path, { mode: 0o700 });
    const { status } = spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${sizeMib}m`, 'tmpfs', path]);
    return status === 0 ? new SmallDisk(path) : null;
  }

  /** Fills the disk with a file until only this much is free. */
  fillUp(freeBytes: number): void {
    this.makeRoom();
    const { bavail, bsize } = statfsSync(this.path);
    try {
      writeFileSync(this.#filler, Buffer.alloc(Math.max(0, bavail * bsize - freeBytes)));
    } catch (error) {
      // The member has used some of the space meanwhile, so the disk is full.
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
    }
  }

  /** Removes that file. */
  makeRoom(): void {
    rmSync(this.#filler, { force: true });
  }

  unmount(): void {
    spawnSync('umount', ['--lazy', this.path]);
  }
}
