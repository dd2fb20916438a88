import { EventEmitter } from 'node:events';
import { MemoryBudget } from '../admission/memory-budget.js';
import type { TurnScheduler } from '../admission/turn-scheduler.js';
import { LocalServices } from '../api/local-services.js';
import { type ClientServiceOptions, clientServices } from '../api/services.js';
import type { ByteSocket } from '../embed/frames.js';
import { type Link, MemberConnection } from '../embed/link-channel.js';
import { NodeSession } from '../embed/thread/session.js';
import type { Clock } from '../lib/clock.js';
import { silentLogger } from '../lib/logger.js';
import type { Member } from '../member/member.js';

/**
 * An in-memory version of the link that connects an embedded node's channels to its member. The
 * arrival time of each frame depends only on the receiver's clock.
 */
export class MemoryLink implements Link {
  connection: MemberConnection | null = null;
  readonly isOver = false;

  constructor(private readonly clock: Clock) {}

  /** @param clock the clock of the member's end of the link */
  connect(services: LocalServices, scheduler: TurnScheduler, clock = this.clock): void {
    const budget = new MemoryBudget({ scheduler });
    const socket = new MemorySocket(this.clock, clock);
    // There is no need to keep a reference to the session. It adds listeners to the socket, and
    // those listeners prevent it from being garbage-collected.
    new NodeSession(socket.peer, { clock, services: () => services, budget: () => budget });
    this.connection = new MemberConnection(socket, this.clock, () => undefined);
  }

  /** Connects to all services of `member`. */
  connectTo(member: Member, options: ClientServiceOptions, clock?: Clock): void {
    const { maxRequestBytes } = member.options;
    const { table } = clientServices(member, silentLogger, { ...options, maxRequestBytes });
    this.connect(new LocalServices(table, maxRequestBytes, silentLogger), member.scheduler, clock);
  }

  /** Ends all open calls immediately, as if the member's process had exited. */
  disconnect(): void {
    const { connection } = this;
    this.connection = null;
    connection?.close();
  }

  /**
   * Resolves at once. A real link may have to wait here while the member moves to another process,
   * but an in-memory member never moves.
   */
  async until(): Promise<void> {}
}

/** One end of a pipe. Bytes arrive in order, in a later turn of the event loop. */
class MemorySocket extends EventEmitter implements ByteSocket {
  readonly peer: MemorySocket;
  /** Always 0, because the other end never stops reading. */
  readonly writableLength = 0;
  readonly writableNeedDrain = false;
  writable = true;
  readonly #unread: Buffer[] = [];

  constructor(
    private readonly clock: Clock,
    peerClock: Clock,
    peer?: MemorySocket,
  ) {
    super();
    this.peer = peer ?? new MemorySocket(peerClock, clock, this);
  }

  get destroyed(): boolean {
    return !this.writable;
  }

  write(bytes: Buffer): void {
    // Queue the bytes to keep their order, because a simulated clock runs deferred tasks in any
    // order.
    this.#unread.push(bytes);
    this.peer.clock.defer(() => this.peer.emit('data', this.#unread.shift()));
  }

  pause(): void {}

  resume(): void {}

  destroy(): void {
    if (this.destroyed) return;
    this.writable = false;
    this.peer.destroy();
    this.emit('close');
  }
}
