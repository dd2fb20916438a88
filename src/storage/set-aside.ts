import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { makeDirectory, PARTIAL, renameFile, syncFile } from '../lib/files.js';
import { KV_DATABASES, RAFT_DATABASES } from './disk.js';
import { exists, SET_ASIDE } from './files.js';
import { openDataDirectory } from './leveldb/level-disk.js';
import { MEMBER_FILE } from './member-store.js';
import { CHECKPOINT_FILE } from './raft-records.js';

/*
 * This module empties a data directory for a new member. The directory cannot be renamed, because
 * it may be a mount point. Instead, the data is moved to a subfolder, which can then itself be
 * used as a data directory. The subfolder's name has the suffix PARTIAL until everything has been
 * moved. After a crash, `finishSettingAside` completes the move.
 */

const DISCARDED = 'discarded';

interface Directories {
  readonly dataDir: string;
  readonly walDir: string | null;
}

/**
 * Moves the member's data to the folder SET_ASIDE, so that a new member can use the directory.
 *
 * @param isKept if false, the data is deleted instead of kept
 * @throws DirectoryLockedError
 */
export function setAside(directories: Directories, isKept: boolean): Promise<void> {
  return moveTo(isKept ? SET_ASIDE : DISCARDED, directories);
}

/**
 * Completes a move that a crash interrupted. Must be called before a member starts.
 * @throws DirectoryLockedError
 */
export async function finishSettingAside(directories: Directories): Promise<void> {
  for (const folder of [SET_ASIDE, DISCARDED]) {
    const isBegun = await exists(join(directories.dataDir, folder + PARTIAL));
    if (isBegun) await moveTo(folder, directories);
  }
}

async function moveTo(folder: string, { dataDir, walDir }: Directories): Promise<void> {
  const logDir = walDir ?? dataDir;
  const partialIn = (directory: string) => join(directory, folder + PARTIAL);
  const move = async (directory: string, name: string): Promise<void> => {
    if (!(await exists(join(directory, name)))) return;
    makeDirectory(partialIn(directory));
    await renameFile(join(directory, name), join(partialIn(directory), name));
    await syncFile(partialIn(directory));
    await syncFile(directory);
  };
  const locked = await openDataDirectory(dataDir, { logDir });
  try {
    for (const name of [MEMBER_FILE, CHECKPOINT_FILE, ...KV_DATABASES]) await move(dataDir, name);
    for (const name of RAFT_DATABASES) await move(logDir, name);
    // Handle `dataDir` last. If a crash interrupts this loop, the partial folder in `dataDir` still
    // exists, and shows that the move is not finished.
    for (const directory of [logDir, dataDir]) {
      if (!(await exists(partialIn(directory)))) continue;
      const replaced = folder === DISCARDED ? partialIn(directory) : join(directory, folder);
      await rm(replaced, { recursive: true, force: true });
      if (folder !== DISCARDED) await renameFile(partialIn(directory), replaced);
      await syncFile(directory);
    }
  } finally {
    await locked.close();
  }
}
