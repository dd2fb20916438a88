/*
 * The data directory of a replica without `dataDir`. Its processes find it by its name. Its data
 * last as long as one of their nodes is open: old data would bring back a cluster that has ended.
 *
 * Each open node listens on a socket of its own there. Unlike a process id, a socket is proof of
 * life also after a restart of the machine or the container.
 */
import { createHash, randomBytes } from 'node:crypto';
import { mkdir, readdir, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import type { ServerConfig } from '../config/server-config.js';
import {
  connectPrivately,
  isPrivateDirectory,
  listenPrivately,
  nodesDirectory,
} from './member-socket.js';

const USER_PREFIX = 'user-';

/** The same for processes that would run the same member. Short, for the paths of sockets. */
export function temporaryDirectory({ name, listenPeerUrls }: ServerConfig): string {
  const member = JSON.stringify([name, listenPeerUrls.map(({ url }) => url)]);
  const digest = createHash('sha256').update(member).digest('hex').slice(0, 12);
  return join(temporaryDirectories(), digest);
}

/** The folder with all such directories of this user. */
export function temporaryDirectories(): string {
  return join(tmpdir(), `raftkv-${process.geteuid?.()}`);
}

/** @throws ConfigError if the directory above it is not private, or cannot be created */
export async function prepareTemporaryDirectory(dataDir: string): Promise<void> {
  const parent = dirname(dataDir);
  // The check below reports a failure.
  await mkdir(parent, { mode: 0o700 }).catch(() => undefined);
  if (await isPrivateDirectory(parent)) return;
  throw new ConfigError(
    `cannot create ${parent} as a directory that only this user can enter; ` +
      'set dataDir, or set TMPDIR to a writable directory',
  );
}

/** Keeps the data until the returned function is called or the process ends. */
export async function keepData(dataDir: string): Promise<() => Promise<void>> {
  const directory = nodesDirectory(dataDir);
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const path = join(directory, USER_PREFIX + randomBytes(4).toString('hex'));
  return listenPrivately(path, (socket) => socket.destroy());
}

/** Deletes the data unless a node keeps them. The caller must have the lock of `nodesDirectory`. */
export async function emptyIfUnused(dataDir: string): Promise<void> {
  if (await isUsed(dataDir)) return;
  for (const name of await readdir(dataDir)) {
    const path = join(dataDir, name);
    if (path !== dirname(nodesDirectory(dataDir))) await rm(path, { recursive: true });
  }
}

/** Like `emptyIfUnused`, but the lock goes too: the caller may only release it afterwards. */
export async function removeIfUnused(dataDir: string): Promise<void> {
  if (await isUsed(dataDir)) return;
  // In one step, because another process may create the directory again at any time.
  const removed = `${dataDir}-${randomBytes(4).toString('hex')}`;
  await rename(dataDir, removed);
  await rm(removed, { recursive: true, maxRetries: 3 });
}

async function isUsed(dataDir: string): Promise<boolean> {
  const directory = nodesDirectory(dataDir);
  for (const name of await readdir(directory)) {
    if (!name.startsWith(USER_PREFIX)) continue;
    const socket = await connectPrivately(join(directory, name));
    socket?.destroy();
    if (socket !== null) return true;
  }
  return false;
}
