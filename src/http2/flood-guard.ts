import { ConnectionError, ErrorCode } from './frames.js';

/**
 * The capacity of the token bucket. It is large enough for a client to open the maximum number of
 * calls and cancel them all at once.
 */
const BURST = 32_768;
const PER_SECOND = 1_000;

/** A token bucket that closes a connection if the other end sends too many useless frames. */
export class FloodGuard {
  #left = BURST;
  #at = 0;

  /**
   * @param cost how much work the frame causes, relative to other frames
   * @throws ConnectionError
   */
  onUselessFrame(cost = 1): void {
    const now = performance.now();
    this.#left = Math.min(BURST, this.#left + ((now - this.#at) / 1000) * PER_SECOND) - cost;
    this.#at = now;
    if (this.#left < 0) {
      throw new ConnectionError(
        ErrorCode.ENHANCE_YOUR_CALM,
        'received too many frames that have no effect',
      );
    }
  }
}

/**
 * These limits are the same as in grpc-go. MAX_STRIKES is how many pings in a row may arrive too
 * early. IDLE_MS is the minimum time between pings while no call is open.
 */
const MAX_STRIKES = 2;
const IDLE_MS = 2 * 60 * 60 * 1000;

/**
 * Enforces `--grpc-keepalive-min-time` as etcd does. A ping that arrives too early counts as a
 * strike, and the third strike ends the connection. The count is reset when the server sends data
 * to the client.
 */
export class PingPolicy {
  #strikes = 0;
  /** The monotonic clock reading (ms) at which the last ping arrived. */
  #lastAt = -Infinity;

  constructor(private readonly minTimeMs: number) {}

  /**
   * @param hasSent whether the server has sent anything since the last ping
   * @throws ConnectionError
   */
  onPing(now: number, hasSent: boolean, hasCalls: boolean): void {
    const isEarly = now - this.#lastAt < (hasCalls ? this.minTimeMs : IDLE_MS);
    this.#lastAt = now;
    if (hasSent) this.#strikes = 0;
    else if (isEarly) this.#strikes++;
    if (this.#strikes <= MAX_STRIKES) return;
    // gRPC clients look for this text and then ping less often.
    throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'too_many_pings');
  }
}
