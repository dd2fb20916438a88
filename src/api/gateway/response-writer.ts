import type { ServerResponse } from 'node:http';
import Denque from 'denque';
import type { ConnectionMemory } from '../../admission/connection-memory.js';
import { asError } from '../../lib/errors.js';
import { PIECE_BYTES } from './json.js';

/** The memory overhead of a queued message, in addition to its bytes. */
const MESSAGE_BYTES = 512;

interface QueuedMessage {
  /** The amount of memory that is charged to the connection for this message. */
  readonly bytes: number;
  readonly text: Iterator<string | undefined, void>;
}

/**
 * Writes messages as JSON. Messages are queued in their protobuf encoding, which is smaller and may
 * be shared with other calls. They are converted to JSON when the scheduler gives this client a
 * turn, and no faster than the client reads them.
 */
export class ResponseWriter {
  /** Called when all queued messages have been sent. */
  onDrain: (() => void) | null = null;
  #queue = new Denque<QueuedMessage>();
  /** The bytes charged for messages that have not been sent completely. */
  #unsentBytes = 0;
  #isWriting = false;
  #end: (() => void) | null = null;

  /**
   * @param onError called if a message cannot be converted to JSON. In that case the connection is
   *   also closed.
   */
  constructor(
    private readonly response: ServerResponse,
    private readonly memory: ConnectionMemory,
    private readonly onError: (error: Error) => void,
  ) {
    // Drop the queued messages when the response closes. Otherwise a task that is waiting in the
    // scheduler could keep them in memory after the memory budget has stopped counting them.
    response.once('close', () => (this.#queue = new Denque()));
  }

  /**
   * Queues a message for sending.
   *
   * @param encodedBytes the size of the encoded message
   * @param text the JSON text of the message, in pieces. Undefined ends the current turn
   * @param hadRoom see `ConnectionMemory.addUnread`
   * @returns false if the caller should wait for `onDrain`
   */
  write(encodedBytes: number, text: Iterator<string | undefined, void>, hadRoom = false): boolean {
    const bytes = encodedBytes + MESSAGE_BYTES;
    this.#queue.push({ bytes, text });
    this.#unsentBytes += bytes;
    this.memory.addUnread(bytes, hadRoom);
    if (!this.#isWriting) this.#writeInTurn();
    return this.#unsentBytes < PIECE_BYTES;
  }

  /** Calls `end` as soon as all queued messages have been sent. */
  afterMessages(end: () => void): void {
    if (this.#isWriting) this.#end = end;
    else end();
  }

  #writeInTurn(): void {
    this.#isWriting = true;
    const askedAt = performance.now();
    this.memory.run(() => {
      try {
        if (!this.response.destroyed) this.#writePiece();
      } catch (thrown) {
        this.response.destroy();
        this.onError(asError(thrown));
      }
      this.memory.allowTime(performance.now() - askedAt);
      return false;
    });
  }

  /**
   * Writes pieces of JSON until they reach `PIECE_BYTES`, and begins an HTTP chunk for each
   * message. Writing continues once the operating system has accepted these bytes.
   */
  #writePiece(): void {
    // Unless the socket is corked, Node.js 24 and later join the chunks of one tick.
    this.response.socket?.cork();
    let chunk = '';
    let pieceBytes = 0;
    let completedBytes = 0;
    for (
      let first = this.#queue.peekFront();
      first && pieceBytes < PIECE_BYTES;
      first = this.#queue.peekFront()
    ) {
      const next = first.text.next();
      if (next.done) {
        completedBytes += (this.#queue.shift() as QueuedMessage).bytes;
        this.response.write(chunk);
        chunk = '';
      } else if (next.value === undefined) {
        break;
      } else {
        chunk += next.value;
        pieceBytes += next.value.length;
      }
    }
    this.response.write(chunk, (error) => {
      if (!error) this.#onSent(pieceBytes, completedBytes);
    });
    this.response.socket?.uncork();
  }

  #onSent(pieceBytes: number, completedBytes: number): void {
    this.#unsentBytes -= completedBytes;
    this.memory.removeUnread(completedBytes);
    this.memory.onRead(pieceBytes);
    if (this.#queue.length > 0) return this.#writeInTurn();
    this.#isWriting = false;
    (this.#end ?? this.onDrain)?.();
  }
}
