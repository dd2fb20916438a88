import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { IS_WINDOWS } from '../lib/files.js';
import { resolveHost } from '../lib/names.js';
import { removeLeftOver } from './unix-socket.js';
import { ListenError, parseEndpoint } from './urls.js';

/** A listener on a port or Unix socket, with its open connections. */
export interface Listener {
  /**
   * The bound port. If the URL has port 0, this is the port that the system has chosen. For a Unix
   * socket, the value is 0.
   */
  readonly port: number;
  /** Accepts no more connections. Open connections continue. */
  stop(): void;
  /** Closes the remaining connections. Resolves when all are closed. Call `stop` first. */
  destroy(): Promise<void>;
}

interface ListenOptions {
  readonly limit?: { take(socket: Socket): boolean; release(socket: Socket): void } | undefined;
  readonly scheduler?: { onAccepted(): void };
  /** Cancels the wait for DNS. `listen` then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** Idle time after which TCP keepalive checks the connection. */
const KEEPALIVE_MS = 300_000;
/**
 * The maximum length of a Unix socket's path. Some versions of Node.js cut off a longer path
 * without an error.
 */
const MAX_PATH_BYTES = process.platform === 'linux' ? 107 : 103;

/** Explanations for the error codes of the system. */
const REASONS: Readonly<Record<string, string>> = {
  EADDRINUSE:
    'the port is in use (EADDRINUSE); stop the process that holds it or choose another port',
  EACCES: 'not permitted (EACCES); choose a port above 1023',
  EADDRNOTAVAIL:
    'this machine has no such address (EADDRNOTAVAIL); choose one of its IP addresses, ' +
    'or 0.0.0.0 to listen on all of them',
  ENOTFOUND: 'the host name cannot be resolved (ENOTFOUND); choose an IP address of this machine',
  EAI_AGAIN: 'the host name cannot be resolved (EAI_AGAIN); choose an IP address of this machine',
};

/**
 * Listens on `http://host:port`; `https` makes no difference here. The host may be an IP address, a
 * name, or `[::1]`. `unix://path` and `unixs://path` create a Unix socket. If the path already has
 * a socket that no process uses, that socket is replaced.
 * @throws ListenError if the URL is invalid, or the address is in use or does not belong to this
 *   machine.
 */
export async function listen(
  url: string,
  onConnection: (socket: Socket) => void,
  { limit, scheduler, signal }: ListenOptions = {},
): Promise<Listener> {
  const endpoint = parseEndpoint(url);
  if (endpoint === null) {
    throw new ListenError(url, 'expected http://host:port, such as http://127.0.0.1:2379');
  }
  const { path, host, port } = endpoint;
  const sockets = new Set<Socket>();
  const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEPALIVE_MS };
  const server = createServer(options, (socket) => {
    scheduler?.onAccepted();
    if (isDisconnected(socket) || limit?.take(socket) === false) {
      socket.destroy();
      return;
    }
    sockets.add(socket);
    socket.once('close', () => {
      sockets.delete(socket);
      limit?.release(socket);
    });
    onConnection(socket);
  });
  if (path) {
    requireSocketPath(path, url);
    await removeLeftOver(path, url);
  }
  try {
    const at = path ? { path } : { host: await addressToBind(host, signal), port };
    // Without `exclusive`, the workers of node:cluster would share the port, although each worker
    // runs its own member.
    await once(server.listen({ ...at, exclusive: true }), 'listening');
  } catch (cause) {
    signal?.throwIfAborted();
    const { code = '', message } = cause as NodeJS.ErrnoException;
    throw new ListenError(url, REASONS[code] ?? message, { cause });
  }
  // Accepting a connection can fail later, for example if no file descriptor is free. That
  // connection is lost, but the listener continues.
  server.on('error', () => undefined);
  const closed = new Promise<void>((resolve) => server.once('close', resolve));
  return {
    port: path ? 0 : (server.address() as AddressInfo).port,
    stop: () => server.close(),
    destroy() {
      for (const socket of sockets) socket.destroy();
      return closed;
    },
  };
}

/**
 * Whether the client disconnected before its address could be read. The requests of such a client
 * must not be executed, because their origin would be unknown.
 *
 * Call this function before reading from the socket. As a side effect, the socket caches the
 * address, which then stays available if the client disconnects later.
 */
export function isDisconnected({ remoteAddress, localAddress }: Socket): boolean {
  // Unix sockets have neither address.
  return remoteAddress === undefined && localAddress !== undefined;
}

/**
 * Checks that `url` can be listened on, by opening a listener and closing it again. Resolves to the
 * bound port.
 * @throws ListenError
 */
export async function assertCanListen(url: string, signal?: AbortSignal): Promise<number> {
  const listener = await listen(url, (socket) => socket.destroy(), { signal });
  listener.stop();
  await listener.destroy();
  return listener.port;
}

/**
 * Returns the address to bind. If a name has both an IPv4 and an IPv6 address, as localhost often
 * does, the IPv4 address is chosen, because clients try 127.0.0.1.
 *
 * Returns undefined for `0.0.0.0` and `::`, which makes Node.js listen on all IPv4 addresses and,
 * if the machine has IPv6, on all IPv6 addresses. etcd treats these two hosts in the same way.
 */
export async function addressToBind(
  host: string,
  signal?: AbortSignal,
): Promise<string | undefined> {
  return host === '0.0.0.0' || host === '::' ? undefined : (await resolveHost(host, signal))[0];
}

function requireSocketPath(path: string, url: string): void {
  if (IS_WINDOWS) {
    throw new ListenError(url, 'Node.js has no Unix sockets on Windows; use http://127.0.0.1:PORT');
  }
  if (Buffer.byteLength(path) > MAX_PATH_BYTES) {
    throw new ListenError(
      url,
      `a socket path may have at most ${MAX_PATH_BYTES} bytes; use a shorter one`,
    );
  }
}
