import type { Socket } from 'node:net';

/* Reads and writes the few bytes with which a connection between members begins. */

/** The time limit for the whole handshake. */
const HANDSHAKE_MS = 10_000;

/** The connection ended before a message was complete. */
export class DisconnectedError extends Error {}

/** Closes the connection when the handshake fails or takes too long. */
export async function withinTime<T>(socket: Socket, handshake: () => Promise<T>): Promise<T> {
  const timer = setTimeout(() => socket.destroy(), HANDSHAKE_MS).unref();
  // Ignore errors here, because `read` reports them. This listener is never removed, so that a
  // later error does not become an uncaught exception.
  socket.on('error', () => undefined);
  try {
    return await handshake();
  } catch (thrown) {
    socket.destroy();
    throw thrown;
  } finally {
    clearTimeout(timer);
  }
}

/** Resolves when the bytes are written, so that TLS can take over the socket. */
export function send(socket: Socket, bytes: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    socket.write(bytes, (error) =>
      error ? reject(new DisconnectedError(error.message)) : resolve(),
    );
  });
}

/** Reads exactly `size` bytes. Any further bytes stay in the socket. @throws DisconnectedError */
export function read(socket: Socket, size: number): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const settle = (bytes: Buffer | null): void => {
      socket.off('readable', onReadable).off('end', onEnd).off('close', onEnd);
      if (bytes?.length === size) resolve(bytes);
      else reject(new DisconnectedError('the peer closed the connection'));
    };
    const onReadable = (): void => {
      const bytes = socket.read(size) as Buffer | null;
      if (bytes !== null) settle(bytes);
    };
    const onEnd = (): void => settle(null);
    socket.on('readable', onReadable).on('end', onEnd).on('close', onEnd);
    if (socket.destroyed) onEnd();
    else onReadable();
  });
}
