import { execFileSync } from 'node:child_process';
import { mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { missing, shell, succeeds } from '../../support/programs.js';

export const FILE_SYSTEMS = ['ext4', 'xfs'] as const;
export type FileSystem = (typeof FILE_SYSTEMS)[number];

/** Why this machine cannot have such disks, or false. */
export function whyNoLoopDisk(): string | false {
  if (process.geteuid?.() !== 0) return 'only root may mount disk images';
  const probe = `set -e; folder=$(mktemp -d); trap 'rm -r "$folder"' EXIT; cd "$folder"
    truncate -s 300M image; mkfs.xfs -q image; unshare --mount mount -o loop image .`;
  return (
    missing('mkfs.ext4', 'mkfs.xfs', 'unshare') ||
    (!succeeds(probe) && 'this system cannot mount an XFS image on a loop device')
  );
}

/**
 * A real file system in an image file. The image lies on XFS, where `cp --reflink` copies it
 * atomically. The copy has only what the kernel has sent to the device, like a disk after a power
 * cut. A drive's own cache is not modelled.
 *
 * Use it in a sandbox, whose mounts end with its processes.
 */
export class LoopDisk {
  private constructor(
    readonly path: string,
    private readonly folder: string,
  ) {}

  /** Mounts a new disk at the directory `path`. */
  static async mount(fileSystem: FileSystem, path: string): Promise<LoopDisk> {
    const folder = `${path}-images`;
    mkdirSync(folder);
    // The images are sparse.
    const script = `truncate -s 8G outer; mkfs.xfs -q -m reflink=1 outer
      mount -o loop outer "${folder}"; cd "${folder}"
      truncate -s 2G image; mkfs.${fileSystem} -q image; mount -o loop image "${path}"`;
    await shell(script, { cwd: folder });
    return new LoopDisk(path, folder);
  }

  /** Records what a power cut at this moment would leave. The disk keeps working. */
  cutPower(): void {
    execFileSync('cp', ['--reflink=always', 'image', 'after-cut'], { cwd: this.folder });
  }

  /** Goes back to the moment of the cut. No process may use the disk any more. */
  async reboot(): Promise<void> {
    await shell(`umount "${this.path}"`);
    renameSync(join(this.folder, 'after-cut'), join(this.folder, 'image'));
    await shell(`mount -o loop image "${this.path}"`, { cwd: this.folder });
  }

  async unmount(): Promise<void> {
    await shell(`umount --lazy "${this.path}" "${this.folder}"`);
    rmSync(this.folder, { recursive: true });
  }
}
