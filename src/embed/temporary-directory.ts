/*
 * The data directory of a replica without `dataDir`. Its processes find it by its name.
 *
 * Invariant: its files stay as long as the cluster may count on them (docs/decisions/0043).
 */
import { createHash, randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { mkdir, readdir, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import type { ServerConfig } from '../config/server-config.js';
import { makePrivate, nodesDirectory } from './member-socket.js';

/** The same for processes that would run the same member. Short, for the paths of sockets. */
export function temporaryDirectory({ name, listenPeerUrls }: ServerConfig): string {
  const member = JSON.stringify([name, listenPeerUrls.map(({ url }) => url)]);
  const digest = createHash('sha256').update(member).digest('hex').slice(0, 12);
  return join(temporaryDirectories(), digest);
}

/**
 * The folder with all such directories of this user. It may not exist yet. If another user has
 * taken its name, it has a number, and keeps it when that name becomes free.
 */
export function temporaryDirectories(): string {
  const first = `raftkv-${process.geteuid?.() ?? 'user'}`;
  const pathOf = (name: string) => join(tmpdir(), name);
  if (makePrivate(pathOf(first))) return pathOf(first);
  const taken = new Set(temporaryFiles());
  const own = [...taken]
    .filter((name) => new RegExp(`^${first}(\\.\\d+)?$`).test(name))
    .sort()
    .find((name) => makePrivate(pathOf(name)));
  let free = first;
  for (let number = 1; taken.has(free); number++) free = `${first}.${number}`;
  return pathOf(own ?? free);
}

function temporaryFiles(): string[] {
  try {
    return readdirSync(tmpdir());
  } catch {
    return []; // prepareTemporaryDirectory reports it
  }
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

/** The caller must have the lock of `nodesDirectory`, and may only release it afterwards. */
export async function removeTemporaryDirectory(dataDir: string): Promise<void> {
  for (const name of await readdir(dataDir)) {
    const path = join(dataDir, name);
    if (path !== dirname(nodesDirectory(dataDir))) await rm(path, { recursive: true });
  }
  // In one step, because another process may create the directory again at any time.
  const removed = `${dataDir}-${randomBytes(4).toString('hex')}`;
  await rename(dataDir, removed).then(
    () => rm(removed, { recursive: true, maxRetries: 3 }),
    // Windows does not move a directory with an open file. Only the lock remains there.
    () => undefined,
  );
}
