import { exponentialBounds, Histogram } from '../lib/histogram.js';
import type { MemberId } from '../raft/messages.js';

/** Traffic between this member and one peer. */
export class PeerMeter {
  sentBytes = 0;
  receivedBytes = 0;
  /** Calls that got no reply. */
  sentFailures = 0;
  /** Calls from the peer that were rejected. */
  receivedFailures = 0;
  /** The peer is reachable. */
  isActive = false;
  /** raftkv version of the peer. Null until the first handshake with the peer. */
  version: string | null = null;
  /** The number of times that the peer has become unreachable. */
  disconnections = 0;
  /**
   * The round-trip times of the leader's heartbeats, in seconds. The histogram's buckets range from
   * 0.1 ms to 3.3 s.
   */
  readonly roundTrip = new Histogram(exponentialBounds(0.0001, 2, 16));
}

export class PeerMeters {
  readonly #meters = new Map<MemberId, PeerMeter>();

  of(peer: MemberId): PeerMeter {
    let meter = this.#meters.get(peer);
    if (!meter) this.#meters.set(peer, (meter = new PeerMeter()));
    return meter;
  }

  forget(peer: MemberId): void {
    this.#meters.delete(peer);
  }

  all(): IterableIterator<[MemberId, PeerMeter]> {
    return this.#meters.entries();
  }
}
