import type { Clock } from '../lib/clock.js';

/** Amount of buffered data from which the sender should wait. */
export const PIPE_BYTES = 256 * 1024;

/**
 * One direction of a stream. Messages arrive in a later turn of the event loop, as over a network.
 * A turn delivers at most about PIPE_BYTES, so that a busy stream does not block others.
 */
export class Pipe {
  #queue: Buffer[] = [];
  #queuedBytes = 0;
  #isFull = false;
  #isScheduled = false;
  /** Called when all messages have been delivered. */
  #onEnd: (() => void) | null = null;
  #isClosed = false;

  constructor(
    private readonly clock: Clock,
    private readonly onMessage: (message: Buffer) => void,
    private readonly onDrain?: () => void,
  ) {}

  /** Returns false when the buffer is full. `onDrain` is then called when there is room again. */
  send(message: Buffer): boolean {
    if (this.#isClosed || this.#onEnd) return true; // nobody will hear it
    this.#queue.push(message);
    this.#queuedBytes += message.length;
    this.#isFull ||= this.#queuedBytes >= PIPE_BYTES;
    this.#schedule();
    return !this.#isFull;
  }

  /** Ends the stream. `onEnd` is called after the last message. */
  end(onEnd: () => void): void {
    if (this.#isClosed || this.#onEnd) return;
    this.#onEnd = onEnd;
    this.#schedule();
  }

  /** Discards messages that have not been delivered. */
  close(): void {
    this.#isClosed = true;
    this.#queue = [];
    this.#onEnd = null;
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.clock.defer(() => {
      this.#isScheduled = false;
      this.#deliver();
    });
  }

  #deliver(): void {
    let deliveredBytes = 0;
    let delivered = 0;
    for (const message of this.#queue) {
      if (deliveredBytes >= PIPE_BYTES) break;
      deliveredBytes += message.length;
      delivered++;
      this.#queuedBytes -= message.length;
      this.onMessage(message);
      if (this.#isClosed) return;
    }
    this.#queue.splice(0, delivered);
    if (this.#queue.length > 0) {
      this.#schedule();
      return;
    }
    if (this.#isFull) {
      this.#isFull = false;
      this.onDrain?.();
    }
    // onDrain may have sent more messages.
    if (this.#queue.length === 0) this.#onEnd?.();
  }
}
