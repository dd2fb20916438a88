import type { Duplex } from 'node:stream';
import { CLOSED_AT_ONCE, detectProtocol, wrongAnswerReason } from '../net/protocols.js';
import type { CallStatus } from '../rpc/handlers.js';
import { Status } from '../rpc/status.js';
import type { CallConnection, ClientCall } from './client-call.js';
import {
  ConnectionError,
  DEFAULT_WINDOW,
  ErrorCode,
  MAX_STREAM_ID,
  PREFACE,
  Setting,
  StreamError,
  WINDOW_UPDATE_BYTES,
} from './frames.js';
import { MAX_HEADER_LIST_BYTES } from './header-blocks.js';
import { type FrameListener, IncomingFrames } from './incoming-frames.js';
import { ControlFrames, Output, type OutputPool } from './output.js';
import { ReplyHead } from './reply-headers.js';
import { type CallerHeaders, requestHeaders } from './request-headers.js';
import { type MessageHeaders, Sender } from './sender.js';

/** The flow control windows for replies, per call and per connection. */
const CALL_WINDOW = 4 * 1024 * 1024;
const CONNECTION_WINDOW = 16 * 1024 * 1024;
/** How long the server may take to send its settings, and to answer a ping. */
const RESPONSE_MS = 2_000;

const NO_PREFACE = Buffer.alloc(0);

/**
 * The client's end of an HTTP/2 connection. It is designed for a few long-lived calls with many
 * messages.
 */
export class ClientConnection implements CallConnection, MessageHeaders, FrameListener<ReplyHead> {
  /** Whether the server has sent SETTINGS, which shows that it speaks HTTP/2. */
  hasSettings = false;
  readonly #stream: Duplex;
  readonly #frames = new IncomingFrames(this, (fields) => new ReplyHead(fields), NO_PREFACE);
  readonly #output: Output;
  readonly #control: ControlFrames;
  readonly #sender: Sender;
  readonly #calls = new Map<number, ClientCall>();
  #lastId = -1;
  #unacknowledgedBytes = 0;
  #initialWindow = DEFAULT_WINDOW;
  /** The reason that is reported when the connection closes. */
  #reason = 'the connection was closed';
  /**
   * `#receivedAt` is the time at which data last arrived from the server. `#pingedAt` is the time
   * at which the last ping was sent, or 0 once the server has answered. Both are monotonic times in
   * ms.
   *
   * A new connection starts as if a ping had just been sent, so that the server must send its first
   * SETTINGS frame within RESPONSE_MS.
   */
  #receivedAt = performance.now();
  #pingedAt = this.#receivedAt;

