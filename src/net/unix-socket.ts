import { stat, unlink } from 'node:fs/promises';
import { connect } from 'node:net';
import { IS_WINDOWS } from '../lib/files.js';
import { ListenError } from './listen-url.js';

/** Some versions of Node.js cut off a longer path without an error. */
const MAX_PATH_BYTES = process.platform === 'linux' ? 107 : 103;

/** @throws ListenError */
export function requireSocketPath(path: string, url: string): void {
  if (!IS_WINDOWS && Buffer.byteLength(path) <= MAX_PATH_BYTES) return;
  const reason = IS_WINDOWS
    ? 'Node.js has no Unix sockets on Windows; use http://127.0.0.1:PORT'
    : `the path of a socket may have ${MAX_PATH_BYTES} bytes; choose a shorter one`;
  throw new ListenError(`cannot listen on ${url}: ${reason}`);
}

/** Removes the Unix socket of a killed process. Keeps any other file. */
export async function removeLeftOver(path: string, url: string): Promise<void> {
  const found = await stat(path).catch(() => null);
  if (found === null) return;
  if (!found.isSocket()) {
    throw new ListenError(`cannot listen on ${url}: something else is there; choose another path`);
  }
  if (await isListenedOn(path)) return;
  await unlink(path).catch(() => undefined);
}

function isListenedOn(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ path });
    socket.once('connect', () => resolve(true)).once('error', () => resolve(false));
    socket.once('connect', () => socket.destroy());
  });
}
