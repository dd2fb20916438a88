import {
  type AddressInfo,
  createServer,
  type ListenOptions,
  type Server,
  type Socket,
} from 'node:net';
import { resolveHost } from '../lib/names.js';
import { ListenError, parseListenUrl } from './listen-url.js';
import { removeLeftOver, requireSocketPath } from './unix-socket.js';

/** A listener on a port or Unix socket, with its open connections. */
export interface Listener {
  /** The URL with the bound port. Port 0 requests a free one. */
  readonly url: string;
  /** Accepts no more connections. Open connections continue. */
  stop(): void;
  /** Closes the remaining connections. Resolves when all are closed. Call `stop` first. */
  destroy(): Promise<void>;
}

/** Idle time after which TCP keepalive checks the connection. */
const KEEPALIVE_MS = 300_000;

/**
 * Listens on `http://host:port`; `https` makes no difference here. The host may be an IP address, a
 * name, or `[::1]`. `unix://path` and `unixs://path` create a Unix socket, and replace one that no
 * process uses.
 * @param signal ends the wait for DNS, with its reason
 * @throws ListenError if the URL is invalid, or the address is in use or does not belong to this
 *   machine.
 */
export async function listen(
  url: string,
  onConnection: (socket: Socket) => void,
  limit: { take(socket: Socket): boolean; release(socket: Socket): void } | null = null,
  signal?: AbortSignal,
): Promise<Listener> {
  const place = parseListenUrl(url);
  const sockets = new Set<Socket>();
  const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEPALIVE_MS };
  const server = createServer(options, (socket) => {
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
  if ('path' in place) {
    requireSocketPath(place.path, url);
    await removeLeftOver(place.path, url);
  }
  try {
    await bound(
      server,
      'path' in place ? place : { host: await addressToBind(place.host, signal), port: place.port },
    );
  } catch (cause) {
    signal?.throwIfAborted();
    throw new ListenError(`cannot listen on ${url}: ${reasonOf(cause as Error)}`, { cause });
  }
  const closed = new Promise<void>((resolve) => server.once('close', resolve));
  return {
    url:
      'path' in place
        ? url
        : `${place.scheme}://${place.shown}:${(server.address() as AddressInfo).port}`,
    stop: () => server.close(),
    destroy() {
      for (const socket of sockets) socket.destroy();
      return closed;
    },
  };
}

/**
 * Whether the client has disconnected before its address was known. Its requests must not be
 * executed, because they could not be attributed to it. Call this before reading: the socket then
 * remembers the address.
 */
export function isDisconnected({ remoteAddress, localAddress }: Socket): boolean {
  // Unix sockets have neither address.
  return remoteAddress === undefined && localAddress !== undefined;
}

/** Listens for a moment. Resolves to the URL with the bound port. @throws ListenError */
export async function assertCanListen(url: string, signal?: AbortSignal): Promise<string> {
  const listener = await listen(url, (socket) => socket.destroy(), null, signal);
  listener.stop();
  await listener.destroy();
  return listener.url;
}

/**
 * The address to bind. If a name has addresses of both families, as localhost often has, this is
 * the IPv4 address, because clients try 127.0.0.1.
 *
 * Undefined for `0.0.0.0` and `::`, which mean both families, as in etcd. Without an address,
 * Node.js listens on both, or on IPv4 if the machine has no IPv6.
 */
export async function addressToBind(
  host: string,
  signal?: AbortSignal,
): Promise<string | undefined> {
  return host === '0.0.0.0' || host === '::' ? undefined : (await resolveHost(host, signal))[0];
}

function bound(server: Server, at: ListenOptions): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    // Otherwise the workers of node:cluster would share the port, each with a member of its own.
    server.listen({ ...at, exclusive: true }, () => {
      server.removeAllListeners('error');
      // Accepting can fail later, for example without free file descriptors. That connection is
      // lost, but the listener continues.
      server.on('error', () => undefined);
      resolve();
    });
  });
}

function reasonOf(error: NodeJS.ErrnoException): string {
  switch (error.code) {
    case 'EADDRINUSE':
      return (
        'the port is in use (EADDRINUSE); ' +
        'stop the process that holds it or choose another port'
      );
    case 'EACCES':
      return 'not permitted (EACCES); choose a port above 1023';
    case 'EADDRNOTAVAIL':
      return (
        'this machine has no such address (EADDRNOTAVAIL); choose one of its own, ' +
        'or 0.0.0.0 for all'
      );
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
      return (
        `the host name cannot be resolved (${error.code}); ` +
        'choose an IP address of this machine'
      );
    default:
      return error.message;
  }
}
