/*
 * The data directory of a replica without `dataDir`. Its processes find it by its name.
 *
 * Invariant: its files stay as long as the cluster may count on them (docs/decisions/0043).
 */
import { createHash, randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { mkdir, readdir, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import type { ServerConfig } from '../config/server-config.js';
import {
  connectPrivately,
  makePrivate,
  memberSocket,
  nodesDirectory,
  ownFile,
} from './member-socket.js';

/** The same for processes that would run the same member. Short, for the paths of sockets. */
export function temporaryDirectory({ name, listenPeerUrls }: ServerConfig): string {
  const member = JSON.stringify([name, listenPeerUrls.map(({ url }) => url)]);
  const digest = createHash('sha256').update(member).digest('hex').slice(0, 12);
  return join(temporaryDirectories(), digest);
}

/**
 * The folder with all such directories of this user. It may not exist yet. If its name is taken by
 * another user, or all users can write to it, it has a number, and keeps it when that name is free.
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

/** The paths that `temporaryDirectories` can have returned. They may belong to other users. */
function existingFolders(): string[] {
  const form = new RegExp(`^${basename(firstFolder())}(\\.\\d+)?$`);
  return pathsIn(tmpdir()).filter((path) => form.test(basename(path)));
}

function pathsIn(directory: string): string[] {
  try {
    return readdirSync(directory)
      .sort()
      .map((name) => join(directory, name));
  } catch {
    return []; // prepareTemporaryDirectory reports what matters
  }
}

/** The directories of this user that have files, and in which no member runs. */
export async function unusedDirectories(): Promise<string[]> {
  const unused: string[] = [];
  for (const path of existingFolders().filter(ownFile).flatMap(pathsIn)) {
    if (pathsIn(path).every((file) => file === lockOf(path))) continue;
    const socket = await connectPrivately(memberSocket(path)).catch(() => null);
    socket?.destroy();
    if (socket === null) unused.push(path);
  }
  return unused;
}

function lockOf(dataDir: string): string {
  return dirname(nodesDirectory(dataDir));
}

/** @throws ConfigError if the directory above it is not private, or cannot be created */
export async function prepareTemporaryDirectory(dataDir: string): Promise<void> {
  const parent = dirname(dataDir);
  // The check below reports a failure.
  await mkdir(parent, { mode: 0o700 }).catch(() => undefined);
  if (makePrivate(parent)) return;
  throw new ConfigError(
    `cannot create ${parent} as a directory that only this user can enter; ` +
      'set dataDir, or set TMPDIR to a writable directory',
  );
}

/**
 * The caller must have the lock of `nodesDirectory`, and may only release it afterwards.
 * @param isKept selects files by their name. If there are any, the directory stays
 * @returns their paths
 */
export async function removeTemporaryDirectory(
  dataDir: string,
  isKept: (name: string) => boolean,
): Promise<string[]> {
  const kept: string[] = [];
  for (const name of await readdir(dataDir)) {
    const path = join(dataDir, name);
    if (isKept(name)) kept.push(path);
    else if (path !== lockOf(dataDir)) await rm(path, { recursive: true });
  }
  if (kept.length > 0) return kept;
  // In one step, because another process may create the directory again at any time.
  const removed = `${dataDir}-${randomBytes(4).toString('hex')}`;
  await rename(dataDir, removed).then(
    () => rm(removed, { recursive: true, maxRetries: 3 }),
    // Windows does not move a directory with an open file. Only the lock remains there.
    () => undefined,
  );
  return [];
}
