import { ConnectionError, ErrorCode } from './frames.js';

/** Large enough for a client to open the maximum number of calls and cancel them all at once. */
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
 * grpc-go's limits: the number of consecutive early pings, and the minimum ping interval while no
 * call is open.
 */
const MAX_STRIKES = 2;
const IDLE_MS = 2 * 60 * 60 * 1000;

/**
 * `--grpc-keepalive-min-time`, enforced as in etcd: a ping that comes too early is a strike, and
 * the third strike ends the connection. Data sent to the client resets the strikes.
 */
export class PingPolicy {
  #strikes = 0;
  /** When the last ping arrived (monotonic time in ms). */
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
