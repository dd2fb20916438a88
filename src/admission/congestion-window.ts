import type { Clock } from '../lib/clock.js';

/**
 * The acceptable increase in a request's latency under load. If the latency increases by more, new
 * requests wait in the queue.
 */
const TARGET_DELAY_MS = 500;
/** The window of a lane, which limits the weight in flight, does not shrink below this value. */
const MIN_WINDOW = 64;

/**
 * Limits the weight in flight in one lane to what the cluster can finish within the target delay.
 *
 * The window is managed as in TCP. It measures the latency of one request at a time, called the
 * probe. A completed request acknowledges all requests that started before it, so a request that
 * never completes does not keep occupying the window.
 */
export class CongestionWindow {
  /** The limit for the weight in flight. Infinity while the lane is not congested. */
  size = Infinity;
  /**
   * `#started` is the total weight of all requests that the lane has admitted so far.
   * `#acknowledged` is the highest position among the requests that have succeeded.
   */
  #started = 0;
  #acknowledged = 0;
  #probe: { position: number; inFlight: number; startedAt: number } | null = null;
  /** `#baseMs` is the latency without load. `#averageMs` is a moving average of the latency. */
  #baseMs: number | null = null;
  #averageMs = 0;

  /** @param hasExcess whether requests are waiting, or were refused recently */
  constructor(
    private readonly clock: Clock,
    private readonly capacity: number,
    private readonly hasExcess: (now: number) => boolean,
  ) {}

  get inFlight(): number {
    return this.#started - this.#acknowledged;
  }

  /** The estimated time that a request needs once it has started, plus a safety margin. */
  get neededMs(): number {
    return 1.5 * this.#averageMs;
  }

  get weightPerMs(): number {
    return Math.min(this.size, this.capacity) / (this.#averageMs + 1);
  }

  /** Begins to limit the weight in flight if the probe is late. */
  checkProbe(now: number): void {
    const isLate = this.#probe && now - this.#probe.startedAt > this.#targetMs();
    if (isLate && this.size === Infinity) this.size = Math.max(MIN_WINDOW, this.inFlight);
  }

  /**
   * Counts a request that starts, and returns its position.
   * @param isOnlyRequest whether no other request is running
   */
  start(weight: number, now: number, isOnlyRequest: boolean): number {
    const position = (this.#started += weight);
    if (!this.#probe || isOnlyRequest) {
      this.#probe = { position, inFlight: this.inFlight, startedAt: now };
    }
    return position;
  }

  /**
   * Acknowledges the requests that started up to `position`. If the probe is among them, the window
   * is adjusted according to the probe's latency.
   */
  acknowledge(position: number): void {
    this.#acknowledged = Math.max(this.#acknowledged, position);
    const probe = this.#probe;
    if (!probe || position < probe.position) return;
    this.#probe = null;
    const now = this.clock.now();
    const latencyMs = now - probe.startedAt;
    // When the window is at its minimum, the latency is caused by the network or the disks rather
    // than by load.
    const isUnloaded = this.size === MIN_WINDOW && probe.inFlight <= MIN_WINDOW;
    this.#baseMs = Math.min(latencyMs, isUnloaded ? this.#targetMs() : (this.#baseMs ?? Infinity));
    const targetMs = this.#targetMs();
    // Cap the latency here and the factor below, so that a single pause, such as an election, has
    // only a limited effect on the average and on the window.
    this.#averageMs += (Math.min(latencyMs, 2 * targetMs) - this.#averageMs) / 4;
    if (latencyMs <= targetMs && !this.hasExcess(now)) {
      this.size = Infinity;
    } else if (this.size < Infinity) {
      const factor = Math.min(Math.max(targetMs / latencyMs, 1 / 2), 2);
      this.size = Math.max(MIN_WINDOW, Math.min(factor * this.size, this.capacity));
    }
  }

  #targetMs(): number {
    return TARGET_DELAY_MS + (this.#baseMs ?? 0);
  }
}
