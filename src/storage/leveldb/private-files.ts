import { chmodSync, existsSync, type FSWatcher, readdirSync, statSync, watch } from 'node:fs';
import { join } from 'node:path';
import { modeOfOthers } from '../../lib/files.js';
import { linkedCopyOf } from './linked-copy.js';

/** Matches the names of LevelDB's files that contain keys or values. */
const DATA_FILE = /^(\d+\.(log|ldb)|MANIFEST-\d+|LOG)$/;
/** How often a database is searched for new files if it cannot be watched. */
const POLL_MS = 250;

/**
 * Gives mode 0600 to the files of databases, as soon as LevelDB has created them.
 *
 * LevelDB 1.20 opens files without O_CLOEXEC, so child processes inherit them. They are open only
 * for writing, but a child can open them again through /proc/self/fd. That checks only the file's
 * mode, so a private directory does not help. LevelDB takes the mode from the umask, which belongs
 * to the whole process.
 */
export class PrivateFiles {
  /** Maps each database's location to the function that stops watching it. */
  readonly #stops = new Map<string, () => void>();

  /** Protects the present and future files in the directory `location`. */
  protect(location: string): void {
    this.#stops.get(location)?.();
    const restrictAll = () => {
      for (const name of namesOrNone(location)) this.#restrict(location, name);
    };
    try {
      const watcher: FSWatcher = watch(location, { persistent: false }, (event, name) => {
        if (event === 'rename' && name !== null) this.#restrict(location, name);
      }).on('error', () => watcher.close());
      this.#stops.set(location, () => watcher.close());
    } catch {
      // All processes of a user share a small number of inotify instances.
      const timer = setInterval(restrictAll, POLL_MS).unref();
      this.#stops.set(location, () => clearInterval(timer));
    }
    restrictAll();
  }

  close(): void {
    for (const stop of this.#stops.values()) stop();
    this.#stops.clear();
  }

  #restrict(location: string, name: string): void {
    const path = join(location, name);
    if (path === linkedCopyOf(location) && existsSync(path)) this.protect(path);
    if (!DATA_FILE.test(name)) return;
    try {
      if (modeOfOthers(statSync(path)) !== 0) chmodSync(path, 0o600);
    } catch {
      // LevelDB has removed the file again, or the file system does not support permissions.
    }
  }
}

function namesOrNone(location: string): string[] {
  try {
    return readdirSync(location);
  } catch {
    return []; // the database was removed, or opening it reports the error
  }
}
