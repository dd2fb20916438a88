import type { Socket } from 'node:net';

/**
 * A client that has not shown its protocol after this time is disconnected. TLS and HTTP have their
 * own limits for what follows.
 */
const FIRST_BYTES_MS = 30_000;

/** Reads the first bytes of a connection, and puts them back. */
export function peek(socket: Socket, length: number, onBytes: (bytes: Buffer) => void): void {
  const drop = (): void => {
    clearTimeout(timer);
    socket.destroy();
  };
  const timer = setTimeout(drop, FIRST_BYTES_MS).unref();
  const onReadable = (): void => {
    const bytes = socket.read(length) as Buffer | null;
    if (!bytes) return;
    clearTimeout(timer);
    socket.off('readable', onReadable).off('error', drop).off('close', drop);
    socket.unshift(bytes);
    onBytes(bytes);
  };
  socket.on('readable', onReadable).on('error', drop).on('close', drop);
  onReadable(); // there is no event for bytes that an earlier call has put back
}
