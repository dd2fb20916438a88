import type { MemberApi } from '../../member/api.js';

/**
 * Linearizable reads for the jobs of a LoginQueue. One read serves all calls that arrived before it
 * began, so a flood of calls does not use up the member's limit for waiting reads.
 */
export class SharedReads {
  #latest: Promise<void> = Promise.resolve();

  constructor(private readonly member: Pick<MemberApi, 'linearizableRead'>) {}

  /**
   * Call this when a call arrives. The returned function waits for a linearizable read that started
   * after this moment.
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
