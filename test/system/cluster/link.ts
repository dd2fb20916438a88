import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

/** The network link of a member: connections to `port` go to its peer port `target`. */
export class Link {
  /** In each direction. */
  bytesPerSecond = Infinity;
  /** In each direction, at least. */
  delayMs = 0;
  /** Called with both ends of each connection. */
  onConnection?: (socket: Socket) => void;
  readonly #sockets = new Set<Socket>();
  /** When each direction will have sent what it has. The connections take turns by chunks. */
  readonly #freeAt = { incoming: 0, outgoing: 0 };
  readonly #server = createServer((caller) => {
    const member = connect(this.target, '127.0.0.1');
    this.#carry(caller, member, 'incoming');
    this.#carry(member, caller, 'outgoing');
  });

  constructor(
    readonly port: number,
    public target = 0,
  ) {}

  async open(): Promise<void> {
    await once(this.#server.listen(this.port, '127.0.0.1'), 'listening');
  }

  /**
   * New connections fail, and open connections break. The member itself can still connect to
   * others.
   */
  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #carry(from: Socket, to: Socket, direction: 'incoming' | 'outgoing'): void {
    this.#sockets.add(from.setNoDelay());
    let delivered = Promise.resolve();
    from.on('data', (bytes: Buffer) => {
      const now = performance.now();
      const sendingMs = (1_000 * bytes.length) / this.bytesPerSecond;
      const sentAt = Math.max(now, this.#freeAt[direction]) + sendingMs;
      this.#freeAt[direction] = sentAt;
      from.pause();
      delivered = sleep(sentAt - now + this.delayMs).then(
        () => void to.write(bytes, () => from.resume()),
      );
    });
    from
      .on('error', () => from.destroy())
      .on('close', () => void delivered.then(() => to.destroy()));
    this.onConnection?.(from);
  }
}
