const TURN_MS = 10;

/**
 * Spreads a loop over several turns of the event loop, so that requests are answered meanwhile.
 *
 * The limit is a time, because the cost of an iteration varies too much for a count. When buffers
 * have triggered a full garbage collection, V8 adds milliseconds of marking to each allocation of a
 * buffer, and each read from LevelDB allocates one. A few hundred reads then mark the whole heap.
 */
export class TurnLimit {
  #endsAt = performance.now() + TURN_MS;

  get isReached(): boolean {
    return performance.now() >= this.#endsAt;
  }

  async nextTurn(): Promise<void> {
    await new Promise(setImmediate);
    this.#endsAt = performance.now() + TURN_MS;
  }
}
