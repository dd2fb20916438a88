import type { Socket } from 'node:net';

/**
 * A client has this much time to send the bytes that identify its protocol, or it is disconnected.
 * After those bytes, the timeouts of TLS and HTTP apply.
 */
const FIRST_BYTES_MS = 30_000;

/** Passes the first `length` bytes of a connection to `onBytes` without consuming them. */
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
