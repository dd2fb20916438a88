import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

const LOCALHOST = '127.0.0.1';

/** A port on 127.0.0.1, a `host:port`, or a URL. */
type Address = number | string;
/** A function chooses the address for each connection. If it has none, the connection is closed. */
type Target = Address | (() => Address | undefined);

/** A connection through a relay. `Relay.onConnection` can set its properties. */
export interface Connection {
  readonly caller: Socket;
  readonly callee: Socket;
  /** What the callee receives. By default, this is `caller`. */
  requests: Readable;
  /** Decides whether a chunk is passed on or dropped. */
  passes?: (bytes: Buffer, from: Socket) => boolean;
  /** Each chunk, and the end of the connection, waits for this before it is passed on. */
  hold?: () => Promise<void>;
}

/** Passes TCP connections on to a target, like a network link, a proxy or a load balancer. */
export class Relay {
  /** In each direction. The connections share it, and take turns by chunks. */
  bytesPerSecond = Infinity;
  /** In each direction, at least. */
  delayMs = 0;
  onConnection?: (connection: Connection) => void;
  /** The number of connections so far. */
  accepted = 0;
  /** Of the open connections. Closed ones are not kept, because they would look like a leak. */
  readonly callers = new Set<Socket>();
  readonly #callees = new Set<Socket>();
  /** When each direction will have sent what it has. */
  readonly #freeAt = { requests: 0, responses: 0 };
  readonly #server = createServer({ allowHalfOpen: true }, (caller) => this.#accept(caller));

  /** @param port with 0, `open` chooses a free one */
  constructor(
    public target: Target,
    public port = 0,
    readonly host = LOCALHOST,
  ) {}

  get endpoint(): string {
    return `${this.host}:${this.port}`;
  }

  /** Begins to listen. It may be called again after `close`. */
  async open(): Promise<this> {
    await once(this.#server.listen(this.port, this.host), 'listening');
    this.port = (this.#server.address() as AddressInfo).port;
    return this;
  }

  /** New connections fail. Open ones remain. */
  stopListening(): void {
    this.#server.close();
  }

  breakConnections(): void {
    for (const socket of [...this.callers, ...this.#callees]) socket.destroy();
  }

  /** New connections fail, and open connections break. */
  close(): void {
    this.stopListening();
    this.breakConnections();
  }

  #accept(caller: Socket): void {
    const address = typeof this.target === 'function' ? this.target() : this.target;
    this.accepted++;
    if (address === undefined) {
      caller.destroy();
      return;
    }
    const callee = connect({ ...hostAndPort(address), allowHalfOpen: true });
    track(this.callers, caller);
    track(this.#callees, callee);
    const connection: Connection = { caller, callee, requests: caller };
    this.onConnection?.(connection);
    this.#carry(connection, 'requests');
    this.#carry(connection, 'responses');
  }

  #carry(connection: Connection, direction: 'requests' | 'responses'): void {
    const { caller, callee, requests } = connection;
    const [from, source, to] =
      direction === 'requests' ? [caller, requests, callee] : [callee, callee, caller];
    let delivered = Promise.resolve();
    const send = (deliver: () => void, sendingMs = 0): void => {
      const travelMs = sendingMs + this.delayMs;
      const travel = travelMs > 0 ? sleep(travelMs) : undefined;
      delivered = delivered.then(async () => {
        await travel;
        await connection.hold?.();
        deliver();
      });
    };
    source.on('data', (bytes: Buffer) => {
      if (connection.passes?.(bytes, from) === false) return;
      const now = performance.now();
      const startAt = Math.max(now, this.#freeAt[direction]);
      const sentAt = startAt + (1_000 * bytes.length) / this.bytesPerSecond;
      this.#freeAt[direction] = sentAt;
      // The sender has to wait for a slow link, and for a receiver that does not read.
      if (sentAt > now) source.pause();
      const write = (): void => {
        const hasRoom = to.write(bytes, () => source.resume());
        if (!hasRoom) source.pause();
      };
      send(write, sentAt - now);
    });
    source.on('end', () => send(() => to.end()));
    from.on('close', () => send(() => (from.readableEnded ? to.destroySoon() : to.destroy())));
  }
}

/**
 * One address in front of several, like a Service of Kubernetes. It forwards each connection to the
 * next of `endpoints`, and knows nothing about their health.
 */
export function loadBalancer(endpoints: readonly string[]): Promise<Relay> {
  let next = 0;
  return new Relay(() => endpoints[next++ % endpoints.length]).open();
}

function hostAndPort(address: Address): { host: string; port: number } {
  if (typeof address === 'number') return { host: LOCALHOST, port: address };
  const { hostname, port } = new URL(`tcp://${address.replace(/^\w+:\/\//, '')}`);
  return { host: hostname, port: Number(port) };
}

function track(open: Set<Socket>, socket: Socket): void {
  open.add(socket.setNoDelay());
  // The other end learns of an error when its connection is closed.
  socket.on('error', () => undefined).on('close', () => open.delete(socket));
}
