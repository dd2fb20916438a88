/*
 * Manages the temporary data directory of a replica with the option `temporary`. All processes of
 * the replica derive the same path.
 *
 * Invariant: the directory's files are kept as long as the cluster may depend on them
 * (docs/contributing/design/embedding.md).
 */
import { createHash, randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { lutimes, mkdir, readdir, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import type { ServerConfig } from '../config/server-config.js';
import { hasEmbeddedMember, makePrivate, nodesDirectory, ownFile } from './member-socket.js';

/**
 * Returns the path of a replica's temporary data directory, which may not exist yet. Several
 * replicas of one application can run on a machine, so it depends on the member's name and ports.
 */
export function temporaryDirectory(
  { name, listenPeerUrls }: ServerConfig,
  application: string,
): string {
  const member = JSON.stringify([name, listenPeerUrls.map(({ url }) => url)]);
  const digest = createHash('sha256').update(member).digest('hex').slice(0, 12);
  return join(temporaryDirectories(), `${digest}.${application}`);
}

/**
 * Returns the folder that holds all temporary data directories of this user. The folder may not
 * exist yet. If a folder with the default name belongs to another user or is world-writable, a name
 * with a numeric suffix is used instead. That numbered folder stays in use even after the default
 * name becomes free.
 */
export function temporaryDirectories(): string {
  const first = firstFolder();
  if (makePrivate(first)) return first;
  const taken = existingFolders();
  let free = first;
  for (let number = 1; taken.includes(free); number++) free = `${first}.${number}`;
  return taken.find(makePrivate) ?? free;
}

function firstFolder(): string {
  return join(tmpdir(), `raftkv-${process.geteuid?.() ?? 'user'}`);
}

/**
 * Lists the existing folders that have the default name, with or without a numeric suffix. Some of
 * them may belong to other users.
 */
function existingFolders(): string[] {
  return pathsIn(tmpdir()).filter((path) => path.replace(/\.\d+$/, '') === firstFolder());
}

export function pathsIn(directory: string): string[] {
  try {
    return readdirSync(directory)
      .sort()
      .map((name) => join(directory, name));
  } catch {
    return []; // prepareTemporaryDirectory reports an unusable directory
  }
}

/** Returns this user's directories that contain files but have no running member. */
export async function unusedDirectories(): Promise<string[]> {
  const unused: string[] = [];
  for (const path of existingFolders().filter(ownFile).flatMap(pathsIn)) {
    if (pathsIn(path).every((file) => file === lockFolder(path))) continue;
    if (!(await hasEmbeddedMember(path).catch(() => false))) unused.push(path);
  }
  return unused;
}

function lockFolder(dataDir: string): string {
  return dirname(nodesDirectory(dataDir));
}

/** @throws ConfigError if the parent directory is not private, or cannot be created */
export async function prepareTemporaryDirectory(dataDir: string): Promise<void> {
  const parent = dirname(dataDir);
  // Ignore a failure here, because the check below reports it.
  await mkdir(parent, { mode: 0o700 }).catch(() => undefined);
  if (makePrivate(parent)) return;
  throw new ConfigError(
    `cannot create ${parent} as a directory that only this user can enter; ` +
      'set dataDir, or set TMPDIR to a writable directory',
  );
}

/**
 * Marks all files as used now. Cleaners of /tmp delete files that are some days old, and a member
 * stops if it loses one.
 */
export async function touchFiles(dataDir: string): Promise<void> {
  const now = new Date();
  // The member deletes files meanwhile.
  const names = await readdir(dataDir, { recursive: true }).catch(() => []);
  await Promise.allSettled(names.map((name) => lutimes(join(dataDir, name), now, now)));
}

/**
 * Removes the directory. The caller must hold the lock on `nodesDirectory` until this returns.
 * @param isKept receives a file name, and returns true if that file must be kept. If any file is
 *   kept, the directory is kept too
 * @returns the paths of the kept files
 */
export async function removeTemporaryDirectory(
  dataDir: string,
  isKept: (name: string) => boolean,
): Promise<string[]> {
  const kept: string[] = [];
  for (const name of await readdir(dataDir)) {
    const path = join(dataDir, name);
    if (isKept(name)) kept.push(path);
    else if (path !== lockFolder(dataDir)) await rm(path, { recursive: true });
  }
  if (kept.length > 0) return kept;
  // Rename the directory before deleting it, because another process may start to use the original
  // path at any time. A rename is atomic, so that process never sees a half-deleted directory.
  const removed = `${dataDir}-${randomBytes(4).toString('hex')}`;
  await rename(dataDir, removed).then(
    () => rm(removed, { recursive: true, maxRetries: 3 }),
    // Windows cannot rename a directory that contains an open file. The directory then stays, with
    // nothing but the lock in it.
    () => undefined,
  );
  return [];
}
