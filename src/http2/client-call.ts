import type { Gathered } from '../lib/parts.js';
import type { CallStatus } from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';
import { MessageReader } from './incoming-messages.js';
import { Outgoing, type SendingCall } from './sender.js';

/** Receives the replies of a call. */
export interface ReplyListener {
  onMessage(message: Buffer): void;
  /**
   * Called exactly once, after all messages, when the call has ended. The code is OK if the call
   * succeeded.
   */
  onEnd(status: CallStatus): void;
}

/** The methods that a call needs from its connection. */
export interface CallConnection {
  send(call: ClientCall, message: Gathered): void;
  /** Sends the end of the request. */
  endRequest(call: ClientCall): void;
  /**
   * Called when the call has ended. Resets the stream if either side has not finished sending.
   */
  forget(call: ClientCall): void;
}

/** A call made by a GrpcClient. The call queues its messages until the connection is open. */
export class ClientCall implements SendingCall {
  readonly isStream = true;
  /** The stream id, or 0 until the connection is open. */
  id = 0;
  outgoing = new Outgoing(0);
  isOver = false;
  /** Whether the caller has ended the request, so that no more messages follow. */
  hasEnded = false;
  /** The server has ended the stream. */
  isClosedByServer = false;
  /** The number of received bytes that have not been acknowledged with a WINDOW_UPDATE yet. */
  unacknowledgedBytes = 0;
  #connection: CallConnection | null = null;
  #early: Gathered[] = [];
  readonly #reader: MessageReader;

  /**
   * @param deadline the deadline as a monotonic time in ms, or Infinity if the call has none
   * @param onOver called when the call ends, before `listener.onEnd`
   */
  constructor(
    readonly path: string,
    readonly deadline: number,
    maxMessageBytes: number,
    private readonly listener: ReplyListener,
    private readonly onOver: (call: ClientCall) => void,
  ) {
    this.#reader = new MessageReader(
      (length) => {
        if (length <= maxMessageBytes) return true;
        this.end({
          code: Status.RESOURCE_EXHAUSTED,
          message: `a reply of ${length} bytes exceeds the limit of ${maxMessageBytes} bytes`,
        });
        return false;
      },
      (flag, message) => this.#onMessage(flag, message),
    );
  }

  /** Called when the connection has opened the stream. */
  start(connection: CallConnection): void {
    this.#connection = connection;
    const early = this.#early;
    this.#early = [];
    for (const message of early) connection.send(this, message);
    if (this.hasEnded) connection.endRequest(this);
  }

  send(message: Gathered): void {
    if (this.isOver) return;
    if (this.#connection) {
      this.#connection.send(this, message);
    } else {
      this.#early.push(message);
    }
  }

  /** Sends the last message. */
  sendLast(message: Uint8Array): void {
    this.send(message);
    this.hasEnded = true;
    if (!this.isOver) this.#connection?.endRequest(this);
  }

  receive(bytes: Buffer, start: number, end: number): void {
    if (!this.isOver) this.#reader.push(bytes, start, end);
  }

  /**
   * Ends the call. `status` comes from the server, or from this client if it ends the call early.
   */
  end(status: CallStatus): void {
    if (this.isOver) return;
    this.isOver = true;
    this.#early = [];
    this.#connection?.forget(this);
    this.onOver(this);
    this.listener.onEnd(status);
  }

  onDeadline(): void {
    // Do not fail the call yet. If the process was suspended or busy, the reply may already be in
    // the socket, and Node.js reads the socket before running setImmediate callbacks.
    setImmediate(() =>
      this.end({ code: Status.DEADLINE_EXCEEDED, message: 'no response in time' }),
    );
  }

  onFlushed(): void {}

  onFinished(): void {}

  #onMessage(flag: number, message: Buffer): void {
    if (this.isOver) return;
    if (flag === 0) {
      this.listener.onMessage(message);
    } else {
      this.end({
        code: Status.INTERNAL,
        message: 'the reply is compressed, although the client did not request compression',
      });
    }
  }
}
