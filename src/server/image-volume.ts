import { stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { isAbsolute, resolve } from 'node:path';
import { ConfigError } from '../config/errors.js';
import type { GatheredOptions } from '../config/flags.js';
import { hasData } from '../storage/data-directory.js';
import { nullIfMissing } from '../storage/files.js';

/** A data directory from these places is taken as a choice against the volume. */
const EXPLICIT = ['--data-dir', 'RAFTKV_DATA_DIR'];

/**
 * Checks a data directory that a configuration file or ETCD_DATA_DIR gives to a member in the
 * container image. Such a setting is often written for another machine, or for etcd.
 *
 * @throws ConfigError if the member would leave its data behind in the volume, or keep new data in
 *   the container's temporary directory
 */
export async function checkImageVolume({ given, imageVolume }: GatheredOptions): Promise<void> {
  const dataDir = given.get('data-dir');
  if (imageVolume === undefined || !dataDir || EXPLICIT.includes(dataDir.place)) return;
  const { place, text: path } = dataDir;
  if (await isSameDirectory(path, imageVolume)) return;
  if (await hasData(imageVolume)) {
    throw new ConfigError(
      `${place} is ${path}, but ${imageVolume} has the data of a member; to use that data, ` +
        `change the setting to ${imageVolume}; to leave it behind, ` +
        `set RAFTKV_DATA_DIR to ${path}`,
    );
  }
  if (!isAbsolute(path) && process.cwd() === tmpdir()) {
    throw new ConfigError(
      `${place} ${path} means ${resolve(path)}, which is lost with the container; ` +
        `use ${imageVolume}, or the full path of another volume`,
    );
  }
}

/** Whether both paths lead to one directory, for example through a link or a second mount. */
async function isSameDirectory(first: string, second: string): Promise<boolean> {
  if (resolve(first) === resolve(second)) return true;
  const [a, b] = await Promise.all([first, second].map((path) => stat(path).catch(nullIfMissing)));
  return Boolean(a && b && a.dev === b.dev && a.ino === b.ino);
}
