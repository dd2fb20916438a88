/*
 * The Unix socket of a member. Anyone who connects to it gets all permissions, so the socket is
 * always in a directory that only its owner can enter. Both the member and the node check that the
 * directory is private. For Windows, see named-pipe.ts.
 */
import { once } from 'node:events';
import { chmodSync, lstatSync } from 'node:fs';
import { mkdtemp, readlink, rm, rmdir, symlink } from 'node:fs/promises';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import { asError } from '../lib/errors.js';
import { IS_WINDOWS, modeOfOthers } from '../lib/files.js';
import { removeLeftOver } from '../net/unix-socket.js';
import { connectToPipe, listenOnPipe } from './named-pipe.js';

/**
 * The maximum length of a socket path on macOS. We use this limit on all systems, so that all
 * processes choose the same path.
 */
const MAX_PATH_BYTES = 103;
const SOCKET_NAME = 'socket';
/** The error codes of `connect` that mean that no member is listening or accepting connections. */
const NOT_LISTENING = ['ENOENT', 'ECONNREFUSED', 'ECONNRESET', 'EAGAIN'];

/**
 * Returns the directory that holds the member's socket and a lock. The thread that takes this lock
 * runs the member. The directory is inside the data directory's `lock` folder, which is ignored by
 * backups and restores.
 */
export function nodesDirectory(dataDir: string): string {
  return join(dataDir, 'lock', 'nodes');
}

export function memberSocket(dataDir: string): string {
  return join(nodesDirectory(dataDir), SOCKET_NAME);
}

/**
 * Returns the file's stats if it exists and belongs to this user, and null otherwise. Windows does
 * not report the owner, so on Windows every existing file is treated as belonging to this user.
 */
export function ownFile(path: string) {
  try {
    const found = lstatSync(path);
    return IS_WINDOWS || found.uid === process.geteuid?.() ? found : null;
  } catch {
    return null;
  }
}

/** Whether `path` is a directory that belongs to this user, and that no other user can enter. */
function isPrivateDirectory(path: string): boolean {
  const found = ownFile(path);
  return !!found?.isDirectory() && modeOfOthers(found) === 0;
}

/**
 * Makes a directory that belongs to this user private again if its permissions were widened.
 * Kubernetes, for example, widens them when `fsGroup` is set. A world-writable directory is left
 * unchanged, because it may contain other users' files.
 *
 * @returns whether the directory is private now
 */
export function makePrivate(path: string): boolean {
  const found = ownFile(path);
  if (!found?.isDirectory() || (modeOfOthers(found) & 0o002) !== 0) return false;
  try {
    chmodSync(path, 0o700);
  } catch {
    // Some file systems do not support permissions.
  }
  return isPrivateDirectory(path);
}

/** Connects to the socket at `link`. Resolves to null if no process of this user listens there. */
export async function connectPrivately(link: string): Promise<Socket | null> {
  if (IS_WINDOWS) return connectToPipe(link);
  const path = await readlink(link).catch(() => link);
  // Check the socket's owner too, because another user may have created the socket before the
  // directory became private.
  if (!canHaveSocket(path) || ownFile(path) === null) return null;
  const socket = connect({ path });
  try {
    await once(socket, 'connect');
    return socket;
  } catch (thrown) {
    if (NOT_LISTENING.includes((thrown as NodeJS.ErrnoException).code ?? '')) return null;
    throw thrown;
  }
}

/** Whether a process of this user runs a member in `dataDir`. */
export async function hasEmbeddedMember(dataDir: string): Promise<boolean> {
  const socket = await connectPrivately(memberSocket(dataDir));
  socket?.destroy();
  return socket !== null;
}

/**
 * Listens on a socket at the path `link`, replacing any file there. If that path is too long, or if
 * its file system lacks support for sockets or for permissions, the socket is created in a
 * temporary directory, and `link` becomes a symbolic link to the socket.
 *
 * @returns a function that stops listening and removes the socket
 * @throws ConfigError
 */
export async function listenPrivately(
  link: string,
  onConnection: (socket: Socket) => void,
): Promise<() => Promise<void>> {
  if (IS_WINDOWS) return listenOnPipe(link, onConnection);
  makePrivate(dirname(link));
  await removeSocket(link);
  try {
    const server = await listenAt(link, onConnection).catch(async () => {
      const path = join(await mkdtemp(join(tmpdir(), 'raftkv-')), SOCKET_NAME);
      await symlink(path, link);
      return listenAt(path, onConnection);
    });
    return () => {
      server.close();
      return removeSocket(link);
    };
  } catch (thrown) {
    await removeSocket(link);
    throw new ConfigError(
      `cannot create a Unix socket in ${dirname(link)} or in ${tmpdir()}: ` +
        `${asError(thrown).message}; set TMPDIR to a writable directory with a short path`,
    );
  }
}

function canHaveSocket(path: string): boolean {
  return Buffer.byteLength(path) <= MAX_PATH_BYTES && isPrivateDirectory(dirname(path));
}

async function listenAt(path: string, onConnection: (socket: Socket) => void): Promise<Server> {
  if (!canHaveSocket(path)) {
    throw new Error(`${path} is too long, or its directory is accessible to other users`);
  }
  const server = createServer(onConnection).listen({ path, exclusive: true });
  await once(server, 'listening');
  // Ignore errors. Accepting a connection fails when no file descriptors are free, and the affected
  // node then connects again.
  return server.on('error', () => undefined);
}

/**
 * Removes the file at `link`. If the file is a symbolic link, this function also removes the target
 * socket and its temporary directory. The socket is kept if a member still listens on it. That can
 * happen in a copy of a data directory, where the link points to the original member's socket.
 */
async function removeSocket(link: string): Promise<void> {
  const path = await readlink(link).catch(() => null);
  if (path !== null && isPrivateDirectory(dirname(path))) {
    await removeLeftOver(path, path);
    await rmdir(dirname(path)).catch(() => undefined);
  }
  await rm(link, { force: true });
}
