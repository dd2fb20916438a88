import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { unpooled } from '../lib/buffer-pool.js';
import {
  type ErrorCode,
  Flag,
  FRAME_HEADER_BYTES,
  FrameType,
  PING_BYTES,
  settingsPayload,
} from './frames.js';

const BLOCK_BYTES = 64 * 1024;
/** A block with less free space than this is not used again. */
const MIN_LEFT_BYTES = 4 * 1024;
/**
 * Each connection that writes in a turn of the event loop needs a block. The pool keeps enough for
 * many connections, but releases all except MIN_SPARE_BLOCKS after TRIM_MS.
 */
const MAX_SPARE_BLOCKS = 512;
const MIN_SPARE_BLOCKS = 16;
const TRIM_MS = 5000;

/** A buffer for outgoing frames. The bytes before the offset `free` are in use. */
interface Block {
  readonly bytes: Buffer;
  free: number;
}

/**
 * Output buffers that all connections share, so that an idle connection holds none. At the end of
 * each turn of the event loop, the pool flushes all connections with one write each.
 */
export class OutputPool {
  readonly #spare: Block[] = [];
  #written: Output[] = [];
  #isTrimDue = false;

  take(): Block {
    return this.#spare.pop() ?? { bytes: Buffer.allocUnsafe(BLOCK_BYTES), free: 0 };
  }

  giveBack(block: Block): void {
    if (BLOCK_BYTES - block.free < MIN_LEFT_BYTES || this.#spare.length >= MAX_SPARE_BLOCKS) return;
    if (this.#spare.push(block) <= MIN_SPARE_BLOCKS || this.#isTrimDue) return;
    this.#isTrimDue = true;
    setTimeout(() => {
      this.#isTrimDue = false;
      this.#spare.splice(MIN_SPARE_BLOCKS);
    }, TRIM_MS).unref();
  }

  flushLater(output: Output): void {
    if (this.#written.push(output) > 1) return;
    process.nextTick(() => {
      const written = this.#written;
      this.#written = [];
      for (const each of written) each.flush();
    });
  }
}

/** Collects the frames of one connection until the end of the turn of the event loop. */
export class Output {
  readonly #stream: Duplex;
  readonly #pool: OutputPool;
  #block: Block | null = null;
  /** The offset in the block at which the unflushed bytes begin. */
  #from = 0;
  #isScheduled = false;

  constructor(stream: Duplex, pool: OutputPool) {
    this.#stream = stream;
    this.#pool = pool;
  }

  /**
   * Whether the stream's buffer is full. The stream emits `drain` when the buffer is empty again.
   */
  get isCongested(): boolean {
    return this.#stream.writableNeedDrain;
  }

  frame(type: number, flags: number, streamId: number, payload: Uint8Array): void {
    const block = this.header(type, flags, streamId, payload.length);
    block.bytes.set(payload, block.free);
    block.free += payload.length;
  }

  /**
   * Writes a frame header. The caller must immediately write the payload into the returned block.
   */
  header(type: number, flags: number, streamId: number, payloadBytes: number): Block {
    const block = this.#room(FRAME_HEADER_BYTES + payloadBytes);
    const { bytes } = block;
    let at = block.free;
    bytes[at++] = payloadBytes >>> 16;
    bytes[at++] = payloadBytes >>> 8;
    bytes[at++] = payloadBytes;
    bytes[at++] = type;
    bytes[at++] = flags;
    bytes[at++] = streamId >>> 24;
    bytes[at++] = streamId >>> 16;
    bytes[at++] = streamId >>> 8;
    bytes[at++] = streamId;
    block.free = at;
    return block;
  }

  flush(): void {
    this.#isScheduled = false;
    const block = this.#block;
    if (!block) return;
    this.#block = null;
    const from = this.#from;
    if (block.free > from && !this.#stream.destroyed && this.#stream.writable) {
      const frames = block.bytes.subarray(from, block.free);
      // If the stream has to buffer a small write, give it a copy. Otherwise those few bytes would
      // keep the whole block in memory until the other end reads them.
      this.#stream.write(this.#stream.writableLength > 0 ? unpooled(frames) : frames);
      // An empty write buffer means that the operating system has already copied the bytes, so this
      // part of the block can be reused.
      if (this.#stream instanceof Socket && this.#stream.writableLength === 0) block.free = from;
    }
    this.#pool.giveBack(block);
  }

  #room(bytes: number): Block {
    if (this.#block && this.#block.free + bytes > BLOCK_BYTES) this.flush();
    if (!this.#block) {
      let block = this.#pool.take();
      if (block.free + bytes > BLOCK_BYTES) {
        block = { bytes: Buffer.allocUnsafe(BLOCK_BYTES), free: 0 };
      }
      this.#block = block;
      this.#from = block.free;
    }
    if (!this.#isScheduled) {
      this.#isScheduled = true;
      this.#pool.flushLater(this);
    }
    return this.#block;
  }
}

const NOTHING = Buffer.alloc(0);
const PING = Buffer.alloc(PING_BYTES);
const GOAWAY_BYTES = 8;

/** Writes all frames other than HEADERS and DATA. */
export class ControlFrames {
  constructor(private readonly output: Output) {}

  settings(settings: readonly (readonly [setting: number, value: number])[]): void {
    this.output.frame(FrameType.SETTINGS, 0, 0, settingsPayload(settings));
  }

  settingsAck(): void {
    this.output.frame(FrameType.SETTINGS, Flag.ACK, 0, NOTHING);
  }

  ping(payload = PING): void {
    this.output.frame(FrameType.PING, 0, 0, payload);
  }

  pingAck(payload: Buffer): void {
    this.output.frame(FrameType.PING, Flag.ACK, 0, payload);
  }

  /** @param streamId 0 for the connection window */
  windowUpdate(streamId: number, more: number): void {
    this.#uint32(FrameType.WINDOW_UPDATE, streamId, more);
  }

  reset(streamId: number, code: ErrorCode): void {
    this.#uint32(FrameType.RST_STREAM, streamId, code);
  }

  /** @param text the debug data, in Latin-1 */
  goAway(lastStreamId: number, code: ErrorCode, text: string): void {
    const payload = Buffer.alloc(GOAWAY_BYTES + text.length);
    payload.writeUInt32BE(lastStreamId, 0);
    payload.writeUInt32BE(code, 4);
    payload.write(text, GOAWAY_BYTES, 'latin1');
    this.output.frame(FrameType.GOAWAY, 0, 0, payload);
  }

  #uint32(type: number, streamId: number, value: number): void {
    const block = this.output.header(type, 0, streamId, 4);
    block.free = block.bytes.writeUInt32BE(value, block.free);
  }
}