  /**
   * @param keepaliveMs how long the server may be silent before it is pinged
   * @param onClosed called once, after the connection has closed and all its calls have ended
   */
  constructor(
    stream: Duplex,
    private readonly caller: CallerHeaders,
    private readonly keepaliveMs: number,
    outputs: OutputPool,
    onClosed: (reason: string) => void,
  ) {
    this.#stream = stream;
    this.#output = new Output(stream, outputs);
    this.#control = new ControlFrames(this.#output);
    this.#sender = new Sender(this.#output, this);
    stream.on('data', (chunk: Buffer) => this.#onChunk(chunk));
    stream.on('drain', () => this.#sender.pump());
    stream.on('error', (error: Error) => (this.#reason = error.message)); // `close` follows
    stream.on('end', () =>
      this.close(this.hasSettings ? 'the server closed the connection' : CLOSED_AT_ONCE),
    );
    stream.on('close', () => {
      for (const call of [...this.#calls.values()]) {
        call.end({ code: Status.UNAVAILABLE, message: this.#reason });
      }
      onClosed(this.#reason);
    });
    stream.write(PREFACE);
    this.#control.settings([
      [Setting.ENABLE_PUSH, 0],
      [Setting.INITIAL_WINDOW_SIZE, CALL_WINDOW],
      [Setting.MAX_HEADER_LIST_SIZE, MAX_HEADER_LIST_BYTES],
    ]);
    this.#control.windowUpdate(0, CONNECTION_WINDOW - DEFAULT_WINDOW);
  }

  /** Whether another call can be started on this connection. */
  get isOpen(): boolean {
    return !this.#stream.destroyed && this.#lastId < MAX_STREAM_ID;
  }

  start(call: ClientCall): void {
    call.id = this.#lastId += 2;
    call.outgoing = this.#sender.open();
    this.#calls.set(call.id, call);
    this.#sender.begin(call);
    call.start(this);
  }

  close(reason: string): void {
    if (this.#stream.destroyed) return;
    this.#reason = reason;
    this.#stream.destroy();
  }

  /**
   * Pings a silent server, and closes the connection if the server does not answer. Returns the
   * time at which this method must be called again.
   */
  check(now: number): number {
    if (this.#pingedAt > 0) {
      const lostAt = this.#pingedAt + RESPONSE_MS;
      if (now < lostAt) return lostAt;
      this.close('the server does not respond');
      return Infinity;
    }
    const silentAt = this.#receivedAt + this.keepaliveMs;
    if (now < silentAt) return silentAt;
    this.#pingedAt = now;
    this.#control.ping();
    return now + RESPONSE_MS;
  }

  // Methods of CallConnection, which are used by ClientCall

  send(call: ClientCall, message: Uint8Array): void {
    this.#sender.send(call, message);
  }

  endRequest(call: ClientCall): void {
    this.#sender.end(call, null);
  }

  forget(call: ClientCall): void {
    if (!this.#calls.delete(call.id)) return;
    const isComplete = call.hasEnded && call.outgoing.bytes === 0;
    this.#sender.discard(call);
    if (!call.isClosedByServer || !isComplete) this.#control.reset(call.id, ErrorCode.CANCEL);
  }

  // Methods of MessageHeaders, which the sender uses

  headers(streamId: number): Buffer {
    const { path = '', deadline = Infinity } = this.#calls.get(streamId) ?? {};
    return requestHeaders(path, this.caller, deadline - performance.now());
  }

  trailers(): null {
    return null;
  }

  trailersOnly(): null {
    return null;
  }

  // Input from the server

  #onChunk(chunk: Buffer): void {
    this.#receivedAt = performance.now();
    this.#pingedAt = 0;
    try {
      if (!this.#stream.destroyed) this.#frames.push(chunk);
    } catch (thrown) {
      if (!(thrown instanceof ConnectionError)) throw thrown;
      this.#control.goAway(0, thrown.errorCode, thrown.message);
      this.#output.flush();
      const isForeign = !this.hasSettings && detectProtocol(chunk) !== 'HTTP/2';
      this.close((isForeign ? wrongAnswerReason(chunk) : null) ?? thrown.message);
    }
  }

  onData(
    streamId: number,
    flowBytes: number,
    bytes: Buffer,
    start: number,
    end: number,
    isLast: boolean,
  ): void {
    this.#unacknowledgedBytes += flowBytes;
    if (this.#unacknowledgedBytes >= WINDOW_UPDATE_BYTES) {
      this.#control.windowUpdate(0, this.#unacknowledgedBytes);
      this.#unacknowledgedBytes = 0;
    }
    const call = this.#calls.get(streamId);
    if (!call) return; // it was cancelled
    call.unacknowledgedBytes += flowBytes;
    if (call.unacknowledgedBytes > CALL_WINDOW / 2 && !isLast) {
      this.#control.windowUpdate(streamId, call.unacknowledgedBytes);
      call.unacknowledgedBytes = 0;
    }
    call.receive(bytes, start, end);
    if (isLast) this.#onEnd(call, NO_STATUS);
  }

  onHeaders(streamId: number, head: ReplyHead | null, isLast: boolean): void {
    const call = this.#calls.get(streamId);
    if (!call) return; // it was cancelled
    if (!head) {
      throw new StreamError(
        streamId,
        ErrorCode.ENHANCE_YOUR_CALM,
        'the headers of the reply are too large',
      );
    }
    const { httpStatus } = head;
    const isWrong = httpStatus !== null && httpStatus !== '200' && !httpStatus.startsWith('1');
    if (isWrong) {
      call.end({
        code: Status.UNKNOWN,
        message: `the server responds with HTTP status ${httpStatus}`,
      });
    } else if (isLast) {
      this.#onEnd(call, head.status ?? NO_STATUS);
    }
  }

  #onEnd(call: ClientCall, status: CallStatus): void {
    call.isClosedByServer = true;
    call.end(status);
  }

  onReset(streamId: number, code: number): void {
    const call = this.#calls.get(streamId);
    const status = code === ErrorCode.REFUSED_STREAM ? Status.UNAVAILABLE : Status.INTERNAL;
    if (call) {
      this.#onEnd(call, {
        code: status,
        message: `the server has reset the call with code ${code}`,
      });
    }
  }

  onStreamError({ streamId, message }: StreamError): void {
    this.#calls.get(streamId)?.end({ code: Status.INTERNAL, message });
  }

  onSetting(setting: number, value: number): void {
    if (setting === Setting.INITIAL_WINDOW_SIZE) this.#initialWindow = value;
  }

  onSettings(): void {
    this.hasSettings = true;
    this.#control.settingsAck();
    this.#sender.onInitialWindow(this.#initialWindow, this.#calls.values());
  }

  onPing(payload: Buffer): void {
    this.#control.pingAck(payload);
  }

  /**
   * Closes the connection at once. It does not wait for the open calls to finish, because their
   * callers will retry them.
   */
  onGoAway(text: string): void {
    this.close(text === '' ? 'the server has ended the connection' : text);
  }

  onWindowUpdate(streamId: number, more: number): void {
    if (streamId === 0) return this.#sender.onConnectionWindow(more);
    const call = this.#calls.get(streamId);
    if (call) this.#sender.onStreamWindow(call, more);
  }
}

const NO_STATUS: CallStatus = { code: Status.UNKNOWN, message: 'the reply has no grpc-status' };
