import { asError } from '../lib/errors.js';
import type { CallMeter } from '../rpc/call-meters.js';
import {
  type CallStatus,
  TOO_MANY_REQUESTS,
  type UnaryContext,
  type UnaryHandler,
  type UnaryReply,
} from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';
import { Call, type Connection } from './call.js';
import { MESSAGE_PREFIX_BYTES, viewOrCopy } from './incoming-messages.js';
import type { RequestHead } from './request-headers.js';

/** A call with one request and one reply. */
export class UnaryCall extends Call implements UnaryContext {
  readonly isStream = false;
  /** Holds the request until the client half-closes the stream. */
  #request: Buffer | null = null;
  #hasBegun = false;
  #onCancel: (() => void) | null = null;
  #endsSoon = false;

  constructor(
    connection: Connection,
    id: number,
    head: RequestHead,
    meter: CallMeter,
    private readonly handler: UnaryHandler,
  ) {
    super(connection, id, head, meter);
  }

  /** Adds a fast path for the usual case, in which the whole request arrives in one frame. */
  override receive(bytes: Buffer, start: number, end: number, isLast: boolean): void {
    const length = end - start - MESSAGE_PREFIX_BYTES;
    const isWhole =
      isLast && length >= 0 && bytes[start] === 0 && bytes.readUInt32BE(start + 1) === length;
    if (!isWhole || !this.isUntouched || this.connection.limit.refusalOfLength(length)) {
      if (!isLast) this.connection.authenticateEarly(this);
      super.receive(bytes, start, end, isLast);
      return;
    }
    this.count(end - start, true);
    if (this.isLive) this.#run(viewOrCopy(bytes, start + MESSAGE_PREFIX_BYTES, end));
  }

  get canBeRejected(): boolean {
    return !this.isOver && (!this.#hasBegun || this.budget.isWaitingForRoom);
  }

  protected get waitingBytes(): number {
    return this.#request?.buffer.byteLength ?? 0;
  }

  protected onMessage(message: Buffer): void {
    if (this.#request) this.failWith(SECOND_REQUEST);
    else this.#request = message;
  }

  protected onRequestEnd(): void {
    const request = this.#request;
    this.#request = null;
    if (request) this.#run(request);
    else this.failWith(NO_REQUEST);
  }

  /** Calls the handler. */
  #run(request: Buffer): void {
    this.budget.hold(request.length);
    if (!this.connection.memory.mayExecute) this.failWith(TOO_MANY_REQUESTS);
    if (!this.isLive) return;
    this.#hasBegun = true;
    this.meter.onReceived(request.length);
    try {
      this.handler(request, this, this.reply);
    } catch (thrown) {
      this.reply(this.connection.server.toStatus(asError(thrown)));
    }
  }

  readonly reply: UnaryReply = (failure, response = NOTHING) => {
    if (this.isOver) return;
    this.setOver(failure?.code ?? Status.OK);
    this.#onCancel = null;
    const { sender, memory } = this.connection;
    // Drop the response if the connection was evicted. It would never be sent, and would use memory
    // that the budget does not count.
    if (memory.isClosed) return;
    if (!failure) {
      this.meter.onSent(response.length);
      sender.send(this, response, this.budget.hadRoom);
    }
    sender.end(this, failure);
    this.connection.onSent();
  };

  onCancel(listener: (() => void) | null, endsSoon = false): void {
    this.#endsSoon = endsSoon;
    this.#onCancel = listener;
  }

  onFlushed(): void {}

  protected notifyCancelled(): void {
    this.#request = null;
    this.#onCancel?.();
  }

  /** Ends the call if it waits for an event that may never come, such as the release of a lock. */
  drain(status: CallStatus): void {
    if (this.#onCancel && !this.#endsSoon) this.failWith(status);
  }
}

const NOTHING = Buffer.alloc(0);
const NO_REQUEST: CallStatus = {
  code: Status.UNIMPLEMENTED,
  message: 'this method needs one request message, but received none',
};
const SECOND_REQUEST: CallStatus = {
  code: Status.UNIMPLEMENTED,
  message: 'this method accepts only one request message, but received a second',
};
