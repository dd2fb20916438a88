import type { MemberApi } from '../../member/api.js';

/**
 * Performs linearizable reads for the jobs of a LoginQueue. All calls that arrived before a read
 * began share that read, so a flood of calls does not use up the member's limit on the number of
 * pending reads.
 */
export class SharedReads {
  #latest: Promise<void> = Promise.resolve();

  constructor(private readonly member: Pick<MemberApi, 'linearizableRead'>) {}

  /**
   * Call this method when a request arrives. It returns a function that waits for a linearizable
   * read that started after the request arrived.
   */
  fromNow(): (endTurn: () => void) => Promise<void> {
    const tooOld = this.#latest;
    return (endTurn) => {
      if (this.#latest === tooOld) {
        endTurn();
        this.#latest = this.member.linearizableRead();
      }
      return this.#latest;
    };
  }
}
