/*
 * The Unix socket of a member. Every connection has all permissions, so the socket is always in a
 * directory that only its owner can enter, and both sides check that.
 */
import { once } from 'node:events';
import { lstat, mkdtemp, readlink, rm, rmdir, symlink } from 'node:fs/promises';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { ConfigError } from '../config/errors.js';
import { asError } from '../lib/errors.js';
import { removeLeftOver } from '../net/unix-socket.js';

/** The limit of macOS. Node.js cuts off a longer path without an error. */
const MAX_PATH_BYTES = 103;
const SOCKET_NAME = 'socket';
/** Errors of `connect` while no member listens, or while it accepts no connections. */
const NOT_LISTENING = ['ENOENT', 'ECONNREFUSED', 'ECONNRESET', 'EAGAIN'];

/**
 * The directory of the socket, and of the lock that selects the thread which runs the member. It is
 * below the lock of the data directory, which backups and restores ignore.
 */
export function nodesDirectory(dataDir: string): string {
  return join(dataDir, 'lock', 'nodes');
}

export function memberSocket(dataDir: string): string {
  return join(nodesDirectory(dataDir), SOCKET_NAME);
}

/** Whether `path` is a directory that belongs to this user, and that no other user can enter. */
export async function isPrivateDirectory(path: string): Promise<boolean> {
  const found = await lstat(path).catch(() => null);
  return !!found?.isDirectory() && found.uid === process.geteuid?.() && (found.mode & 0o077) === 0;
}

/** Resolves to null if no process of this user listens. */
export async function connectPrivately(link: string): Promise<Socket | null> {
  const path = await readlink(link).catch(() => link);
  if (!(await canHaveSocket(path))) return null;
  const socket = connect({ path });
  try {
    await once(socket, 'connect');
    return socket;
  } catch (thrown) {
    if (NOT_LISTENING.includes((thrown as NodeJS.ErrnoException).code ?? '')) return null;
    throw thrown;
  }
}

/**
 * Listens at `link`, and replaces what is there. If that path is too long, or its file system has
 * no sockets or no permissions, listens in a temporary directory and leaves a symbolic link.
 *
 * @returns a function that stops listening and removes the socket
 * @throws ConfigError
 */
export async function listenPrivately(
  link: string,
  onConnection: (socket: Socket) => void,
): Promise<() => Promise<void>> {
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

async function canHaveSocket(path: string): Promise<boolean> {
  return Buffer.byteLength(path) <= MAX_PATH_BYTES && (await isPrivateDirectory(dirname(path)));
}

async function listenAt(path: string, onConnection: (socket: Socket) => void): Promise<Server> {
  if (!(await canHaveSocket(path))) {
    throw new Error(`${path} is too long, or other users can enter its directory`);
  }
  const server = createServer(onConnection).listen({ path, exclusive: true });
  await once(server, 'listening');
  // Accepting fails without free file descriptors. That node connects again.
  return server.on('error', () => undefined);
}

/** Also removes the temporary directory, unless it is in use: the data directory may be a copy. */
async function removeSocket(link: string): Promise<void> {
  const path = await readlink(link).catch(() => null);
  if (path !== null && (await isPrivateDirectory(dirname(path)))) {
    await removeLeftOver(path, path);
    await rmdir(dirname(path)).catch(() => undefined);
  }
  await rm(link, { force: true });
}
