/*
 * On Windows, a named pipe replaces the Unix socket. Every user of the machine can list the pipes,
 * open any of them for reading, and take over the name of a pipe whose process has died. Node.js
 * cannot restrict that access.
 *
 * The two sides therefore authenticate each other. A file in the data directory holds the name of
 * the pipe and a random password for each side. The caller sends its password first, and the
 * listener sends nothing until it has checked that password. An attacker who takes over a dead
 * listener's pipe name receives the caller's password. That password is useless, because each new
 * listener generates new passwords.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { connect, createServer, type Socket } from 'node:net';
import { read, send, withinTime } from '../net/handshake.js';

/** The pipe file has three parts of this size: the pipe's name and the two passwords. */
const PART_BYTES = 16;

function parsePipeFile(file: Buffer) {
  const part = (index: number) => file.subarray(index * PART_BYTES, (index + 1) * PART_BYTES);
  const path = `\\\\.\\pipe\\raftkv-${part(0).toString('hex')}`;
  return { path, callerPassword: part(1), listenerPassword: part(2) };
}

/**
 * Connects to the pipe whose name is stored in `file`. Resolves to null if the process that wrote
 * `file` is not listening or does not answer.
 */
export async function connectToPipe(file: string): Promise<Socket | null> {
  try {
    const { path, callerPassword, listenerPassword } = parsePipeFile(await readFile(file));
    const socket = connect({ path });
    return await withinTime(socket, async () => {
      await send(socket, callerPassword);
      await requirePassword(socket, listenerPassword);
      return socket;
    });
  } catch {
    return null;
  }
}

/**
 * Listens on a new pipe, and writes its name and passwords to `file`. Returns a function that
 * closes the pipe and removes the file.
 */
export async function listenOnPipe(
  file: string,
  onConnection: (socket: Socket) => void,
): Promise<() => Promise<void>> {
  const content = randomBytes(3 * PART_BYTES);
  const { path, callerPassword, listenerPassword } = parsePipeFile(content);
  const server = createServer((socket) => {
    const handshake = withinTime(socket, async () => {
      await requirePassword(socket, callerPassword);
      await send(socket, listenerPassword);
    });
    handshake.then(
      () => (server.listening ? onConnection(socket) : socket.destroy()),
      () => undefined,
    );
  }).listen({ path, exclusive: true });
  await once(server, 'listening');
  server.on('error', () => undefined);
  // Write the file only after the pipe exists, so that no other process can learn the name and
  // create the pipe first.
  await writeFile(file, content).catch((thrown: unknown) => {
    server.close();
    throw thrown;
  });
  // Remove the file before closing the server. A closed pipe continues to exist while it has
  // connections. If a new caller found the pipe's name in the file, it would wait for the pipe
  // until those connections ended.
  return () => rm(file, { force: true }).finally(() => server.close());
}

async function requirePassword(socket: Socket, password: Buffer): Promise<void> {
  // A truncated pipe file gives a short `password`, which `timingSafeEqual` rejects by throwing.
  if (!timingSafeEqual(await read(socket, PART_BYTES), password)) throw new Error('wrong password');
}
