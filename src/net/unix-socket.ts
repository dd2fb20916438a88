import { stat, unlink } from 'node:fs/promises';
import { connect } from 'node:net';
import { ListenError } from './listen-url.js';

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
