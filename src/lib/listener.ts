import { lookup } from 'node:dns/promises';
import { readFileSync } from 'node:fs';
import { stat, unlink } from 'node:fs/promises';
import {
  type AddressInfo,
  connect,
  createServer,
  type ListenOptions,
  type Server,
  type Socket,
} from 'node:net';
import { RaftkvError } from './errors.js';

/** Listening on an address failed. The message is one line for the operator, with a solution. */
export class ListenError extends RaftkvError {
  readonly code = 'LISTEN_FAILED';
}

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
 * @throws ListenError if the URL is invalid, or the address is in use or does not belong to this
 *   machine.
 */
export async function listen(
  url: string,
  onConnection: (socket: Socket) => void,
  limit: ConnectionBudget | null = null,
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
  if ('path' in place) await removeLeftOver(place.path, url);
  const at = 'path' in place ? place : { host: await addressOf(place.host, url), port: place.port };
  await bound(server, at, url);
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
export async function assertCanListen(url: string): Promise<string> {
  const listener = await listen(url, (socket) => socket.destroy());
  listener.stop();
  await listener.destroy();
  return listener.url;
}

interface HostPlace {
  readonly scheme: string;
  readonly host: string;
  readonly port: number;
  /** The host with the brackets that an IPv6 address needs in a URL. */
  readonly shown: string;
}

function parseListenUrl(url: string): HostPlace | { readonly path: string } {
  const path = /^unixs?:\/\/(.+)$/i.exec(url)?.[1];
  if (path !== undefined) return { path };
  const match = /^(https?):\/\/(\[[0-9a-f:.%a-z]+\]|[^:/?#[\]@]+):(\d{1,5})\/?$/i.exec(url);
  const [, scheme = '', shown = '', digits = ''] = match ?? [];
  const port = Number(digits);
  if (!match || port > 65_535) {
    throw new ListenError(
      `cannot listen on ${url}: expected http://host:port, such as http://127.0.0.1:2379`,
    );
  }
  return { scheme: scheme.toLowerCase(), host: shown.replace(/^\[|\]$/g, ''), port, shown };
}

const refused = (url: string, error: NodeJS.ErrnoException) =>
  new ListenError(`cannot listen on ${url}: ${reasonOf(error)}`, { cause: error });

/**
 * If a name has addresses of both kinds, as localhost often has, IPv4 is used, because clients try
 * 127.0.0.1.
 */
async function addressOf(host: string, url: string): Promise<string> {
  const { address } = await lookup(host, { verbatim: false }).catch(
    (error: NodeJS.ErrnoException) => {
      throw refused(url, error);
    },
  );
  return address;
}

/** Removes the Unix socket of a killed process. Keeps any other file. */
async function removeLeftOver(path: string, url: string): Promise<void> {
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

function bound(server: Server, at: ListenOptions, url: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', (error: NodeJS.ErrnoException) => reject(refused(url, error)));
    server.listen(at, () => {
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

/** The first bytes and the handshakes of an honest client may take this long. */
const GRACE_MS = 2_000;

/**
 * Limits the number of connections to several ports. At the limit a new connection replaces an
 * unused one, so that silent clients cannot keep others out. It is refused only if all are in use.
 */
export class ConnectionBudget {
  open = 0;
  /** Number of rejected connections. */
  refused = 0;
  /**
   * The servers behind the ports. `closeIdle` closes one connection without a request, or returns
   * false.
   */
  readonly servers: { closeIdle(): boolean }[] = [];
  /**
   * Connections that no server has yet, with the time at which they were accepted. The oldest
   * first.
   */
  readonly #new = new Map<Socket, number>();

  constructor(readonly limit: number) {}

  /** Returns whether the connection may stay open. If so, call `release` when it has closed. */
  take(socket: Socket): boolean {
    if (this.open >= this.limit && !this.#closeUnused()) {
      this.refused++;
      return false;
    }
    this.open++;
    this.#new.set(socket, performance.now());
    return true;
  }

  /**
   * Called when one of `servers` gets the connection. From now on only that server knows whether it
   * is in use.
   */
  handOver(socket: Socket): void {
    // Node.js has no public way from a TLS socket to the socket that it wraps.
    this.#new.delete((socket as Socket & { _parent: Socket | null })._parent ?? socket);
  }

  release(socket: Socket): void {
    this.open--;
    this.#new.delete(socket);
  }

  /**
   * Connections that have just arrived are the last choice. Otherwise clients that connect together
   * would replace each other.
   */
  #closeUnused(): boolean {
    return (
      this.#closeNew(GRACE_MS) ||
      this.servers.some((server) => server.closeIdle()) ||
      this.#closeNew(0)
    );
  }

  #closeNew(minAgeMs: number): boolean {
    const [oldest] = this.#new;
    if (oldest === undefined) return false;
    const [socket, acceptedAt] = oldest;
    if (performance.now() - acceptedAt < minAgeMs) return false;
    socket.destroy();
    return this.#new.delete(socket);
  }
}

/** File descriptors that clients cannot use. Half of them if the process has few. */
const MAX_RESERVED = 512;
/** Connections to the peer port and to the metrics port, which are part of the reserve. */
const MAX_PEER_CONNECTIONS = 100;
const MAX_METRICS_CONNECTIONS = 100;
/** Peer and metrics connections may each use this part of all file descriptors. */
const SMALL_PART = 1 / 16;

/** How many connections each kind of port may have. */
export interface ConnectionLimits {
  readonly clients: number;
  readonly metrics: number;
  readonly peers: number;
}

/**
 * Divides the file descriptors of the process. At least a quarter remains for databases, logs and
 * outgoing connections, up to 312. A database that cannot open a file stops the member, and nobody
 * who can connect to a port must be able to cause that.
 */
export function connectionLimitsOfProcess(descriptors = descriptorLimit()): ConnectionLimits {
  const part = Math.floor(descriptors * SMALL_PART);
  return {
    clients: descriptors - Math.min(MAX_RESERVED, Math.floor(descriptors / 2)),
    metrics: Math.min(MAX_METRICS_CONNECTIONS, part),
    peers: Math.min(MAX_PEER_CONNECTIONS, part),
  };
}

/** File descriptor limit of this process. Infinity if the system does not report it. */
export function descriptorLimit(): number {
  try {
    const [, soft] =
      /^Max open files\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8')) ?? [];
    return soft === undefined ? Infinity : Number(soft);
  } catch {
    return Infinity;
  }
}
