import { once } from 'node:events';
import { stat, unlink } from 'node:fs/promises';
import { connect } from 'node:net';
import { ListenError } from './urls.js';

/** Removes a Unix socket that a killed process has left behind. Never removes any other file. */
export async function removeLeftOver(path: string, url: string): Promise<void> {
  const found = await stat(path).catch(() => null);
  if (found === null) return;
  if (!found.isSocket()) {
    throw new ListenError(url, 'the path exists and is not a socket; choose another path');
  }
  const socket = connect({ path });
  try {
    await once(socket, 'connect');
  } catch {
    // No process listens on the socket. Ignore a failure to remove it, because the attempt to
    // listen then fails and reports the problem.
    await unlink(path).catch(() => undefined);
  }
  socket.destroy();
}
