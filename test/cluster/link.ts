import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';

/** How much of one connection is sent before it is the turn of the next one: a packet. */
const PACKET_BYTES = 1500;
const TICK_MS = 5;

/** What a connection has to deliver. */
interface Queue {
  readonly to: Socket;
  bytes: Buffer;
  /** The chunk is delivered: the sender may continue. */
  onEmpty(): void;
}

/** One direction of a network link with a limited bandwidth, which its connections share fairly. */
class Direction {
  readonly #queues = new Set<Queue>();
  #timer: NodeJS.Timeout | null = null;
  #filledAt = 0;
  #tokens = 0;

  constructor(private readonly link: Link) {}

  send(queue: Queue): void {
    this.#queues.add(queue);
    if (this.#timer) return;
    this.#filledAt = performance.now();
    this.#tokens = 0;
    this.#timer = setInterval(() => this.#deliver(), TICK_MS);
  }

  #deliver(): void {
    const now = performance.now();
    this.#tokens += ((now - this.#filledAt) / 1000) * this.link.bytesPerSecond;
    this.#filledAt = now;
    while (this.#tokens > 0 && this.#queues.size > 0) {
      for (const queue of this.#queues) {
        const packet = queue.bytes.subarray(0, PACKET_BYTES);
        queue.bytes = queue.bytes.subarray(packet.length);
        this.#tokens -= packet.length;
        if (!queue.to.destroyed) queue.to.write(packet);
        if (queue.bytes.length > 0) continue;
        this.#queues.delete(queue);
        queue.onEmpty();
      }
    }
    if (this.#queues.size > 0 || !this.#timer) return;
    clearInterval(this.#timer);
    this.#timer = null;
  }
}

/** The network link of a member: connections to `port` go to its peer port. */
export class Link {
  target = 0;
  /** In each direction. */
  bytesPerSecond = 1_000_000_000;
  /** In each direction, at least. */
  delayMs = 0;
  readonly #sockets = new Set<Socket>();
  readonly #incoming = new Direction(this);
  readonly #outgoing = new Direction(this);
  #server: Server | null = null;

  constructor(readonly port: number) {}

  async open(): Promise<void> {
    this.#server = createServer((caller) => {
      const member = connect(this.target, '127.0.0.1');
      this.#carry(caller, member, this.#incoming);
      this.#carry(member, caller, this.#outgoing);
    });
    await once(this.#server.listen(this.port, '127.0.0.1'), 'listening');
  }

  /**
   * Nobody can connect any more, and open connections break. The member itself can still connect to
   * others.
   */
  close(): void {
    this.#server?.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #carry(from: Socket, to: Socket, direction: Direction): void {
    this.#sockets.add(from);
    from.setNoDelay(true);
    from.on('data', (bytes: Buffer) => {
      from.pause();
      setTimeout(() => direction.send({ to, bytes, onEmpty: () => from.resume() }), this.delayMs);
    });
    from.on('error', () => from.destroy());
    from.on('close', () => {
      this.#sockets.delete(from);
      to.destroy();
    });
  }
}
