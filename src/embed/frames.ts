import { ENDLESS, type Slice } from '../admission/turn-scheduler.js';
import type { Clock } from '../lib/clock.js';
import { copyInto, type Gathered } from '../lib/parts.js';

/** The size of the frame prefix: the frame length, the head length and the call id. */
const PREFIX_BYTES = 4 + 4 + 6;
/** Outgoing frames are collected in a buffer of this size and written with one system call. */
const CHUNK_BYTES = 64 * 1024;
/**
 * A sender should pause once it has sent this many bytes in one event loop turn, or once this many
 * bytes are waiting for the other side to read them.
 */
const WINDOW_BYTES = 256 * 1024;
/** This much is written before the turn ends, so that both threads can work at the same time. */
const EARLY_BYTES = 8 * 1024;
const EMPTY = Buffer.alloc(0);

/** A Unix socket, or a pipe in memory. */
export interface ByteSocket extends Pick<NodeJS.EventEmitter, 'on' | 'once'> {
  readonly writable: boolean;
  readonly writableLength: number;
  readonly writableNeedDrain: boolean;
  readonly destroyed: boolean;
  write(bytes: Buffer): void;
  pause(): void;
  resume(): void;
  destroy(): void;
}

interface FrameSocketListener<Head> {
  /** @param body a copy of the frame's body, so the listener may keep it */
  onFrame(id: number, head: Head | null, body: Buffer): void;
  /**
   * Decides when the received frames are read. The implementation must call `read` repeatedly until
   * it returns false. It may make these calls immediately or in later event loop turns. If the
   * listener does not have this method, frames are read as soon as they arrive.
   */
  schedule?(read: (slice: Slice) => boolean): void;
  /** Called when `isFull` has become false. */
  onDrain?(): void;
  onClose(): void;
}

/**
 * Sends and receives frames on a socket. A frame consists of a call id, an optional JSON header
 * (the head), and a binary body. Frames that are sent in the same event loop turn are written to
 * the socket together, unless they are many.
 */
export class FrameSocket<Sent, Received> {
  /** The output buffer. The frames between #start and #end are not written to the socket yet. */
  #output = EMPTY;
  #start = 0;
  #end = 0;
  #isFlushDue = false;
  #windowBytes = 0;
  /**
   * `#input` holds the received bytes that have not been delivered yet. `#missingBytes` is the
   * number of bytes that must still arrive to complete the first frame in `#input`.
   */
  #input: Buffer[] = [];
  #missingBytes = 0;
  #reading: 'idle' | 'scheduled' | 'paused' = 'idle';

  constructor(
    private readonly socket: ByteSocket,
    private readonly clock: Clock,
    private readonly listener: FrameSocketListener<Received>,
  ) {
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('drain', () => this.#openWindow());
    // Ignore errors. They only mean that the other side has gone, and a 'close' event follows.
    socket.on('error', () => undefined);
    socket.once('close', () => listener.onClose());
  }

  /** Whether senders should pause. A sender that is able to pause should wait for `onDrain`. */
  get isFull(): boolean {
    return this.#windowBytes >= WINDOW_BYTES;
  }

  /** The number of bytes queued in this process because the other side is not reading. */
  get queuedBytes(): number {
    return this.socket.writableLength;
  }

  /**
   * Sends a frame. `body` is copied, so the caller may reuse it. If the socket is closed, the frame
   * is dropped.
   */
  send(id: number, head: Sent | null, body: Gathered = EMPTY): void {
    const text = head === null ? '' : JSON.stringify(head);
    const headBytes = Buffer.byteLength(text);
    const length = PREFIX_BYTES + headBytes + body.length;
    if (this.#end + length > this.#output.length) {
      this.#flush();
      this.#output = Buffer.allocUnsafe(Math.max(CHUNK_BYTES, length));
      this.#start = this.#end = 0;
    }
    const output = this.#output;
    const at = this.#end;
    output.writeUInt32LE(length, at);
    output.writeUInt32LE(headBytes, at + 4);
    output.writeUIntLE(id, at + 8, 6);
    if (head !== null) output.write(text, at + PREFIX_BYTES);
    copyInto(output, at + PREFIX_BYTES + headBytes, body);
    this.#end += length;
    this.#windowBytes += length;
    if (this.#end - this.#start >= EARLY_BYTES) this.#flush();
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.clock.defer(this.#endTurn);
  }

  /** Closes the socket. Frames that do not fit into the buffer of the kernel are lost. */
  close(): void {
    this.#flush();
    this.socket.destroy();
  }

  readonly #endTurn = (): void => {
    this.#isFlushDue = false;
    this.#flush();
    if (!this.socket.writableNeedDrain) this.#openWindow();
  };

  #flush(): void {
    const frames = this.#output.subarray(this.#start, this.#end);
    this.#start = this.#end;
    if (frames.length > 0 && this.socket.writable) this.socket.write(frames);
  }

  #openWindow(): void {
    // If frames were sent in this event loop turn, keep senders paused until the turn ends, so that
    // a busy stream cannot monopolize the event loop.
    if (this.#isFlushDue || !this.socket.writable) return;
    const wasFull = this.isFull;
    this.#windowBytes = 0;
    if (wasFull) this.listener.onDrain?.();
  }

  #receive(chunk: Buffer): void {
    this.#input.push(chunk);
    this.#missingBytes -= chunk.length;
    if (this.#missingBytes > 0 || this.#reading !== 'idle') return;
    this.#reading = 'scheduled';
    if (this.listener.schedule) this.listener.schedule(this.#read);
    else this.#read(ENDLESS);
    if (this.#reading !== 'scheduled') return;
    this.#reading = 'paused';
    this.socket.pause();
  }

  /**
   * Delivers received frames to the listener until none are left or the time slice is over.
   * @returns true if there are still complete frames to deliver
   */
  readonly #read = (slice: Slice): boolean => {
    const input =
      this.#input.length === 1 ? (this.#input[0] as Buffer) : Buffer.concat(this.#input);
    for (let at = 0; !this.socket.destroyed;) {
      const leftBytes = input.length - at;
      const length = leftBytes < PREFIX_BYTES ? PREFIX_BYTES : input.readUInt32LE(at);
      if (leftBytes < length || (at > 0 && slice.isOver)) {
        this.#input = leftBytes === 0 ? [] : [input.subarray(at)];
        this.#missingBytes = length - leftBytes;
        if (leftBytes >= length) return true;
        break;
      }
      this.#deliver(input, at, at + length);
      at += length;
    }
    if (this.#reading === 'paused') this.socket.resume();
    this.#reading = 'idle';
    return false;
  };

  #deliver(input: Buffer, start: number, end: number): void {
    const headAt = start + PREFIX_BYTES;
    const bodyAt = headAt + input.readUInt32LE(start + 4);
    const head =
      bodyAt === headAt ? null : (JSON.parse(input.toString('utf8', headAt, bodyAt)) as Received);
    // Copy the body, because a view would keep the whole chunk in memory.
    const body = Buffer.allocUnsafe(end - bodyAt);
    input.copy(body, 0, bodyAt, end);
    this.listener.onFrame(input.readUIntLE(start + 8, 6), head, body);
  }
}
