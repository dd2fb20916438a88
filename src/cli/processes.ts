import { once } from 'node:events';
import { createServer } from 'node:net';
import { addressToBind } from '../net/listener.js';

/**
 * `raftkv dev` sets this variable for its members, and keeps a pipe to their stdin open. The system
 * closes that pipe when `raftkv dev` ends, even after kill -9.
 */
export const STOP_WITH_STDIN = 'RAFTKV_STOP_WITH_STDIN';

/** `npm start` forwards a signal that its child may also get directly, for example at Ctrl-C. */
const SIGNAL_COPY_MS = 500;

/** Listens for signals, but ignores one that repeats within SIGNAL_COPY_MS. */
export function onSignals(
  signals: readonly NodeJS.Signals[],
  listener: (signal: NodeJS.Signals) => void,
): void {
  for (const signal of signals) {
    let handledAt = -Infinity;
    process.on(signal, () => {
      if (performance.now() - handledAt < SIGNAL_COPY_MS) return;
      listener(signal);
      handledAt = performance.now();
    });
  }
}

/**
 * Returns an AbortSignal that fires when the process receives SIGINT, SIGTERM, SIGHUP or SIGBREAK
 * (Ctrl-Break on Windows), so that a command can release its resources before it exits. The abort
 * reason is the name of the received signal, such as `SIGINT`.
 */
export function interruption(onEach?: (signal: NodeJS.Signals) => void): AbortSignal {
  const interrupt = new AbortController();
  onSignals(['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGBREAK'], (signal) => {
    interrupt.abort(signal);
    onEach?.(signal);
  });
  return interrupt.signal;
}

/**
 * Checks that a process can listen on this host and port. Rejects with the system's error if it
 * cannot.
 */
export async function requireFreePort(host: string, port: number): Promise<void> {
  const server = createServer().listen({ port, host: await addressToBind(host) });
  await once(server, 'listening');
  await once(server.close(), 'close');
}

/** The exit code of a member whose data directory is unusable. A restart does not help. */
export const UNUSABLE_DATA = 3;
