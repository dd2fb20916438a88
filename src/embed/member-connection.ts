import type { Clock } from '../lib/clock.js';
import { SeededMap } from '../lib/seeded-map.js';
import type { CallStatus } from '../rpc/handlers.js';
import { EtcdError, Status } from '../rpc/status.js';
import { type ByteSocket, FrameSocket } from './frames.js';
import { type CallHead, type MemberHead, NO_CALL, type NodeHead } from './protocol.js';

/** The status of the open calls when the connection ends. A write may have been applied. */
const DISCONNECTED: CallStatus = { code: Status.UNAVAILABLE, message: EtcdError.stopped };

/**
 * A queue above this size means that the member has stopped reading requests, because its process
 * is suspended or hangs.
 */
const MAX_QUEUED_BYTES = 256 * 1024 * 1024;

/** Receives the responses of a call. */
export interface Receiver {
  readonly isUnary: boolean;
  /** Receives a response. A unary call ends with its response. */
  onMessage(message: Buffer): void;
  onEnd(status: CallStatus | null): void;
}

/** The frames of a member that belong to no call. */
export type Notice = Exclude<MemberHead, { kind: 'end' | 'stopping' }>;

/** The connection of a node to one run of its member. */
export class MemberConnection {
  readonly closed: Promise<void>;
  readonly #frames: FrameSocket<NodeHead, MemberHead>;
  readonly #calls = new SeededMap<number, Receiver>();
  readonly #onNotice: (notice: Notice) => void;
  #lastId = NO_CALL;
  #unaryCalls = 0;
  /** In the `draining` phase, the member wants to stop and waits for unary calls to end. */
  #phase: 'starting' | 'open' | 'draining' | 'over' = 'starting';

  constructor(socket: ByteSocket, clock: Clock, onNotice: (notice: Notice) => void) {
    let onClosed: () => void;
    this.closed = new Promise((resolve) => (onClosed = resolve));
    this.#onNotice = onNotice;
    this.#frames = new FrameSocket(socket, clock, {
      onFrame: (id, head, body) => this.#onFrame(id, head, body),
      onClose: () => {
        this.#phase = 'over';
        for (const [id] of this.#calls) this.#remove(id)?.onEnd(DISCONNECTED);
        onClosed();
      },
    });
  }

  get acceptsCalls(): boolean {
    return this.#phase === 'open';
  }

  get isOverloaded(): boolean {
    return this.#frames.queuedBytes > MAX_QUEUED_BYTES;
  }

  /** Returns the id of the call. */
  start(head: CallHead, receiver: Receiver, request?: Uint8Array): number {
    const id = ++this.#lastId;
    this.#calls.set(id, receiver);
    if (receiver.isUnary) this.#unaryCalls++;
    this.#frames.send(id, head, request);
    return id;
  }

  /** Sends a message of a stream. Returns false when the caller should wait. */
  send(id: number, message: Uint8Array): boolean {
    this.#frames.send(id, null, message);
    return !this.#frames.isFull;
  }

  halfClose(id: number): void {
    this.#frames.send(id, { kind: 'halfClose' });
  }

  /** Cancels a call. Its receiver is not called afterwards. */
  cancel(id: number): void {
    if (this.#remove(id)) this.#frames.send(id, { kind: 'cancel' });
  }

  /** Asks the member not to stop before this node has disconnected. */
  announceClose(): void {
    this.#frames.send(NO_CALL, { kind: 'closing' });
  }

  /** Tells the member that this process will not start it again after a stop. */
  announceCommand(): void {
    this.#frames.send(NO_CALL, { kind: 'command' });
  }

  close(): void {
    this.#phase = 'over';
    this.#frames.close();
  }

  #onFrame(id: number, head: MemberHead | null, body: Buffer): void {
    if (head === null) {
      const receiver = this.#calls.get(id);
      if (receiver?.isUnary) this.#remove(id);
      receiver?.onMessage(body);
    } else if (head.kind === 'end') {
      this.#remove(id)?.onEnd(head.status);
    } else if (head.kind === 'stopping') {
      this.#phase = 'draining';
      this.#reportIfDrained();
    } else {
      if (head.kind === 'state' && this.#phase === 'starting') this.#phase = 'open';
      this.#onNotice(head);
    }
  }

  #remove(id: number): Receiver | undefined {
    const receiver = this.#calls.get(id);
    this.#calls.delete(id);
    if (receiver?.isUnary) this.#unaryCalls--;
    this.#reportIfDrained();
    return receiver;
  }

  #reportIfDrained(): void {
    if (this.#phase !== 'draining' || this.#unaryCalls > 0) return;
    this.#phase = 'over';
    this.#frames.send(NO_CALL, { kind: 'drained' });
  }
}
